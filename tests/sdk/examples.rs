//! The examples and the guide, and programs that end without closing.
//!
//! `connect()` reads the environment, so each program runs in a child process: this test program
//! again, with `$NACRE_TEST_PROGRAM` set.

#[path = "../../client/sdk/examples/admin.rs"]
mod admin;
#[path = "../../client/sdk/examples/files.rs"]
mod files;
#[path = "../../client/sdk/examples/images.rs"]
mod images;
#[path = "../../client/sdk/examples/objects.rs"]
mod objects;

use crate::setup::{ADMIN, FILES, IMAGES, MIB, OBJECTS, connect, credential, with_cluster};
use nacre_sdk::ImageOptions;
use nacre_tests::cluster::{Cluster, says};
use nacre_tests::sample::noise;
use nacre_tests::tool::run;
use std::error::Error;
use std::process::Command;
use tokio::io::AsyncWriteExt as _;

const GUIDE: &str = include_str!("../../docs/guide/rust.md");
const PROGRAM: &str = "NACRE_TEST_PROGRAM";

fn blocks(language: &str) -> Vec<&'static str> {
    let all = GUIDE.split("```").skip(1).step_by(2);
    all.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

#[test]
fn the_programs_of_the_guide_are_the_examples() {
    let examples = [
        include_str!("../../client/sdk/examples/objects.rs"),
        include_str!("../../client/sdk/examples/images.rs"),
        include_str!("../../client/sdk/examples/files.rs"),
        include_str!("../../client/sdk/examples/admin.rs"),
    ];
    assert_eq!(blocks("rust"), examples);
    for cap in [OBJECTS, IMAGES, FILES, ADMIN].concat() {
        assert!(GUIDE.contains(&format!("`{cap}`")), "the guide does not prescribe {cap}");
    }
}

#[tokio::main]
async fn write_and_return() -> Result<(), Box<dyn Error>> {
    let client = nacre_sdk::connect().await?;
    let mut file = client.file_system("files").await?.create("/unclosed").await?;
    let mut image = client.pool("rbd").await?.open_image("unclosed").await?;
    file.write_all(&noise(1, 9 * MIB)).await?;
    image.write_all(&noise(2, 9 * MIB)).await?;
    Ok(())
}

fn child(cluster: &Cluster, program: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--exact", "examples::programs_run_against_a_cluster", "--nocapture"]);
    command.env(PROGRAM, program).env("HOME", cluster.path("home")).env_remove("NACRE_CLUSTER");
    Ok(command)
}

fn run_as(cluster: &Cluster, program: &str, caps: &[&str]) -> anyhow::Result<String> {
    let name = format!("{program}-example");
    run(child(cluster, program)?.env("NACRE_CLUSTER", credential(cluster, &name, caps)?))
}

#[test]
fn programs_run_against_a_cluster() -> Result<(), Box<dyn Error>> {
    match std::env::var(PROGRAM).as_deref() {
        Ok("objects") => objects::main(),
        Ok("images") => images::main(),
        Ok("files") => files::main(),
        Ok("admin") => admin::main(),
        Ok("unclosed") => write_and_return(),
        _ => Ok(with_cluster(&["--fs"], run_programs)?),
    }
}

async fn run_programs(cluster: &Cluster) -> anyhow::Result<()> {
    assert_eq!(run_as(cluster, "objects", OBJECTS)?.matches("hello from Rust\n").count(), 8);
    assert_eq!(cluster.nacre(&["object", "get", "rbd/greeting", "-"])?, "hello from Rust");
    says(&run_as(cluster, "images", IMAGES)?, &["the clone has: before"])?;
    says(&run_as(cluster, "files", FILES)?, &["/reports/today.txt: all is well"])?;
    says(&run_as(cluster, "admin", ADMIN)?, &["HEALTH_", "3 OSDs up", "takes up to 1 GiB"])?;
    assert_eq!(cluster.json(&["pool", "get", "logs"])?["quota_max_bytes"], 1 << 30);

    // Without $NACRE_CLUSTER, the library and the command line find the same file.
    let own = cluster.path("home/.config/nacre");
    std::fs::create_dir_all(&own)?;
    std::fs::copy(cluster.path("objects-example.nacre"), own.join("admin.nacre"))?;
    says(&run(&mut child(cluster, "objects")?)?, &["hello from Rust"])?;
    run(cluster
        .command(&["status"])
        .env_remove("NACRE_CLUSTER")
        .env("HOME", cluster.path("home")))?;

    let caps = ["mon=allow r", "osd=allow rwx pool=rbd, allow rw pool=files.data"];
    let client = connect(cluster, "checker", &caps).await?;
    let pool = client.pool("rbd").await?;
    pool.create_image("unclosed", 9 * MIB as u64).await?;
    run_as(cluster, "unclosed", &caps)?;
    let image = pool.open_image_with("unclosed", ImageOptions::new().read_only()).await?;
    assert!(image.read_at(0, 9 * MIB).await? == noise(2, 9 * MIB));
    assert!(client.file_system("files").await?.read("/unclosed").await? == noise(1, 9 * MIB));
    pool.open_image("unclosed").await?.close().await?;
    let blocklist = client.command(&nacre_sdk::admin::fence::Ls {}).await?;
    assert!(blocklist.0.is_empty(), "the program did not release all it had: {blocklist:?}");
    Ok(client.close().await?)
}
