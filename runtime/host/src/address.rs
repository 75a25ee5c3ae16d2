//! Addresses on the command line. A host name is resolved once, and the cluster stores the IP address.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

/// Parses an IP address, or a host name that has one.
pub fn parse_ip(text: &str) -> Result<IpAddr, String> {
    text.parse().or_else(|_| resolve(text))
}

/// Parses IP:PORT or HOST:PORT.
pub fn parse_endpoint(text: &str) -> Result<SocketAddr, String> {
    text.parse().or_else(|_| {
        let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = parts.ok_or_else(|| format!("'{text}' is not a valid IP:PORT"))?;
        Ok(SocketAddr::new(resolve(host)?, port))
    })
}

/// Refuses an address from which a new host cannot reach the monitors, or they cannot reach it.
pub fn check_reachable(own: IpAddr, monitors: &[String]) -> anyhow::Result<()> {
    let is_local = |text: &String| text.parse().is_ok_and(|mon: SocketAddr| mon.ip().is_loopback());
    anyhow::ensure!(
        !own.is_loopback() || monitors.iter().any(is_local),
        "other hosts cannot reach the loopback address {own}. Nothing was added: give another --address"
    );
    check_family(own, monitors)
}

/// Refuses an address family that no monitor has. A daemon connects from the address it listens on.
pub fn check_family(own: IpAddr, monitors: &[String]) -> anyhow::Result<()> {
    let differs =
        |text: &String| text.parse().is_ok_and(|mon: SocketAddr| mon.is_ipv4() != own.is_ipv4());
    let other = if own.is_ipv4() { "IPv6" } else { "IPv4" };
    anyhow::ensure!(
        own.is_unspecified() || !monitors.iter().all(differs),
        "the monitors use {other}, so a daemon at {own} cannot reach them. Nothing was added: give \
         an {other} address"
    );
    Ok(())
}

fn resolve(host: &str) -> Result<IpAddr, String> {
    // The resolver would take a mistyped address, such as 10.0.1, for 10.0.0.1.
    let last_label = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    let is_number = last_label.starts_with("0x") || last_label.bytes().all(|b| b.is_ascii_digit());
    if is_number || !host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b)) {
        return Err(format!("'{host}' is neither an IP address nor a host name"));
    }
    let found = (host, 0).to_socket_addrs();
    let found = found.map_err(|error| format!("cannot resolve '{host}': {error}"))?;
    choose(host, found.map(|address| address.ip()).collect())
}

/// The one address of a host. IPv4 is preferred.
fn choose(host: &str, mut found: Vec<IpAddr>) -> Result<IpAddr, String> {
    // Debian's /etc/hosts gives a machine's own name the address 127.0.1.1.
    found.retain(|ip| !ip.is_loopback() || host == "localhost");
    if found.iter().any(IpAddr::is_ipv4) {
        found.retain(IpAddr::is_ipv4);
    }
    found.sort();
    found.dedup();
    match found[..] {
        [ip] => Ok(ip),
        [] => Err(format!(
            "'{host}' resolves to a loopback address, which other hosts cannot reach: give an IP address"
        )),
        [first, second, ..] => {
            Err(format!("'{host}' has several addresses, such as {first} and {second}: give one"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_names_are_parsed() {
        assert_eq!(parse_ip("fd00::1").unwrap().to_string(), "fd00::1");
        assert_eq!(parse_endpoint("[fd00::1]:1").unwrap().to_string(), "[fd00::1]:1");
        assert_eq!(parse_endpoint("localhost:6789").unwrap().to_string(), "127.0.0.1:6789");
        assert!(parse_endpoint("10.0.0.1").unwrap_err().contains("IP:PORT"));
    }

    #[test]
    fn a_loopback_address_joins_only_a_cluster_on_loopback() {
        let joins =
            |own: &str, mon: &str| check_reachable(own.parse().unwrap(), &[mon.into()]).is_ok();
        assert!(joins("127.0.0.2", "127.0.0.1:6789") && joins("10.0.0.2", "10.0.0.1:6789"));
        assert!(!joins("127.0.0.1", "10.0.0.1:6789"));
    }

    #[test]
    fn an_address_joins_only_monitors_of_its_family() {
        let join = |own: &str, mon: &str| check_reachable(own.parse().unwrap(), &[mon.into()]);
        assert!(join("fd00::2", "[fd00::1]:6789").is_ok() && join("fd00::2", "h1:6789").is_ok());
        assert!(join("10.0.0.2", "[fd00::1]:6789").unwrap_err().to_string().contains("use IPv6"));
        assert!(join("fd00::2", "10.0.0.1:6789").unwrap_err().to_string().contains("use IPv4"));
    }

    #[test]
    fn a_mistyped_address_is_not_resolved() {
        for text in ["", "10.0.1", "10.0.0.256", "0x7f000001", "10.0.0.1:6789", "10.0.0.1/24"] {
            assert!(parse_ip(text).unwrap_err().contains("neither"), "{text}");
        }
    }

    #[test]
    fn a_name_must_have_one_address_that_others_can_reach() {
        let chosen = |found: &[&str]| {
            choose("h1", found.iter().map(|ip| ip.parse().unwrap()).collect())
                .map(|ip| ip.to_string())
        };
        assert_eq!(chosen(&["127.0.1.1", "fd00::1", "10.0.0.1", "10.0.0.1"]).unwrap(), "10.0.0.1");
        assert_eq!(chosen(&["127.0.1.1", "fd00::1"]).unwrap(), "fd00::1");
        assert!(chosen(&["127.0.1.1"]).unwrap_err().contains("loopback"));
        assert!(chosen(&["10.0.0.2", "10.0.0.1"]).unwrap_err().contains("several"));
    }
}
