//! NBD over TLS, with libnbd and QEMU as clients.

use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, fails, says, wait_for};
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
