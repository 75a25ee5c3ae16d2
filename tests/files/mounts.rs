//! Mounts of a subvolume or a subdirectory, by the command and by `mount.nacre`.

use nacre_tests::cluster::Cluster;
use nacre_tests::files::{ADMIN, Mounted, with_files};
use nacre_tests::page::{blocks, section, type_page};
use nacre_tests::tool::{nacre, run};
use std::os::unix::fs::symlink;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/guide/filesystem.md");

#[test]
fn a_mount_shows_only_its_subvolume_and_path() -> anyhow::Result<()> {
    with_files(|cluster| {
        let guide = section(PAGE, "Mount a subvolume or a directory");
        assert!(type_page(cluster, guide)?.contains("hello"));
        let whole = Mounted::subvolume(cluster, "web", "web")?;
        whole.sh("ln -s sites link")?;
        for (options, reason) in [
            ("--subvolume web --path /sites/none/deeper", "/sites/none does not exist"),
            ("--subvolume web --path /sites/shop/index.html", "is not a directory"),
            ("--subvolume web --path /link/shop", "follows no symlinks"),
            ("--subvolume web --path /sites/../..", "must not contain '..'"),
            ("--path /sites", "/sites does not exist"),
            ("--subvolume absent", "absent"),
        ] {
            cluster.line_fails(&format!("fs mount files site {options}"), &[reason])?;
        }

        let (helper, dir) = (cluster.path("mount.nacre"), cluster.path("site"));
        symlink(nacre(), &helper)?;
        let fstab: Vec<&str> = blocks(guide, "text")[0].split(' ').collect();
        let options = fstab[3].replace("/etc/nacre", &cluster.path("").to_string_lossy());
        run(Command::new(helper).arg(fstab[0]).arg(&dir).args(["-o", &options]))?;
        let part = Mounted { cluster, dir };
        part.sh("mkdir d; mv index.html d/a; mv d/a b; ln b c; chmod 750 .; sync .")?;
        assert_eq!(whole.sh("cd sites/shop; ls; stat -c %a .")?, "b\nc\nd\n750\n");
        assert_eq!(whole.sh("ls")?, "link\nsites\n");
        assert_eq!(part.sh("stat -c %i .")?, whole.sh("stat -c %i sites/shop")?);
        whole.sh("setfattr -n ceph.quota.max_bytes -v 8388608 sites/shop")?;
        assert_eq!(part.sh("df --output=size -m . | tail -1")?.trim(), "8");

        whole.sh("mv sites/shop moved")?;
        assert_eq!(part.sh("cat b")?, "hello\n");
        whole.sh("rm -r moved")?;
        assert_eq!(part.sh("ls")?, "");
        part.sh_fails("touch new", &["No such file"])?;
        part.unmount()?;
        whole.unmount()?;
        check_all_subvolumes(cluster)?;

        let own = Mounted::with_credential(cluster, "own", ADMIN, &["--path", "/"])?;
        assert_eq!(own.sh("stat -c %i .")?, "1\n");
        own.unmount()
    })
}

fn check_all_subvolumes(cluster: &Cluster) -> anyhow::Result<()> {
    let mount = "fs mount files all --all-subvolumes";
    let [web, _, _] = &["web", "blocked", "new"]
        .map(|name| Mounted { cluster, dir: cluster.path("all").join(name) });
    std::fs::create_dir_all(cluster.path("all/blocked/local"))?;
    cluster.line(mount)?;
    cluster.line("fs subvolume create files blocked")?;
    cluster.line("fs subvolume create files new")?;
    cluster.line_fails(mount, &["blocked is not an empty directory"])?;
    web.sh("mv sites ../new/")?;
    cluster.line("fs umount all --all-subvolumes")?;
    assert_eq!(cluster.path("all").read_dir()?.count(), 1);
    assert_eq!(Mounted::subvolume(cluster, "new", "new")?.sh("ls")?, "sites\n");
    Ok(())
}
