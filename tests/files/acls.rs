//! POSIX ACLs: the same results as on ext4, and coherence between mounts.

use nacre_tests::cluster::says;
use nacre_tests::files::{Mounted, restart_mds, with_files};
use nacre_tests::page::{section, type_page};
use nacre_tests::tool::run;
use std::process::Command;

const USER: &str = "setpriv --reuid 1234 --regid 1234 --clear-groups";
const CHANGES: &str = "
    umask 077
    mkdir -m 777 plain minimal named
    setfacl -dm u::rwx,g::rx,o::r minimal
    setfacl -dm u:1234:rwx,g:77:r,o::- named
    for dir in plain minimal named; do
        mkdir -p $dir/sub/sub; mkfifo $dir/fifo; ln -s x $dir/link; echo > $dir/sub/file
        echo text > $dir/source; chmod 444 $dir/source; $as_user cp $dir/source $dir/copy
    done
    cp -a named plain/archive; cp -a plain/sub named/archive; setfacl -k named/sub/sub
    touch masked stripped setgid member mode
    setfacl -m u:1234:rwx,g::r masked stripped; chmod 610 masked; setfacl -b stripped
    setfattr -n user.a -v 1 masked; setfattr -x user.a masked
    chown 1234:77 setgid; chown 1234:1234 member; chmod 2755 setgid member
    $as_user setfacl -m u:5:r setgid member
    setfacl --set u::x,g::w,o::r mode; setfattr -x system.posix_acl_access mode
    $as_user setfacl -m u:1234:r mode 2> refusal || true
";
const LISTING: &str = "
    cat refusal
    find * | sort | xargs stat -c '%n %a %u %g'
    find * ! -type l | sort | xargs getfattr -d -m ^system -e hex
";

#[test]
fn acls_work_as_on_ext4_and_between_mounts() -> anyhow::Result<()> {
    with_files(|cluster| {
        let (one, two) = (Mounted::new(cluster, "m")?, Mounted::new(cluster, "n")?);
        let changes = format!("as_user='{USER}'{CHANGES}");
        let on_ext4 = format!(
            "mkfs.ext4 -q ext4.img 16M >&2; mkdir ext4; mount -o loop ext4.img ext4
             cd ext4; rmdir lost+found; {changes}{LISTING}"
        );
        let mut shell = Command::new("unshare");
        shell.args(["--mount", "bash", "-ec", &on_ext4]).env("LC_ALL", "C");
        let expected = run(shell.current_dir(cluster.path("")))?;
        one.sh(&changes)?;
        restart_mds(cluster)?;
        assert_eq!(two.sh(LISTING)?, expected);

        // The mode stays the same, so only the ACL tells the other kernel of the change.
        one.sh("echo secret > file; chmod 640 file; setfacl -m u:5:r file")?;
        for _ in 0..3 {
            two.sh_fails(&format!("{USER} cat file"), &["Permission denied"])?;
            one.sh("setfacl -m u:1234:r file")?;
            says(&two.sh(&format!("{USER} cat file"))?, &["secret"])?;
            one.sh("setfacl -x u:1234 file")?;
        }

        // Unmounted also if a line fails.
        let _mount = Mounted { cluster, dir: cluster.path("files") };
        let guide = section(include_str!("../../docs/guide/filesystem.md"), "Access control lists");
        says(&type_page(cluster, guide)?, &["group:2000:rw"])
    })
}
