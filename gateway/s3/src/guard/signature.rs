//! What a request's signature covers. s3s checks that it is right; here is checked that it says
//! everything: else whoever gets hold of a presigned link adds headers of his own.

use http::request::Parts;
use s3s::{S3Error, S3Result, s3_error};
use time::format_description::well_known::Rfc2822;
use time::{Duration, OffsetDateTime};

/// Longest life of a presigned link: a week.
const EXPIRES_S_MAX: u64 = 7 * 24 * 3600;
/// Headers that describe the transport of a body, and are checked against it.
const EXEMPT: [&str; 3] = ["x-amz-content-sha256", "x-amz-decoded-content-length", "x-amz-trailer"];
/// Between a request's date and now.
const SKEW_MAX: Duration = Duration::minutes(15);
/// Names in a query that say what a request is about, and that version 2 does not sign.
const NOT_IN_OLD: [&str; 11] = [
    "attributes",
    "encryption",
    "intelligent-tiering",
    "legal-hold",
    "metadataTable",
    "ownershipControls",
    "policyStatus",
    "publicAccessBlock",
    "renameObject",
    "retention",
    "session",
];

/// The error for a signature of version 2, where `Config::old_signatures` is off.
pub fn too_old() -> S3Error {
    s3_error!(AccessDenied, "Signature Version 2 is disabled on this gateway: use version 4")
}

/// The pairs of a query, read as s3s reads them.
fn pairs(query: &str) -> Vec<(String, String)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (unescape(name), unescape(value))).collect()
}

