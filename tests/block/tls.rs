//! NBD over TLS, with libnbd and QEMU as clients.

use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, fails, says, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::node::Process;
use nacre_tests::page::{blocks, section};
use nacre_tests::sample::noise;
use nacre_tests::tool::{installed, run};
use std::fs;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const PAGE: &str = include_str!("../../docs/operations/images.md");
/// The stranger's CA becomes an intermediate one, which is then revoked.
const REVOKE_CA: &str = "openssl x509 -in other/pki/ca-cert.pem -CA pki/ca-cert.pem -CAkey pki/ca-key.pem > middle
    ca -revoke middle; cat middle >> stranger/client-cert.pem
    (openssl x509 -in pki/ca-cert.pem; cat middle; ca -gencrl -crldays 1) > new; mv new pki/ca-cert.pem";
const CA: &str = "ca() { openssl ca -config config -name ca -md sha256 -cert pki/ca-cert.pem -keyfile pki/ca-key.pem \"$@\"; }";
/// The newest list is neither first nor last, is indented, and does not start a line.
const REVOKE: &str = "printf '[ca]\\ndatabase=index\\ncrlnumber=number\\n' > config
    touch index; echo 01 > number
    ca -gencrl -crldays 1 > older; ca -revoke pki/client-cert.pem
    (cat pki/ca-cert.pem older; head -c -1 other/pki/ca-cert.pem
     ca -gencrl -crldays 1 | sed 's/^/  /'; cat older) > new
    mv new pki/ca-cert.pem";

#[test]
fn only_clients_with_a_certificate_of_the_ca_reach_an_image() -> Result<()> {
    if !["openssl", "nbdinfo", "qemu-img"].into_iter().all(installed) {
        return Ok(());
    }
    let cluster = Cluster::up(&["--mons", "1", "--osds", "1", "--size", "1G"])?;
    cluster.line("config set global mon_allow_pool_size_one true")?;
    cluster.line("pool create rbd --size 1 --pg-num 4")?;
    let shell = |script: &str| {
        let mut command = Command::new("bash");
        command.args(["-euc", script]).current_dir(cluster.path(""));
        command
    };
    let steps = blocks(section(PAGE, "NBD over TCP"), "sh");
    run(&mut shell(&format!("{0}mkdir other; cd other\n{0}", steps[0])))?;
    let serve = |old: &str, new: &str| {
        let line = steps[1].replace(":10809", ":0").replace('\\', "").replace(old, new);
        cluster.command(&Vec::from_iter(line.split_whitespace().skip(1)))
    };
    let credential = cluster.dir().join("admin.nacre");
    run(shell("sed 's/.*\"-----/-----/' \"$0\" > cluster.pem").arg(credential))?;
    for (old, new, error) in [
        ("--tls-client-ca pki/ca-cert.pem", "", "--tls-client-ca"),
        ("server-key", "client-key", "does not belong"),
        ("ca-cert", "ca-key", "no certificate"),
        ("pki/ca-cert", "cluster", "own CA"),
    ] {
        says(&fails(&mut serve(old, new))?, &[error])?;
    }

    let _server = Process::start(serve("", "").env("NACRE_REACTORS", "3"), &cluster.path("log"))?;
    let logged = |text: &str| {
        let rest = || {
            Some(
                fs::read_to_string(cluster.path("log"))
                    .ok()?
                    .split_once(text)?
                    .1
                    .split_once('\n')?
                    .0
                    .to_owned(),
            )
        };
        wait_for(text, TIMEOUT, || Ok(rest().is_some()))?;
        rest().context("the log has changed")
    };
    let port = logged("serving on 127.0.0.1:")?;
    let uri = |image: &str, dir: &str| {
        format!("'nbds://127.0.0.1:{port}/rbd/{image}?tls-certificates={dir}'")
    };
    fs::write(cluster.path("disk"), noise(1, 24 << 20))?;
    cluster.line("image import disk rbd/db")?;
    cluster.line("image create rbd/copy --size 24M")?;
    run(&mut shell(&steps[2].replace("10809", &port)))?;
    // The second image is served by another reactor, and large replies overflow the socket's buffer.
    let (from, to) = (uri("db", "pki"), uri("copy", "pki"));
    run(&mut shell(&format!(
        "nbdcopy {from} {to}; nbdcopy --request-size=8388608 {to} - | cmp disk"
    )))?;

    run(&mut shell(
        "mkdir none; cp -r other/pki stranger; tee {none,stranger}/ca-cert.pem < pki/ca-cert.pem",
    ))?;
    let connect = |dir: &str| shell(&format!("nbdinfo {}", uri("db", dir)));
    says(
        &fails(&mut shell(&format!("qemu-img info nbd://127.0.0.1:{port}/rbd/db")))?,
        &["requires TLS"],
    )?;
    fails(&mut shell(&format!("qemu-nbd --list -b 127.0.0.1 -p {port}")))?;
    fails(&mut connect("none")).and(logged("no certificates"))?;
    fails(&mut connect("stranger")).and(logged("invalid peer certificate"))?;

    // A broken certificate of the server must not delay a revocation.
    fs::write(cluster.path("pki/server-cert.pem"), "")?;
    run(&mut shell(&format!("{CA}\n{REVOKE}")))?;
    logged("server-cert.pem was not reloaded").and(logged("reloaded pki/ca-cert.pem"))?;
    fails(&mut connect("pki")).and(logged("Revoked"))?;
    run(&mut connect("stranger"))?;
    let replace_ca = |script: &str, admits: bool| {
        run(&mut shell(&format!("{CA}\n{script}")))?;
        wait_for(script, TIMEOUT, || Ok(run(&mut connect("stranger")).is_ok() == admits))
    };
    replace_ca(
        "cp pki/ca-cert.pem good; openssl crl -in older -outform DER >> pki/ca-cert.pem",
        false,
    )?;
    logged("new connections are refused")?;
    replace_ca("mv good pki/ca-cert.pem", true)?;
    replace_ca(REVOKE_CA, false)
}

