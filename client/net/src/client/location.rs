//! Where a client is in the CRUSH hierarchy, which decides the replica that it reads from.

use crate::host::host_name;
use nacre_client::Cluster;
use std::io;
use std::time::Duration;

const VARIABLE: &str = "NACRE_CRUSH_LOCATION";
/// The check of a location ends after this, because a client that was dropped gets no map.
const MAP_WAIT: Duration = Duration::from_secs(60);

/// Pairs of a bucket's type and name.
type Location = Vec<(String, String)>;

/// Gives a client its location. By default, that is the host which has this machine's name, or in
/// a pod that of its node.
pub(super) fn apply(cluster: &Cluster, given: Option<Location>) {
    let Some(location) = given else {
        // Hosts are named without their domain, unless an operator has named them after its nodes.
        let node: Option<String> = std::env::var("NODE_NAME").ok();
        let short = node.as_deref().and_then(|name| Some(name.split_once('.')?.0.to_owned()));
        let names = node.into_iter().chain(short).chain([host_name()]);
        return cluster.set_location(names.map(|name| ("host".into(), name)).collect());
    };
    cluster.set_location(location.clone());
    let cluster: Cluster = cluster.clone();
    tokio::task::spawn_local(async move {
        if let Ok(Ok(_)) = tokio::time::timeout(MAP_WAIT, cluster.osdmap()).await {
            warnings(&cluster, &location).iter().for_each(|text| tracing::warn!("{text}"));
        }
    });
}

/// One for each bucket of `location` that the client's map lacks.
pub(super) fn warnings(cluster: &Cluster, location: &Location) -> Vec<String> {
    let Some(map) = cluster.current_osdmap() else { return Vec::new() };
    let is_unknown = |(kind, name): &&(String, String)| {
        let bucket = map.crush().bucket_by_name(name);
        bucket.is_none_or(|it| map.crush().type_name(it.type_id) != Some(kind))
    };
    let text = |(kind, name): &(String, String)| {
        format!(
            "the CRUSH location names {kind}={name}, which is near to no OSD: `nacre osd tree` shows \
             the buckets"
        )
    };
    location.iter().filter(is_unknown).map(text).collect()
}

pub(super) fn from_env() -> io::Result<Option<Location>> {
    let value = std::env::var_os(VARIABLE).filter(|value| !value.is_empty());
    value.map(|value| checked(VARIABLE, &value.to_string_lossy())).transpose()
}

/// Parses the value of the setting `name`.
pub(super) fn checked(name: &str, value: &str) -> io::Result<Location> {
    parse(value).ok_or_else(|| {
        let text = format!(
            "{name} is {value:?}: set it to CRUSH buckets such as \"host=a zone=east\", or to none"
        );
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })
}

fn parse(text: &str) -> Option<Location> {
    if text.trim() == "none" {
        return Some(Vec::new());
    }
    let pair = |word: &str| {
        let (kind, name) = word.split_once('=')?;
        (!kind.is_empty() && !name.is_empty() && !name.contains('='))
            .then(|| (kind.to_owned(), name.to_owned()))
    };
    let words = text.split(|c: char| c.is_whitespace() || c == ',' || c == ';');
    let pairs: Option<Vec<_>> = words.filter(|word| !word.is_empty()).map(pair).collect();
    pairs.filter(|pairs| !pairs.is_empty())
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_location_is_pairs_or_none() {
        let pairs = vec![("host".into(), "a".into()), ("zone".into(), "e-1".into())];
        for text in ["host=a zone=e-1", " host=a, zone=e-1\r\n", "host=a;zone=e-1"] {
            assert_eq!(parse(text), Some(pairs.clone()));
        }
        assert_eq!(parse("none"), Some(vec![]));
        for text in ["a", "host=", "=a", "host=a=b", " ", "host=a none"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
