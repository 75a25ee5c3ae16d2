//! What a request is about: its bucket, key and query, from the host name and the URI.

use http::request::Parts;
use s3s::{S3Result, s3_error};

/// A request's URI, decoded once. Keys are not normalized.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// Empty for the service itself.
    pub bucket: String,
    /// Empty for the bucket itself.
    pub key: String,
    /// The bucket is named by the `Host` header.
    pub is_virtual_hosted: bool,
    /// The whole path.
    pub path: String,
    pub query: Vec<(String, String)>,
}

/// A host name without its port and its final dot, in lower case.
fn host_name(host: &str) -> String {
    let name =
        host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    name.map_or(host, |(name, _)| name).trim_end_matches('.').to_ascii_lowercase()
}

/// The bucket in `BUCKET.DOMAIN`. The longest domain decides. Any other host means path style.
fn bucket_in_host(host: &str, domains: &[String]) -> Option<String> {
    let host = host_name(host);
    let rest = |domain: &String| {
        let rest = host.strip_suffix(&host_name(domain))?;
        if rest.is_empty() { Some(rest) } else { rest.strip_suffix('.') }
    };
    let shortest = domains.iter().filter_map(rest).min_by_key(|rest| rest.len())?;
    (!shortest.is_empty()).then(|| shortest.into())
}

fn host(parts: &Parts) -> &str {
    parts.headers.get(http::header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
}

/// The bucket whose website a request is for. On an address for websites, any host names one.
pub fn website(parts: &Parts, domains: &[String], is_only_use: bool) -> Option<String> {
    let named = domains.first().and_then(|_| bucket_in_host(host(parts), domains));
    named.or_else(|| is_only_use.then(|| host_name(host(parts))))
}

impl Target {
    pub fn parse(parts: &Parts, domains: &[String]) -> S3Result<Target> {
        Target::in_bucket(parts, bucket_in_host(host(parts), domains), false)
    }

    pub fn in_bucket(parts: &Parts, of_host: Option<String>, is_site: bool) -> S3Result<Target> {
        let path = percent_encoding::percent_decode_str(parts.uri.path()).decode_utf8();
        let path = path.map_err(|_| s3_error!(InvalidURI, "the path is not valid UTF-8"))?;
        let rest = path
            .strip_prefix('/')
            .ok_or_else(|| s3_error!(InvalidURI, "the path must begin with /"))?;
        let (bucket, key) = match &of_host {
            Some(bucket) => (bucket.as_str(), rest),
            None => rest.split_once('/').unwrap_or((rest, "")),
        };
        let query = parts.uri.query().unwrap_or_default();
        // Links to pages and objects can carry tracking parameters in any encoding.
        let is_link = is_site || !key.is_empty() && parts.method.is_safe();
        let mut pairs = query.split('&').filter(|pair| !is_link || pair.starts_with("response-"));
        if pairs.any(|pair| percent_encoding::percent_decode_str(pair).decode_utf8().is_err()) {
            return Err(s3_error!(InvalidURI, "the query is not valid UTF-8"));
        }
        Ok(Target {
            bucket: bucket.into(),
            key: key.into(),
            is_virtual_hosted: of_host.is_some(),
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            path: path.to_string(),
        })
    }

    /// Refuses a bucket name or a key that S3 does not allow.
    pub fn check(&self) -> S3Result<()> {
        let is_service = self.bucket.is_empty() && self.key.is_empty();
        if !is_service && !s3s::path::check_bucket_name(&self.bucket) {
            return Err(s3_error!(
                InvalidBucketName,
                "a bucket name has 3 to 63 lower-case letters, digits, dots or hyphens, begins and ends \
                 with a letter or digit, and is not an IP address"
            ));
        }
        if self.key.is_empty() { Ok(()) } else { crate::describe::key(&self.key).map(drop) }
    }

    /// The first value of a query parameter.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_under_a_domain_are_buckets() {
        let domains = ["example.test".into(), "s3.example.test:7481".into()];
        for (host, path, bucket, key) in [
            ("b.s3.example.test:80", "/k/l", "b", "k/l"),
            ("a.b.S3.example.test.", "/", "a.b", ""),
            ("s3.example.test:7481", "/b/a%2Fb+", "b", "a/b+"),
            ("b.example.test", "//k", "b", "/k"),
            ("notexample.test", "/b/", "b", ""),
            ("storage", "/b/k", "b", "k"),
            ("[::1]:80", "/b", "b", ""),
        ] {
            let request = http::Request::get(path).header("host", host).body(()).unwrap();
            let target = Target::parse(&request.into_parts().0, &domains).unwrap();
            assert_eq!((&*target.bucket, &*target.key), (bucket, key), "{host}");
        }
    }
}
