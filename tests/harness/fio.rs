//! fio as a judge of writes.

use std::process::Command;

/// With `--time_based`, or with blocks of several sizes, fio accepts what an earlier pass wrote.
const VERIFYING: &str = "--name=v --rw=randwrite --loops=1000000 --randrepeat=0 --verify=crc32c \
    --verify_fatal=1 --verify_backlog=256 --serialize_overlap=1";

/// Overwrites blocks and reads them back, until it is interrupted or a write was lost. The caller
/// adds where, and one `--bs`.
pub fn verifying() -> Command {
    let mut fio = Command::new("fio");
    fio.args(VERIFYING.split(' '));
    fio
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{fails, says};
    use crate::tool::run;

    /// Takes the place of the C library's function, and loses one write of the third pass.
    const LOSER: &str = r#"
        #include <sys/uio.h>
        ssize_t pwrite64(int file, void *bytes, size_t length, off_t offset) {
            static int count;
            return ++count == 2500 ? length : pwritev(file, &(struct iovec){bytes, length}, 1, offset);
        }"#;

    #[test]
    fn one_lost_overwrite_is_found() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("loser.c"), LOSER)?;
        let compile = "-shared -fPIC loser.c -o loser.so".split(' ');
        run(Command::new("cc").args(compile).current_dir(&folder))?;
        let mut fio = verifying();
        fio.args(["--ioengine=psync", "--size=4M", "--bs=4k", "--loops=4"]).current_dir(&folder);
        run(&mut fio)?;
        says(&fails(fio.env("LD_PRELOAD", folder.path().join("loser.so")))?, &["verify: bad"])
    }
}
