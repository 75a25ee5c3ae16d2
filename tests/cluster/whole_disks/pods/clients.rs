//! The pods without a disk: metadata server, S3 gateway and dashboard.

use super::node::Node;
use anyhow::Result;
use nacre_tests::cluster::says;

const CAPS: &str = "--cap 'mon=allow r' --cap 'osd=allow *'";
const CURL: &str = "curl --silent --include --noproxy '*'";

#[test]
fn a_metadata_server_and_a_gateway_start_from_a_secret() -> Result<()> {
    let Some(node) = Node::new("127.0.75")? else { return Ok(()) };
    let (_disk, _mon) = (node.plug("disk", 30)?, node.bootstrap()?);
    node.register_osd()?;
    let osd = node.osd("disk", 2)?;
    let mds = node.pod("mds", "mds.myfs-a", 3, "")?;
    mds.wait_log("cannot read mds.myfs-a/keyring.nacre")?;
    assert!(!mds.is_ready());
    node.issue("mds.myfs-a", CAPS)?;
    mds.wait_ready()?;
    mds.stop()?;

    osd.wait_ready()?;
    node.sh("nacre pool create p --pg-num 8 --size 1; nacre pool application p rgw")?;
    node.issue("client.s3", CAPS)?;
    let gateway = node.pod("s3", "client.s3", 4, "-- --pool=p --tls")?;
    gateway.wait_ready()?;
    let url = format!("https://{}/_nacre/health", gateway.address);
    says(&node.sh(&format!("nacre s3 ca > ca; {CURL} --cacert ca {url}"))?, &["200 OK"])?;
    gateway.stop()?;

    let own = rcgen::generate_simple_self_signed(["127.0.75.4".to_string()])?;
    std::fs::write(node.path("tls.key"), own.signing_key.serialize_pem())?;
    std::fs::write(node.path("tls.crt"), own.cert.pem())?;
    node.sh("mkdir combined; cat tls.key tls.crt > combined/cert")?;
    for dir in [".", "combined"] {
        let gateway = node.pod("s3", "client.s3", 4, &format!("--tls-dir {dir} -- --pool=p"))?;
        gateway.wait_ready()?;
        says(&node.sh(&format!("{CURL} --cacert tls.crt {url}"))?, &["200 OK"])?;
    }
    Ok(())
}

#[test]
fn an_osd_and_a_metadata_server_work_without_udp() -> Result<()> {
    let Some(node) = Node::without_udp("127.0.78")? else { return Ok(()) };
    let (_disk, _mon) = (node.plug("disk", 49)?, node.bootstrap()?);
    node.register_osd()?;
    node.issue("mds.myfs-a", CAPS)?;

    let disk = format!("--data-dir data --uuid {} --disk /dev/disk/by-id/disk", node.uuid());
    let mut pods = [
        node.pod("osd", "osd.0", 2, &format!("{disk} --probe-port 21800"))?,
        node.pod("mds", "mds.myfs-a", 3, "--probe-port 21800")?,
    ];
    for pod in &mut pods {
        pod.address = pod.address.replace(":6789", ":21800");
        pod.wait_ready()?;
    }

    node.sh("nacre config set mon osd_pool_default_size 1; nacre fs create myfs")?;
    node.sh("echo precious > sample; nacre object put myfs.data/probe sample")?;
    says(&node.sh("nacre object get myfs.data/probe -")?, &["precious"])?;
    node.sh("nacre fs subvolume create myfs web")?;
    says(&node.sh("nacre fs subvolume ls myfs")?, &["web"])
}

#[test]
fn the_dashboard_admits_only_the_current_password() -> Result<()> {
    let Some(node) = Node::new("127.0.76")? else { return Ok(()) };
    let _mon = node.bootstrap()?;
    node.issue("client.dashboard", CAPS)?;
    for (scheme, option) in [("http", ""), ("https", "--tls-dir tls")] {
        node.sh("echo short > password; rm -f jar")?;
        let options = format!("--password-file password {option}");
        let pod = node.pod("dashboard", "client.dashboard", 2, &options)?;
        pod.wait_log("at least 16 characters")?;
        node.sh("echo correct-horse-battery > password")?;
        pod.wait_ready()?;
        // Behind a NodePort, the browser uses a name and port that the server does not know.
        let curl = |path: &str, options: &str| {
            let route = format!("--connect-to ::{} {scheme}://node.test:30443/{path}", pod.address);
            node.sh(&format!("{CURL} --insecure -b jar -c jar {options} {route}"))
        };
        let right = "-d password=correct-horse-battery";
        says(&curl("login", "-d password=wrong")?, &["401 Unauthorized", "Wrong password"])?;
        says(&curl("login", "-d ''")?, &["401 Unauthorized"])?;
        says(
            &curl("login", &format!("{right} -H 'Origin: http://other.test'"))?,
            &["403 Forbidden"],
        )?;
        curl("login", &format!("{right} --get"))?;
        says(&curl("", "")?, &["401 Unauthorized", "type=\"password\""])?;

        let accepted = curl("login", &format!("{right} -H 'Origin: {scheme}://node.test:30443'"))?;
        assert_eq!(accepted.contains("; Secure"), scheme == "https", "{accepted}");
        says(&curl("", "")?, &["200 OK", "client.dashboard"])?;
        node.sh("echo another-long-password > password")?;
        says(&curl("", "")?, &["401 Unauthorized"])?;

        if scheme == "https" {
            let own = rcgen::generate_simple_self_signed(["node.test".to_string()])?;
            std::fs::create_dir(node.path("tls"))?;
            std::fs::write(node.path("tls/tls.key"), own.signing_key.serialize_pem())?;
            std::fs::write(node.path("tls/tls.crt"), own.cert.pem())?;
            says(&curl("", "--no-insecure --cacert tls/tls.crt")?, &["401 Unauthorized"])?;
        }
        pod.stop()?;
    }
    Ok(())
}
