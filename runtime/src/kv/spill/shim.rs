//! The Rust side of `shim.cc`, which is RocksDB's file system for an index that can spill.
//!
//! The process has one such file system, and it never ends. It finds an index's tables by their
//! folder, so C++ keeps no pointer but those of open files, which it owns.
#![allow(unsafe_code)]

use super::table::{Table, Writer};
use super::{Tables, number_of};
use rocksdb::Options;
use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr, c_char, c_void};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};

const ENV_NAME: &CStr = c"nacre-spill";

static FOLDERS: Mutex<BTreeMap<PathBuf, Weak<Tables>>> = Mutex::new(BTreeMap::new());

/// `Calls` of `shim.cc`, in the same order. A `*mut c_void` is an `IOStatus` for an error.
#[repr(C)]
struct Calls {
    create: unsafe extern "C" fn(*const c_char, *mut c_void) -> Option<Box<Writer>>,
    append: unsafe extern "C" fn(&mut Writer, *const u8, usize, *mut c_void),
    finish: unsafe extern "C" fn(&mut Writer, *mut c_void),
    close_writer: extern "C" fn(Box<Writer>),
    open: unsafe extern "C" fn(*const c_char) -> Option<Box<Reader>>,
    length: extern "C" fn(&Reader) -> u64,
    read: unsafe extern "C" fn(&Reader, u64, *mut u8, usize, *mut c_void) -> usize,
    close_reader: extern "C" fn(Box<Reader>),
    remove: unsafe extern "C" fn(*const c_char, *mut c_void) -> bool,
}

static CALLS: Calls =
    Calls { create, append, finish, close_writer, open, length, read, close_reader, remove };

struct Reader(Arc<Table>);

/// RocksDB moves files between its threads, and reads a table from several at once.
const _: () = {
    const fn is_shareable<T: Send + Sync>() {}
    is_shareable::<Writer>();
    is_shareable::<Reader>();
};

unsafe extern "C" {
    fn nacre_spill_install(name: *const c_char, calls: *const c_void);
    fn nacre_spill_fail(status: *mut c_void, text: *const u8, length: usize);
}

/// RocksDB's default options, but with the file system that knows spilled tables.
pub(in crate::kv) fn base_options() -> Options {
    static INSTALLED: Once = Once::new();
    // SAFETY: both pointers are valid for ever, and no database uses the file system before this.
    INSTALLED.call_once(|| unsafe {
        nacre_spill_install(ENV_NAME.as_ptr(), (&raw const CALLS).cast());
    });

    // The C interface cannot wrap a foreign `Env`, but it can select a registered one by name.
    let selection = format!("env={}", ENV_NAME.to_string_lossy());
    Options::default().get_options_from_string(selection).expect("the file system is registered")
}

/// Returns false if the folder's tables are in use already.
pub(super) fn register(tables: &Arc<Tables>) -> bool {
    let mut folders = FOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
    folders.retain(|_, tables| tables.strong_count() > 0);

    let is_vacant = !folders.contains_key(&tables.folder);
    if is_vacant {
        folders.insert(tables.folder.clone(), Arc::downgrade(tables));
    }
    is_vacant
}

/// The index and the number of a table file, or `None` for any other file.
///
/// # Safety
///
/// `path` is a C string.
unsafe fn locate(path: *const c_char) -> Option<(Arc<Tables>, u64)> {
    // SAFETY: the caller promises that.
    let path = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()));
    let number = number_of(path, "sst")?;

    let folders = FOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
    Some((folders.get(path.parent()?)?.upgrade()?, number))
}

/// Puts an error into `status`, and returns the default in its place.
///
/// # Safety
///
/// `status` points to an `IOStatus`.
unsafe fn report<T: Default>(result: io::Result<T>, status: *mut c_void) -> T {
    result.unwrap_or_else(|error| {
        let text = format!("a table in data blocks: {error}");
        // SAFETY: the caller vouches for `status`, and the text is copied during the call.
        unsafe { nacre_spill_fail(status, text.as_ptr(), text.len()) };
        T::default()
    })
}

unsafe extern "C" fn create(path: *const c_char, status: *mut c_void) -> Option<Box<Writer>> {
    // SAFETY: the shim passes a C string and a status.
    unsafe {
        let (tables, number) = locate(path)?;
        report(tables.create(number), status).map(Box::new)
    }
}

unsafe extern "C" fn append(
    writer: &mut Writer,
    data: *const u8,
    length: usize,
    status: *mut c_void,
) {
    if length > 0 {
        // SAFETY: the shim passes `length` readable bytes and a status.
        unsafe { report(writer.append(std::slice::from_raw_parts(data, length)), status) }
    }
}

unsafe extern "C" fn finish(writer: &mut Writer, status: *mut c_void) {
    // SAFETY: the shim passes a status.
    unsafe { report(writer.finish(), status) }
}

extern "C" fn close_writer(_: Box<Writer>) {}

unsafe extern "C" fn open(path: *const c_char) -> Option<Box<Reader>> {
    // SAFETY: the shim passes a C string.
    let (tables, number) = unsafe { locate(path) }?;
    tables.get(number).map(|table| Box::new(Reader(table)))
}

extern "C" fn length(reader: &Reader) -> u64 {
    reader.0.bytes
}

unsafe extern "C" fn read(
    reader: &Reader,
    offset: u64,
    into: *mut u8,
    length: usize,
    status: *mut c_void,
) -> usize {
    if length == 0 {
        return 0;
    }
    // SAFETY: the shim passes a status, and `length` writable bytes that no other thread uses.
    // They are initialised before a slice refers to them.
    unsafe {
        into.write_bytes(0, length);
        report(reader.0.read(offset, std::slice::from_raw_parts_mut(into, length)), status)
    }
}

extern "C" fn close_reader(_: Box<Reader>) {}

unsafe extern "C" fn remove(path: *const c_char, status: *mut c_void) -> bool {
    // SAFETY: the shim passes a C string and a status.
    unsafe { locate(path).is_some_and(|(tables, number)| report(tables.remove(number), status)) }
}