/// Two clients share a process and an address. The image is taken from the first, and the second writes.
const TAKE_OVER: &str = r#"
import nbd, subprocess, sys
nacre, port, export = sys.argv[1:]

def writes(certificates, byte):
    client = nbd.NBD()
    client.set_uri_allow_local_file(True)
    client.connect_uri(f"nbds://127.0.0.1:{port}/{export}?tls-certificates={certificates}")
    try:
        client.pwrite(bytes([byte]) * 512, 0)
    except nbd.Error:
        return None
    return client

first = writes("pki", 1)
assert first
subprocess.run([nacre, "image", "take-over", "rbd/db", "--yes"], check=True)
second = writes("second", 2)
assert second, "another certificate is refused"
assert not writes("pki", 3), "the fenced certificate has written"
assert not writes("renewed", 4), "the fenced subject has written"
assert second.pread(512, 0) == bytes([2]) * 512
assert b"CN=first" in subprocess.check_output([nacre, "image", "info", "rbd/db"])
second.shutdown()
"#;

#[test]
fn a_fence_follows_the_certificate_and_an_export_name_the_image() -> Result<()> {
    if !["openssl", "nbdinfo"].into_iter().all(installed) {
        return Ok(());
    }
    let cluster = Cluster::up(&["--mons", "1", "--osds", "1", "--size", "1G"])?;
    cluster.line("config set global mon_allow_pool_size_one true")?;
    cluster.line("pool create rbd --size 1 --pg-num 4")?;
    cluster.line("image create rbd/db --size 8M")?;

    let steps = blocks(section(PAGE, "NBD over TCP"), "sh");
    let more = "leaf client -subj /CN=second; cp -r pki second
        leaf client -subj /CN=first; cp -r pki renewed; leaf client -subj /CN=first";
    run(Command::new("bash")
        .args(["-euc", &format!("{}{more}", steps[0])])
        .current_dir(cluster.path("")))?;

    let port = free_port()?.to_string();
    let line = steps[1].replace("10809", &port).replace('\\', "") + " --fence-by-certificate";
    let mut serve = cluster.command(&Vec::from_iter(line.split_whitespace().skip(1)));
    let _server = Process::start(serve.env("NACRE_REACTORS", "3"), &cluster.path("log"))?;
    let inspect = |export: &str| {
        let mut command = Command::new("nbdinfo");
        command.arg(format!("nbds://127.0.0.1:{port}/{export}?tls-certificates=second"));
        command.current_dir(cluster.path(""));
        command
    };
    let info = cluster.json(&["image", "info", "rbd/db"])?;
    let export = format!("id={}/rbd/db", info["id"].as_str().context("no ID")?);
    wait_for("the gateway", TIMEOUT, || run(&mut inspect(&export)).map(|_| true))?;

    let nacre = cluster.command(&[]);
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", TAKE_OVER]).arg(nacre.get_program()).args([&port, &export]);
    python.env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"));
    run(python.current_dir(cluster.path("")))?;

    wait_for("the rename", TIMEOUT, || cluster.line("image rename rbd/db rbd/old").map(|_| true))?;
    cluster.line("image create rbd/db --size 8M")?;
    run(&mut inspect("rbd/db"))?;
    fails(&mut inspect(&export))?;
    run(&mut inspect(&export.replace("/db", "/old"))).map(drop)
}
