//! Other people's S3 clients against a gateway on a real cluster.

use anyhow::{Context as _, ensure};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::page::type_page;
use nacre_tests::sample::{assert_same_file, noise, tree};
use nacre_tests::tool::run;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// A cluster with a gateway, an account and a bucket.
struct Buckets {
    cluster: Cluster,
    gateway: Option<Child>,
    endpoint: String,
    key: (String, String),
}

impl Buckets {
    fn up() -> anyhow::Result<Buckets> {
        Buckets::on("2G")
    }

    fn on(disks: &str) -> anyhow::Result<Buckets> {
        let cluster = Cluster::up(&["--size", disks])?;
        let made = cluster.json(&["s3", "user", "create", "alice"])?;
        let field = |name: &str| made[name].as_str().map(String::from).context("no such field");
        let key = (field("access_key")?, field("secret_key")?);
        let mut buckets = Buckets { cluster, gateway: None, endpoint: String::new(), key };
        buckets.serve(&format!("127.0.0.1:{}", free_port()?))?;
        Ok(buckets)
    }

    fn serve(&mut self, address: &str) -> anyhow::Result<()> {
        let path = self.cluster.path("s3.log");
        let log = fs::File::create(&path)?;
        let mut command = self.cluster.command(&["s3", "serve", "--listen", address]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.gateway = Some(command.spawn()?);
        wait_for("the gateway", Duration::from_secs(20), || {
            let log = fs::read_to_string(&path)?;
            let address = log.split_once("http://").and_then(|(_, rest)| rest.split_once('\n'));
            self.endpoint =
                format!("http://{}", address.context("it says no address yet")?.0.trim());
            Ok(true)
        })
    }

    /// SIGKILL, and another gateway in its place.
    fn kill_and_serve(&mut self) -> anyhow::Result<()> {
        if let Some(mut gateway) = self.gateway.take() {
            gateway.kill()?;
            gateway.wait()?;
        }
        let address = self.endpoint.trim_start_matches("http://").to_string();
        self.serve(&address)
    }

    /// A client that finds the gateway and the key in its environment.
    fn client(&self, program: &str, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        if program == "aws" {
            // Before version 2.13 it takes none from the environment.
            command.args(["--endpoint-url", &self.endpoint]);
        }
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("LANG", "C.UTF-8")
            .env("RESTIC_PASSWORD", "test")
            .env("AWS_MAX_ATTEMPTS", "10")
            .args(args)
            .current_dir(self.cluster.path(""))
            .env("HOME", self.cluster.path(""))
            .env("AWS_ACCESS_KEY_ID", &self.key.0)
            .env("AWS_SECRET_ACCESS_KEY", &self.key.1)
            .env("AWS_ENDPOINT_URL", &self.endpoint)
            .env("AWS_DEFAULT_REGION", "us-east-1")
            .env("AWS_EC2_METADATA_DISABLED", "true");
        command
    }

    /// Runs a client that must succeed, while the gateway and an OSD are killed under it.
    fn beside_kills(&mut self, program: &str, args: &[&str]) -> anyhow::Result<()> {
        let objects =
            |cluster: &Cluster| cluster.nacre(&["object", "ls", "s3"]).map(|all| all.len());
        let (before, mut client) = (objects(&self.cluster)?, self.client(program, args));
        let running = std::thread::spawn(move || run(&mut client));
        wait_for("its first object", MINUTE, || {
            Ok(running.is_finished() || objects(&self.cluster)? > before)
        })?;
        self.cluster.dev("kill", "osd.1")?;
        self.kill_and_serve()?;
        self.cluster.dev("start", "osd.1")?;
        running.join().expect("no panic").map(drop)
    }

    /// Runs one class of `s3_boto3.py`.
    fn boto3(&self, class: &str) -> anyhow::Result<()> {
        // Debian's own, which finds Debian's boto3.
        run(&mut self.client("/usr/bin/python3", &["-c", include_str!("s3_boto3.py"), class]))?;
        self.cluster.assert_alive()
    }

    fn aws(&self, args: &[&str]) -> anyhow::Result<String> {
        run(&mut self.client("aws", args))
    }
}

impl Drop for Buckets {
    fn drop(&mut self) {
        if let Some(mut gateway) = self.gateway.take() {
            let _ = gateway.kill();
            let _ = gateway.wait();
        }
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.cluster.path("s3.log")).unwrap_or_default());
        }
    }
}

