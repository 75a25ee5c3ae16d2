//! Handles, settings, users and sessions.

use crate::cephfs::client::{Client, Fs, Perms, UmaskCallback};
use crate::cephfs::errno::require;
use crate::cephfs::permissions::User;
use crate::connection::lock;
use crate::pointers::{Argument, Buffer, Handle, Ptr, Text};
use crate::rados::Rados;
use libc::{EINVAL, ENOTSUP};
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result};
use std::sync::{Arc, Mutex};

/// `CEPH_RECLAIM_RESET`.
const RESET: u32 = 1;
/// The MDS evicts a silent client after this time, and after less if another client waits for it.
const SESSION_TIMEOUT_S: u32 = 30;
const RECALL_TIMEOUT_S: u32 = 10;

/// `struct ceph_client_callback_args`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Hooks {
    argument: Argument,
    /// These invalidate inodes and names, interrupt lock requests, and remount.
    unsupported: [Argument; 4],
    umask: Option<UmaskCallback>,
    /// An `Inode *` pins nothing, so the program never has to release one.
    _release: Argument,
}

fn create(fs: Ptr<Fs>, config: Config) -> Result<i32> {
    fs.required()?.set(Handle::new(Client::new(config)))
}

export!(
    fn ceph_version(major: Ptr<i32>, minor: Ptr<i32>, patch: Ptr<i32>) -> Text {
        for (part, number) in [major, minor, patch].iter().zip(env!("CARGO_PKG_VERSION").split('.'))
        {
            part.offer(number.parse().unwrap_or(0));
        }
        Ok(Ptr::lend(concat!("nacre ", env!("CARGO_PKG_VERSION"), "\0").as_bytes()))
    }

    fn ceph_create(fs: Ptr<Fs>, id: Text) -> i32 {
        let mut config = Config::new(None, id.optional()?.map(|id| format!("client.{id}")));
        config.parse_env(None)?;
        create(fs, config)
    }

    fn ceph_create_from_rados(fs: Ptr<Fs>, cluster: Handle<Rados>) -> i32 {
        create(fs, cluster.get()?.config())
    }

    fn ceph_create_with_context(fs: Ptr<Fs>, config: Handle<Mutex<Config>>) -> i32 {
        create(fs, lock(&*config.get()?).clone())
    }

    fn ceph_get_mount_context(fs: Fs) -> Handle<Mutex<Config>> {
        Ok(Handle::lend(&fs.get()?.config))
    }

    fn ceph_conf_read_file(fs: Fs, paths: Text) -> i32 {
        lock(&fs.get()?.config).read_file(paths.optional()?.as_deref()).map(|()| 0)
    }

    fn ceph_conf_parse_env(fs: Fs, variable: Text) -> i32 {
        lock(&fs.get()?.config).parse_env(variable.optional()?.as_deref()).map(|()| 0)
    }

    fn ceph_conf_parse_argv(fs: Fs, count: i32, words: Ptr<Text>) -> i32 {
        let words = words.slice(count as usize)?.iter().skip(1).map(|word| word.text());
        lock(&fs.get()?.config).parse_arguments(&words.collect::<Result<Vec<_>>>()?).map(|_| 0)
    }

    fn ceph_conf_set(fs: Fs, name: Text, value: Text) -> i32 {
        lock(&fs.get()?.config).set(&name.text()?, &value.text()?).map(|()| 0)
    }

    fn ceph_conf_get(fs: Fs, name: Text, buffer: Buffer, room: usize) -> i32 {
        let value = lock(&fs.get()?.config).get(&name.text()?)?;
        require(value.len() < room, libc::ENAMETOOLONG)?;
        buffer.put_text(room, &value).map(|_| 0)
    }

    fn ceph_set_mount_timeout(fs: Fs, seconds: u32) -> i32 {
        require(ceph_is_mounted(fs) == 0, EINVAL)?;
        lock(&fs.get()?.config).set("client_mount_timeout", &seconds.to_string()).map(|()| 0)
    }

    fn ceph_init(fs: Fs) -> i32 {
        let client = fs.get()?;
        client.connect(&mut lock(&client.state)).map(|_| 0)
    }

    fn ceph_select_filesystem(fs: Fs, name: Text) -> i32 {
        lock(&fs.get()?.state).unmounted()?.file_system = Some(name.text()?);
        Ok(0)
    }

    fn ceph_mount(fs: Fs, root: Text) -> i32 {
        fs.get()?.mount(root.raw().ok()).map(|()| 0)
    }

    fn ceph_is_mounted(fs: Fs) -> i32 {
        Ok(fs.get().is_ok_and(|client| lock(&client.state).mounted().is_ok()).into())
    }

    fn ceph_unmount(fs: Fs) -> i32 {
        fs.get()?.unmount(true).map(|()| 0)
    }

    fn ceph_abort_conn(fs: Fs) -> i32 {
        if ceph_is_mounted(fs) == 0 { Ok(0) } else { fs.get()?.unmount(false).map(|()| 0) }
    }

    fn ceph_release(fs: Fs) -> i32 {
        lock(&fs.get()?.state).unmounted()?;
        fs.release().map(|()| 0)
    }

    fn ceph_shutdown(fs: Fs) {
        fs.take()?.unmount(true)
    }

    fn ceph_sync_fs(fs: Fs) -> i32 {
        fs.call(async |call| Ok(call.files.sync_all().await.map(|()| 0)?))
    }

    fn ceph_get_fs_cid(fs: Fs) -> i64 {
        fs.call(async |call| Ok(call.files.id().into()))
    }

    fn ceph_get_instance_id(fs: Fs) -> u64 {
        let client = fs.get()?;
        let connection = client.connect(&mut lock(&client.state))?;
        connection.call(async |session| Ok(session.cluster.client_id().number))
    }

    fn ceph_userperm_new(uid: u32, gid: u32, count: i32, groups: Ptr<u32>) -> Perms {
        Ok(Handle::new(Some(User { uid, gid, groups: groups.slice(count as usize)?.into() })))
    }

    fn ceph_userperm_destroy(perms: Perms) {
        perms.release()
    }

    fn ceph_mount_perms(fs: Fs) -> Perms {
        Ok(Handle::lend(&fs.get()?.own_perms))
    }

    fn ceph_mount_perms_set(fs: Fs, perms: Perms) -> i32 {
        let (client, perms) = (fs.get()?, perms.get()?);
        let mut state = lock(&client.state);
        state.unmounted()?.user = Arc::unwrap_or_clone(perms).or(state.user.clone());
        Ok(0)
    }

    // Unlike umask(2), Ceph returns the new mask.
    fn ceph_umask(fs: Fs, mode: u32) -> u32 {
        Ok(*lock(&fs.get()?.state).umask.insert(mode))
    }

    fn ceph_ll_register_callbacks(fs: Fs, hooks: Ptr<Hooks>) {
        ceph_ll_register_callbacks2(fs, hooks);
        Ok(())
    }

    fn ceph_ll_register_callbacks2(fs: Fs, hooks: Ptr<Hooks>) -> i32 {
        let hooks = hooks.get()?;
        if let Some(umask) = hooks.umask {
            lock(&fs.get()?.state).umask_callback = Some((umask, hooks.argument));
        }
        match hooks.unsupported.iter().all(|hook| hook.is_null()) {
            true => Ok(0),
            false => Err(Error::unsupported("no invalidations are sent: turn caches off")),
        }
    }

    fn ceph_set_uuid(fs: Fs, uuid: Text) {
        let late = |_| Error::invalid("the UUID must be set before mounting");
        lock(&fs.get()?.state).unmounted().map_err(late)?.uuid = uuid.optional()?;
        Ok(())
    }

    fn ceph_start_reclaim(fs: Fs, uuid: Text, flags: u32) -> i32 {
        require(flags == RESET, ENOTSUP)?;
        fs.get()?.reclaim(uuid.optional()?.ok_or(EINVAL)?).map(|()| 0)
    }

    // The previous session has ended before `ceph_start_reclaim` returns.
    fn ceph_finish_reclaim(_fs: Fs) {
        Ok(())
    }

    fn ceph_set_session_timeout(_fs: Fs, seconds: u32) {
        match seconds {
            SESSION_TIMEOUT_S => Ok(()),
            _ => Err(Error::unsupported(format!("the timeout stays {SESSION_TIMEOUT_S} s"))),
        }
    }

    fn ceph_get_cap_return_timeout(_fs: Fs) -> u32 {
        Ok(RECALL_TIMEOUT_S)
    }

    fn ceph_buffer_free(buffer: Buffer) {
        buffer.free();
        Ok(())
    }
);