/// Keeps what is no escape as it is, as s3s does.
fn unescape(text: &str) -> String {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (mut rest, mut out) = (text.as_bytes(), Vec::new());
    while let [byte, after @ ..] = rest {
        let escaped = match rest {
            [b'%', high, low, ..] => digit(*high).zip(digit(*low)),
            _ => None,
        };
        if let Some((high, low)) = escaped {
            out.push((high << 4 | low) as u8);
            rest = &rest[3..];
        } else {
            out.push(if *byte == b'+' { b' ' } else { *byte });
            rest = after;
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// `old`: whether signatures of version 2 are taken.
pub fn check(parts: &Parts, old: bool) -> S3Result<()> {
    let query = pairs(parts.uri.query().unwrap_or_default());
    let value =
        |wanted: &str| query.iter().find(|(name, _)| name == wanted).map(|(_, value)| &**value);
    let mut headers = parts.headers.get_all("authorization").iter();
    let header = headers.next().map(|value| value.to_str().unwrap_or_default());
    let (presigned, presigned_old) =
        (value("X-Amz-Signature").is_some(), value("Signature").is_some());
    let ways = [header.is_some(), presigned, presigned_old, headers.next().is_some()];
    if ways.into_iter().filter(|is_used| *is_used).count() > 1 {
        return Err(s3_error!(InvalidArgument, "Only one auth mechanism allowed"));
    }
    if presigned_old || header.is_some_and(|value| value.starts_with("AWS ")) {
        return if old { check_old(parts, &query, presigned_old) } else { Err(too_old()) };
    }
    let signed = match header {
        Some(value) => {
            // s3s takes any word for the algorithm: even one that looks like a list of headers.
            let value = value.strip_prefix("AWS4-HMAC-SHA256").unwrap_or_default();
            let mut fields = value.split([',', ' ', '\t']);
            fields.find_map(|part| part.strip_prefix("SignedHeaders=")).unwrap_or_default()
        }
        None if presigned => {
            if let Some(name) = twice(&query, |name| name.starts_with("X-Amz-")) {
                return Err(s3_error!(InvalidArgument, "duplicate query parameter {name}"));
            }
            let expires = value("X-Amz-Expires").and_then(|text| text.parse::<u64>().ok());
            if !expires.is_some_and(|seconds| (1..=EXPIRES_S_MAX).contains(&seconds)) {
                let text = "X-Amz-Expires must be from 1 to 604800 seconds (one week)";
                return Err(s3_error!(AccessDenied, "{text}"));
            }
            value("X-Amz-SignedHeaders").unwrap_or_default()
        }
        None => return Ok(()),
    };
    covers(parts, &signed.split(';').collect::<Vec<_>>())
}

/// A name that a query has more than once.
fn twice(query: &[(String, String)], counts: impl Fn(&str) -> bool) -> Option<&str> {
    let mut names: Vec<&str> = query.iter().map(|(name, _)| &**name).collect();
    names.retain(|name| counts(name));
    names.sort_unstable();
    names.windows(2).find(|two| two[0] == two[1]).map(|two| two[0])
}

/// Version 2 covers all headers that steer, but not all of the query, and s3s does not look at how
/// old a request is.
fn check_old(parts: &Parts, query: &[(String, String)], presigned: bool) -> S3Result<()> {
    if let Some(name) = twice(query, |_| true) {
        return Err(s3_error!(InvalidArgument, "duplicate query parameter {name}"));
    }
    if let Some((name, _)) = query.iter().find(|(name, _)| NOT_IN_OLD.contains(&&**name)) {
        let text = format!("Signature Version 2 does not cover {name}: use version 4");
        return Err(s3_error!(AccessDenied, "{text}"));
    }
    if presigned {
        return Ok(());
    }
    let name = if parts.headers.contains_key("x-amz-date") { "x-amz-date" } else { "date" };
    let dates: Vec<_> = parts.headers.get_all(name).iter().collect();
    let date = match dates[..] {
        [date] => date.to_str().ok().and_then(|text| OffsetDateTime::parse(text, &Rfc2822).ok()),
        _ => None,
    };
    let date = date.ok_or_else(|| {
        s3_error!(
            AccessDenied,
            "a signed request requires exactly one valid Date or x-amz-date header"
        )
    })?;
    if (OffsetDateTime::now_utc() - date).abs() > SKEW_MAX {
        return Err(s3_error!(
            RequestTimeTooSkewed,
            "the request time differs from the gateway's by more than 15 minutes"
        ));
    }
    Ok(())
}

fn covers(parts: &Parts, signed: &[&str]) -> S3Result<()> {
    for name in parts.headers.keys().map(http::HeaderName::as_str) {
        let steers = name.starts_with("x-amz-") && !EXEMPT.contains(&name);
        if steers && !signed.contains(&name) {
            let text =
                format!("There were headers present in the request which were not signed: {name}");
            return Err(s3_error!(AccessDenied, "{text}"));
        }
    }
    for name in signed {
        match parts.headers.get_all(*name).iter().count() {
            1 => {}
            0 => return Err(s3_error!(InvalidRequest, "signed header '{name}' is missing")),
            _ => {
                return Err(s3_error!(
                    InvalidRequest,
                    "signed header '{name}' occurs more than once"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(uri: &str, headers: &[(&str, &str)]) -> Result<(), String> {
        judged(uri, headers, false)
    }

    fn judged(uri: &str, headers: &[(&str, &str)], old: bool) -> Result<(), String> {
        let mut request = http::Request::get(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        check(&parts, old).map_err(|error| error.code().as_str().to_string())
    }

    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=K/20260101/r/s3/aws4_request, \
                          SignedHeaders=host;x-amz-date, Signature=00";

    #[test]
    fn only_what_is_signed_steers() {
        let good = [("host", "h"), ("x-amz-date", "d"), ("authorization", SIGNED)];
        let with = |name: &'static str| [&good[..], &[(name, "x")]].concat();
        assert_eq!(verdict("/b/k", &good), Ok(()));
        assert_eq!(verdict("/b/k", &with("x-amz-content-sha256")), Ok(()));
        assert_eq!(verdict("/b/k", &with("user-agent")), Ok(()));
        assert_eq!(verdict("/b/k", &with("x-amz-copy-source")), Err("AccessDenied".into()));
        assert_eq!(verdict("/b/k", &with("x-amz-date")), Err("InvalidRequest".into()));
        assert_eq!(verdict("/b/k", &good[1..]), Err("InvalidRequest".into()));
        assert_eq!(verdict("/b/k", &[]), Ok(()));
    }

    #[test]
    fn links_live_for_a_week_at_most_and_take_no_headers() {
        let link = |seconds: &str| {
            format!("/b/k?X-Amz-Expires={seconds}&X-Amz-SignedHeaders=host&X-Amz-Signature=00")
        };
        let host = ("host", "h");
        assert_eq!(verdict(&link("604800"), &[host]), Ok(()));
        for bad in ["604801", "0", "-1", "", "x"] {
            assert_eq!(verdict(&link(bad), &[host]), Err("AccessDenied".into()), "{bad}");
        }
        let steered = [host, ("x-amz-copy-source", "/other/secret")];
        assert_eq!(verdict(&link("60"), &steered), Err("AccessDenied".into()));
        let twice = [host, ("x-amz-date", "d"), ("authorization", SIGNED)];
        assert_eq!(verdict(&link("60"), &twice), Err("InvalidArgument".into()));
    }

    #[test]
    fn old_signatures_are_refused() {
        let old = ("authorization", "AWS K:sig");
        assert_eq!(verdict("/b/k", &[old]), Err("AccessDenied".into()));
        assert_eq!(verdict("/b/k?AWSAccessKeyId=K&Signature=s", &[]), Err("AccessDenied".into()));
    }

    #[test]
    fn names_count_as_s3s_reads_them() {
        let link = "/b/k?X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signatur%65=00";
        let host = ("host", "h");
        assert_eq!(verdict(link, &[host]), Ok(()));
        let steered = [host, ("x-amz-copy-source", "/other/secret")];
        assert_eq!(verdict(link, &steered), Err("AccessDenied".into()));
        let again = format!("{link}&X-Amz-SignedHeader%73=host%3Bx-amz-copy-source");
        assert_eq!(verdict(&again, &steered), Err("InvalidArgument".into()));
        assert_eq!(verdict("/b/k?%53ignature=s", &[host]), Err("AccessDenied".into()));
        assert_eq!(unescape("a+%2B%zz%+5%4"), "a +%zz% 5%4");
    }

    #[test]
    fn an_algorithm_is_no_list_of_headers() {
        let faked = SIGNED.replace("AWS4-HMAC-SHA256", "SignedHeaders=host;x-amz-acl");
        let headers = [("host", "h"), ("x-amz-acl", "private"), ("authorization", &*faked)];
        assert!(verdict("/b/k", &headers).is_err());
    }

    #[test]
    fn old_signatures_are_for_what_they_cover() {
        let at = |minutes| {
            let time = OffsetDateTime::now_utc() + Duration::minutes(minutes);
            time.format(&Rfc2822).unwrap()
        };
        let (now, early, late) = (at(0), at(-16), at(16));
        let judged = |uri: &str, dates: &[(&str, &str)]| {
            judged(uri, &[&[("authorization", "AWS K:s")], dates].concat(), true)
        };
        let fresh = [("date", &*now)];
        assert_eq!(judged("/b/k?acl&prefix=a", &fresh), Ok(()));
        assert_eq!(judged("/b/k", &[("date", &early), ("x-amz-date", &now)]), Ok(()));
        for uri in ["/b/k?retention", "/b/k?legal%2Dhold", "/b?publicAccessBlock"] {
            assert_eq!(judged(uri, &fresh), Err("AccessDenied".into()), "{uri}");
        }
        assert_eq!(judged("/b/k?acl&%61cl", &fresh), Err("InvalidArgument".into()));
        for old in [&early, &late] {
            assert_eq!(judged("/b/k", &[("date", old)]), Err("RequestTimeTooSkewed".into()));
        }
        assert_eq!(judged("/b/k", &[]), Err("AccessDenied".into()));
        assert_eq!(judged("/b/k", &[fresh[0], fresh[0]]), Err("AccessDenied".into()));
        let link = "/b/k?AWSAccessKeyId=K&Expires=1&Signature=s";
        assert_eq!(super::tests::judged(link, &[], true), Ok(()));
    }
}