fn file(path: &Path, bytes: usize) -> anyhow::Result<()> {
    Ok(fs::write(path, noise(1, bytes))?)
}

#[test]
fn aws_cli_copies_syncs_and_cleans_up() -> anyhow::Result<()> {
    if !nacre_tests::tool::installed("aws") {
        return Ok(());
    }
    let _alone = alone();
    let mut buckets = Buckets::up()?;
    let folder = buckets.cluster.path("tree/sub");
    fs::create_dir_all(&folder)?;
    let (small, large) = (folder.join("small"), folder.join("large ü"));
    file(&small, 5_000)?;
    // Above 8 MiB it comes in parts.
    file(&large, 30 << 20)?;
    buckets.aws(&["s3", "mb", "s3://bucket"])?;
    buckets.aws(&["s3", "sync", "tree", "s3://bucket/tree"])?;
    buckets.kill_and_serve()?;
    buckets.aws(&["s3", "cp", "s3://bucket/tree/sub/large ü", "s3://bucket/copy"])?;
    buckets.aws(&["s3", "sync", "s3://bucket/tree", "back"])?;
    buckets.aws(&["s3", "cp", "s3://bucket/copy", "copy"])?;
    assert_same_file(&small, &buckets.cluster.path("back/sub/small"))?;
    assert_same_file(&large, &buckets.cluster.path("back/sub/large ü"))?;
    assert_same_file(&large, &buckets.cluster.path("copy"))?;
    let again = buckets.aws(&["s3", "sync", "tree", "s3://bucket/tree"])?;
    ensure!(again.trim().is_empty(), "nothing has changed, but: {again}");
    let listed = buckets.aws(&["s3", "ls", "--recursive", "s3://bucket/"])?;
    ensure!(listed.lines().count() == 3, "{listed}");
    says(&fails(&mut buckets.client("aws", &["s3", "rb", "s3://bucket"]))?, &["BucketNotEmpty"])?;
    buckets.aws(&["s3", "rm", "--recursive", "s3://bucket/"])?;
    buckets.aws(&["s3", "rb", "s3://bucket"])?;
    // Nothing is left but what the next bucket needs, too.
    buckets.cluster.nacre(&["s3", "gc", "--now"])?;
    let left = buckets.cluster.nacre(&["object", "ls", "s3"])?;
    let own = ["users.0", "keys.0", "names.0", "seal"];
    ensure!(left.lines().all(|line| own.contains(&line.trim())), "left over:\n{left}");
    buckets.cluster.assert_alive()
}

#[test]
fn boto3_finds_what_programs_rely_on() -> anyhow::Result<()> {
    let _alone = alone();
    Buckets::up()?.boto3("Requests")
}

#[test]
fn a_full_cluster_is_emptied_through_s3_alone() -> anyhow::Result<()> {
    let _alone = alone();
    Buckets::on("1G")?.boto3("Full")
}

