//! Images in namespaces, and snapshots of several images at once, through the command line.

use nacre_tests::cluster::{Cluster, alone, says};

#[test]
fn a_tenant_has_its_namespace_and_nothing_else() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let as_web = |line| [words("--cluster web.nacre image"), words(line)].concat();
    cluster.nacre(&words("pool create rbd"))?;
    cluster.fails_saying(&words("image create rbd/web/db --size 8M"), &["no namespace 'web'"])?;
    cluster.nacre(&words("image namespace create rbd/web"))?;
    cluster.nacre(&words("image create rbd/db --size 8M"))?;
    let caps = vec!["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd namespace=web"];
    cluster.nacre(&[words("auth get client.web -o web.nacre"), caps].concat())?;
    std::fs::write(cluster.path("file"), "content")?;
    for line in [
        "import file rbd/web/db",
        "create rbd/web/log --size 8M",
        "snap create rbd/web/db@s rbd/web/log@s",
        "clone rbd/web/db@s rbd/web/copy",
    ] {
        cluster.nacre(&as_web(line))?;
    }
    says(&cluster.nacre(&as_web("export rbd/web/copy -"))?, &["content"])?;
    cluster.fails_saying(&as_web("export rbd/db -"), &["caps"])?;
    // All or none: the copy, which has no such snapshot yet, gets none.
    cluster.fails_saying(&as_web("snap create rbd/web/copy@s rbd/web/db@s"), &["already"])?;
    cluster.fails_saying(&words("image namespace rm rbd/web"), &["has images"])?;
    for line in [
        "rm --yes rbd/web/copy",
        "snap rm rbd/web/db@s",
        "snap rm rbd/web/log@s",
        "rm --yes rbd/web/db",
        "rm --yes rbd/web/log",
    ] {
        cluster.nacre(&as_web(line))?;
    }
    says(&cluster.nacre(&words("image namespace ls rbd"))?, &["web"])?;
    cluster.nacre(&words("image namespace rm rbd/web"))?;
    assert_eq!(cluster.nacre(&words("image namespace ls rbd"))?.trim(), "");
    cluster.assert_alive()
}
