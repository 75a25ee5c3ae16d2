//! One spelling of an image, a subvolume and a bucket for all commands: `image:POOL/IMAGE`,
//! `subvolume:FS/NAME` and `bucket:[POOL/]BUCKET`. The kind is optional where a command implies it.
//!
//! Commands also take these names in parts, as in `FS NAME` or `FS --subvolume NAME`, and scripts
//! rely on that. clap cannot declare both forms, so [`respell`] turns the one spelling into the
//! parts before clap parses the line. The names of pools, file systems, subvolumes and buckets
//! contain neither `/` nor `:`, so a name that is already in parts never changes.

mod line;

use clap::{Arg, Command};
use line::{Given, Line};
use std::ffi::OsString;

const KINDS: [&str; 3] = ["image", "subvolume", "bucket"];

/// What an argument's own parser expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The whole name of something of this kind, without the kind.
    Whole(&'static str),
    /// A file system, whose subvolume the command takes as `--subvolume` or as the next argument.
    FileSystem,
    /// The last part of a name of this kind. The command's first argument has the other parts.
    Last(&'static str),
    /// A bucket, whose pool the command takes as `--pool`.
    Bucket,
    /// A bucket with an optional key, as BUCKET/KEY.
    BucketAndKey,
    /// An image, or with `--fs` a subvolume.
    Mirrored,
}

/// Returns the role of an argument in the subcommand that has this path.
pub type Roles = fn(&[&str], &Arg) -> Option<Role>;

/// The value of an argument that takes several kinds of things.
#[derive(Clone, Debug)]
pub struct Named {
    pub kind: &'static str,
    pub name: String,
}

/// A parser of KIND:NAME for these kinds.
pub fn one_of(kinds: &'static [&str]) -> impl Fn(&str) -> Result<Named, String> + Clone {
    move |text| {
        let (given, name) = text.split_once(':').unwrap_or_default();
        let kind = kinds.iter().find(|kind| **kind == given && !name.is_empty());
        kind.map(|kind| Named { kind, name: name.into() }).ok_or_else(|| {
            format!("write KIND:NAME, such as image:rbd/db. The kinds are {}", kinds.join(", "))
        })
    }
}

/// Rewrites the names in a command line to what each argument expects.
pub fn respell(
    root: &Command,
    mut words: Vec<OsString>,
    roles: Roles,
) -> Result<Vec<OsString>, String> {
    // Step 1: split FS/NAME. This comes first, because it can shift the later arguments.
    let line = Line::read(root, &words);
    let is_fs = |given: &&Given| roles(&line.path, given.arg) == Some(Role::FileSystem);
    if let Some(given) = line.given.iter().find(is_fs) {
        split_subvolume(&line, given, &mut words)?;
    }

    // Step 2: shorten each name, and collect the options that say what it has lost.
    let line = Line::read(root, &words);
    let mut options = Vec::new();
    for given in &line.given {
        let Some(role) = roles(&line.path, given.arg) else { continue };
        let short = shorten(&line, role, &given.value, &mut options)?;
        if short != given.value {
            words[given.index] = format!("{}{}", given.flag, checked(short, &given.value)?).into();
        }
    }

    // The options go before all arguments, because the line may contain `--`.
    words.splice(line.start..line.start, options.into_iter().map(OsString::from));
    Ok(words)
}

fn split_subvolume(line: &Line, given: &Given, words: &mut Vec<OsString>) -> Result<(), String> {
    let text = &given.value;
    let Some((fs, name)) = without_kind("subvolume", text)?.split_once('/') else { return Ok(()) };
    let (fs, name) = (checked(fs, text)?, checked(name, text)?);
    if name.contains('/') {
        return Err(format!("'{text}' is not a subvolume: write FS/NAME, without a path"));
    }

    let takes = |id: &str| line.command.get_arguments().any(|arg| arg.get_id() == id);
    words[given.index] = fs.into();
    if takes("subvolume") {
        if line.find("subvolume").is_some() {
            return Err(format!("'{text}' already names a subvolume: leave out --subvolume"));
        }
        words.insert(line.start, format!("--subvolume={name}").into());
    } else if takes("name") {
        words.insert(given.index + 1, name.into());
    } else {
        return Err(format!("this command takes a whole file system: write {fs}, not {text}"));
    }
    Ok(())
}

fn shorten<'a>(
    line: &Line,
    role: Role,
    text: &'a str,
    options: &mut Vec<String>,
) -> Result<&'a str, String> {
    match role {
        Role::FileSystem => Ok(text),
        Role::Whole(kind) => without_kind(kind, text),
        Role::Last(kind) => last_part(line, kind, text),
        Role::Bucket => {
            let bucket = without_kind("bucket", text)?;
            let Some((pool, name)) = bucket.split_once('/') else { return Ok(bucket) };
            if name.contains('/') {
                return Err(format!("'{text}' is not a bucket: write BUCKET or POOL/BUCKET"));
            }
            match line.find("pool") {
                None => options.push(format!("--pool={}", checked(pool, text)?)),
                Some(other) if other.value == pool => {}
                Some(other) => return Err(format!("'{text}' is not in --pool {}", other.value)),
            }
            Ok(name)
        }
        Role::BucketAndKey => match text.strip_prefix("bucket:") {
            Some(path) if path.contains('/') => Err(format!(
                "'{text}' is ambiguous: write BUCKET/KEY without the kind, and the pool as --pool"
            )),
            bucket => Ok(bucket.unwrap_or(text)),
        },
        Role::Mirrored if text.starts_with("subvolume:") => {
            options.extend(line.find("fs").is_none().then(|| "--fs".into()));
            without_kind("subvolume", text)
        }
        Role::Mirrored => {
            let image = without_kind("image", text)?;
            if image != text && line.find("fs").or(line.find("group")).is_some() {
                return Err(format!("'{text}' is an image: leave out --fs and --group"));
            }
            Ok(image)
        }
    }
}

fn last_part<'a>(line: &Line, kind: &str, text: &'a str) -> Result<&'a str, String> {
    let Some((parent, name)) = without_kind(kind, text)?.rsplit_once('/') else { return Ok(text) };
    // If the first argument is missing, clap says so.
    let Some(first) = line.given.iter().find(|given| given.arg.is_positional()) else {
        return Ok(text);
    };

    let first = without_kind(kind, &first.value)?;
    let expected = first.rsplit_once('/').map_or(first, |(parent, _)| parent);
    if parent != expected {
        return Err(format!("'{text}' must be in '{expected}': write {expected}/{name}"));
    }
    Ok(name)
}

/// Removes the kind from a name. Another kind is an error.
fn without_kind<'a>(kind: &str, text: &'a str) -> Result<&'a str, String> {
    // Only a bucket has a name of one part. A lone `image:a` can be what an image or a snapshot is
    // called, and must not turn into the pool `a`, for which some commands change all images.
    let is_whole = kind == "bucket" || text.contains('/');
    match text.split_once(':') {
        Some((given, name)) if is_whole && given == kind => Ok(name),
        Some((given, _)) if is_whole && KINDS.contains(&given) => {
            Err(format!("'{text}' has the kind {given}, but this argument takes the kind {kind}"))
        }
        _ => Ok(text),
    }
}

/// Refuses a part of `text` that would mean something else as a word of its own.
fn checked<'a>(part: &'a str, text: &str) -> Result<&'a str, String> {
    match part.chars().next() {
        None => Err(format!("'{text}' lacks a part of its name")),
        Some('-') => Err(format!(
            "'{part}' in '{text}' would be read as an option: give it separately, after `--`"
        )),
        Some(_) => Ok(part),
    }
}
