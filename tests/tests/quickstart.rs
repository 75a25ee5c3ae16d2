//! Runs every code block of the quick start against a cluster set up as `./x up` does it.

use anyhow::Context as _;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::mounts::can_mount;
use nacre_tests::page::type_page;
use nacre_tests::sample::noise;
use serde_json::Value;
use std::fs::{self, File};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

/// What `./x up` adds to `nacre dev up`. Dropping it removes the mounts and stops the gateways.
struct Demo {
    cluster: Cluster,
    gateways: Vec<Child>,
}

impl Demo {
    fn up() -> anyhow::Result<Demo> {
        let cluster: Cluster = Cluster::up(&["--size", "1G", "--fs"])?;
        let dir: PathBuf = cluster.dir();
        let mut demo: Demo = Demo { cluster, gateways: Vec::new() };
        demo.cluster.nacre(&["pool", "create", "rbd"])?;
        demo.cluster.nacre(&["image", "create", "rbd/demo", "--size", "1G"])?;

        let socket: PathBuf = dir.join("nbd.sock");
        demo.start_gateway(&["nbd", "serve", "--unix", &socket.to_string_lossy()])?;

        let files: PathBuf = dir.join("files");
        fs::create_dir(&files)?;
        demo.cluster.nacre(&["fs", "mount", "files", &files.to_string_lossy()])?;

        let user: Value = demo.cluster.json(&["s3", "user", "create", "demo"])?;
        let access: &str = user["access_key"].as_str().context("no access key")?;
        let secret: &str = user["secret_key"].as_str().context("no secret key")?;
        let address: String = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let variables: String = format!(
            "export AWS_ENDPOINT_URL=http://{address} AWS_DEFAULT_REGION=us-east-1\n\
             export AWS_ACCESS_KEY_ID={access} AWS_SECRET_ACCESS_KEY={secret}\n"
        );
        fs::write(dir.join("s3.env"), variables)?;
        demo.start_gateway(&["s3", "serve", "--listen", &address])?;

        wait_for("the gateways to listen", Duration::from_secs(60), || {
            Ok(socket.exists() && TcpStream::connect(&address).is_ok())
        })?;
        Ok(demo)
    }

    fn start_gateway(&mut self, args: &[&str]) -> anyhow::Result<()> {
        let log: File = File::create(self.cluster.path(&format!("{}.log", args[0])))?;
        self.gateways
            .push(self.cluster.command(args).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        for mount in [self.cluster.dir().join("files"), self.cluster.path("second")] {
            let _ = self.cluster.nacre(&["fs", "umount", "--force", &mount.to_string_lossy()]);
        }
        for gateway in &mut self.gateways {
            let _ = gateway.kill();
            let _ = gateway.wait();
        }
    }
}

#[test]
fn every_command_of_the_quick_start_works() -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let demo: Demo = Demo::up()?;
    fs::write(demo.cluster.path("README.md"), noise(1, 4321))?;
    let output: String = type_page(&demo.cluster, include_str!("../../docs/quickstart.md"))?;
    says(
        &output,
        &[
            "read 1048576/1048576 bytes",
            "hello from the first mount",
            "4321 README.md",
            "OSD_DOWN",
            "<-- the cause",
            "all, as the client saw it",
        ],
    )?;
    demo.cluster.assert_no_panic()
}
