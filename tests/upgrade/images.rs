//! A release's client on images that use newer features: it works or refuses, and loses no data.

use crate::load::TIMEOUT;
use crate::mixed::command;
use anyhow::Result;
use nacre_client::OpenOptions;
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, fails, says};
use nacre_tests::nbd::NbdClient;
use nacre_tests::releases::{Release, for_each_compatible};
use nacre_tests::sample::{assert_same_file, noise};
use nacre_tests::tool::{nacre, run};
use nacre_types::{Feature, Level};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

const UPGRADE: &str = "upgrade the client";

/// A cluster of this build, and a client of a release. Every image holds the file `in`.
struct Mixed<'a> {
    cluster: Cluster,
    release: &'a Release,
}

#[test]
fn an_old_client_uses_or_refuses_images_with_new_features() -> Result<()> {
    for_each_compatible(|release| {
        if Level::new(release.level.into()).has(Feature::ImageManagement) {
            return Ok(());
        }
        let mut mixed = Mixed { cluster: Cluster::up(&["--size", "1G"])?, release };
        std::fs::write(mixed.cluster.path("in"), noise(1, 1 << 16))?;
        mixed.cluster.line("pool create rbd --pg-num 1")?;
        mixed.cluster.line("pool create far --pg-num 1")?;
        for name in ["open", "safe", "gold", "member", "moving"] {
            mixed.old(&[&format!("import in rbd/{name}"), &format!("snap create rbd/{name}@s")])?;
        }
        mixed.open_in_the_old_client()?;
        mixed.protected()?;
        mixed.cloned_and_grouped()?;
        mixed.moving_and_moved()
    })
}

impl Mixed<'_> {
    fn current(&self, lines: &[&str]) -> Result<()> {
        lines.iter().try_for_each(|line| self.cluster.line(&format!("image {line}")).map(drop))
    }

    fn old_command(&self, line: &str) -> std::process::Command {
        command(&self.cluster, &self.release.program, &format!("image {line}"))
    }

    fn old(&self, lines: &[&str]) -> Result<()> {
        lines.iter().try_for_each(|line| run(&mut self.old_command(line)).map(drop))
    }

    fn old_refuses(&self, lines: &[&str]) -> Result<()> {
        lines.iter().try_for_each(|line| says(&fails(&mut self.old_command(line))?, &[UPGRADE]))
    }

    fn old_reads(&self, image: &str) -> Result<()> {
        self.old(&[&format!("export {image} out")])?;
        assert_same_file(&self.cluster.path("in"), &self.cluster.path("out"))?;
        Ok(std::fs::remove_file(self.cluster.path("out"))?)
    }

    fn open_in_the_old_client(&mut self) -> Result<()> {
        self.cluster.use_program(self.release.program.clone());
        let socket = self.cluster.serve_nbd()?;
        self.cluster.use_program(nacre());
        let mut disk = NbdClient::connect(&socket, "rbd/open", TIMEOUT)?;
        self.cluster.line_fails("image snap protect rbd/open@s", &["too old"])?;
        self.cluster.line_fails("image mv rbd/open far/open", &["cannot follow"])?;
        disk.write(0, &[1; 4096])
    }

    fn protected(&self) -> Result<()> {
        self.current(&["snap protect rbd/safe@s", "clone rbd/safe@s rbd/child"])?;
        self.old_refuses(&["snap rm rbd/safe@s", "rm rbd/safe --yes"])?;
        self.old_reads("rbd/child")?;
        self.current(&["trash mv rbd/safe"])?;
        self.old_refuses(&["trash rm rbd/safe --yes"])?;
        self.current(&["trash restore rbd/safe", "snap unprotect rbd/safe@s"])?;
        self.old_reads("rbd/safe@s")
    }

    fn cloned_and_grouped(&self) -> Result<()> {
        self.current(&["clone rbd/gold@s far/a", "clone rbd/gold@s far/b"])?;
        self.old(&["info far/b", "rm far/a --yes", "snap rm rbd/gold@s", "rm rbd/gold --yes"])?;
        self.old_reads("far/b")?;
        self.old(&["flatten far/b"])?;
        self.old_reads("far/b")?;

        self.current(&["group create far/g", "group add far/g rbd/member"])?;
        self.current(&["group snap create far/g@s", "meta set rbd/member key value"])?;
        self.old(&["resize rbd/member --size 4K --allow-shrink", "snap rm rbd/member@s"])?;
        says(&fails(&mut self.old_command("rm rbd/member --yes"))?, &["snapshots"])?;
        self.current(&["group snap rollback far/g@s", "meta get rbd/member key"])?;
        self.old_reads("rbd/member")
    }

    /// The move advances by one request at a time, and pauses just before and after its decision.
    fn moving_and_moved(&self) -> Result<()> {
        let credentials = Credentials::load(&self.cluster.dir().join("admin.nacre"))?;
        block_on(async {
            let connection = connect(credentials, TIMEOUT).await?;
            let (client, options) = (connection.cluster(), OpenOptions::default());
            let (from, to) = (client.pool("rbd").await?, client.pool("far").await?);
            let mut work = Box::pin(from.move_image("moving", (&to, "moving"), &options, &|_| ()));
            for (pool, mark) in [(&to, "moved.from"), (&from, "moved")] {
                while !pool
                    .image_info("moving")
                    .await
                    .is_ok_and(|it| it.metadata.contains_key(mark))
                {
                    let step = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
                    anyhow::ensure!(step.is_pending(), "the move ended early: {step:?}");
                    client.sleep(Duration::from_millis(1)).await;
                }
                let image = format!("{}/moving", pool.name());
                self.old_refuses(&[&format!("rm {image}"), &format!("import in {image}")])?;
            }
            work.await?;
            connection.shutdown().await;
            Ok(())
        })??;
        self.old_reads("far/moving").and(self.old_reads("far/moving@s"))
    }
}