#[test]
fn backups_are_whole_although_gateways_and_osds_are_killed() -> anyhow::Result<()> {
    if !nacre_tests::tool::installed("aws") {
        return Ok(());
    }
    let _alone = alone();
    let mut buckets = Buckets::up()?;
    let folder = buckets.cluster.path("tree");
    tree(&folder, 100)?;
    file(&folder.join("large"), 100 << 20)?;
    buckets.aws(&["s3", "mb", "s3://bucket"])?;
    let endpoint = buckets.endpoint.clone();
    let remote = |to| format!(":s3,provider=Other,env_auth=true,endpoint='{endpoint}':bucket/{to}");
    buckets.beside_kills("aws", &["s3", "sync", "tree", "s3://bucket/aws"])?;
    buckets
        .beside_kills("rclone", &["sync", "--s3-upload-cutoff", "6M", "tree", &remote("rclone")])?;
    let host = endpoint.trim_start_matches("http://");
    let s3cmd =
        format!("--region=us-east-1 --host={host} --host-bucket={host} --no-ssl sync tree/");
    buckets.beside_kills(
        "s3cmd",
        &s3cmd.split(' ').chain(["s3://bucket/s3cmd/"]).collect::<Vec<_>>(),
    )?;
    for to in ["aws", "rclone", "s3cmd"] {
        run(&mut buckets.client("rclone", &["check", "--download", "tree", &remote(to)]))?;
    }
    let repository = format!("--repo=s3:{endpoint}/backup");
    run(&mut buckets.client("restic", &[&repository, "init"]))?;
    buckets.beside_kills("restic", &[&repository, "backup", "tree"])?;
    run(&mut buckets.client("restic", &[&repository, "check", "--read-data"]))?;
    buckets.cluster.assert_alive()
}

#[test]
fn ten_thousand_silent_connections_are_closed_and_stop_nobody() -> anyhow::Result<()> {
    let _alone = alone();
    Buckets::up()?.boto3("Silent")
}

#[test]
fn every_line_of_the_page_works() -> anyhow::Result<()> {
    if !nacre_tests::tool::installed("/usr/bin/aws") {
        return Ok(());
    }
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    tree(&cluster.path("docs"), 5)?;
    file(&cluster.path("README.md"), 100)?;
    let free = format!("127.0.0.1:{}", free_port()?);
    let said = type_page(
        &cluster,
        &[include_str!("../../docs/guide/s3.md"), include_str!("../../docs/guide/s3-users.md")]
            .concat()
            .replace("127.0.0.1:7481", &free),
    )?;
    says(
        &said,
        &["100 README.md", "X-Amz-Signature", "remove_bucket: photos", "allowed by statement 1"],
    )
}

/// Runs a module of `s3/`, whose tests start their own gateways and create their own accounts.
fn with_own_gateways(module: &str) -> anyhow::Result<()> {
    let _alone = alone();
    Cluster::up(&["--size", "1G"])?.unittest(module, &[])
}

#[test]
fn objects_are_encrypted_under_managed_or_customer_keys() -> anyhow::Result<()> {
    with_own_gateways("encryption")
}

#[test]
fn secrets_stay_off_the_disks_and_can_be_replaced() -> anyhow::Result<()> {
    with_own_gateways("keys")
}

#[test]
fn encrypted_objects_outlast_the_loss_of_all_monitors() -> anyhow::Result<()> {
    with_own_gateways("recovery")
}

#[test]
fn accounts_are_limited_by_quotas_rates_and_policies() -> anyhow::Result<()> {
    with_own_gateways("accounts")
}

#[test]
fn lifecycle_rules_expire_only_what_is_due_and_unlocked() -> anyhow::Result<()> {
    with_own_gateways("lifecycle")
}

#[test]
fn a_gateway_serves_tls_logs_requests_and_reports_its_health() -> anyhow::Result<()> {
    with_own_gateways("serving")
}

#[test]
fn caches_hide_no_change_and_reveal_no_encrypted_content() -> anyhow::Result<()> {
    with_own_gateways("caches")
}

#[test]
fn users_and_roles_have_only_the_rights_of_their_policies() -> anyhow::Result<()> {
    with_own_gateways("teams")
}

#[test]
fn the_guides_to_websites_events_and_sign_on_work() -> anyhow::Result<()> {
    with_own_gateways("guides")
}

#[test]
fn events_outlast_kills_and_an_absent_receiver() -> anyhow::Result<()> {
    with_own_gateways("events")
}

#[test]
fn websites_links_and_restarts_work_as_clients_expect() -> anyhow::Result<()> {
    with_own_gateways("edges")
}
