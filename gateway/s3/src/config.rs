//! Bounds of a server.

use std::time::Duration;

/// What an S3 server accepts, and how much memory and time it gives to clients.
#[derive(Clone, Debug)]
pub struct Config {
    /// Buckets are also found as `BUCKET.DOMAIN`, for each of these.
    pub domains: Vec<String>,
    /// Accepts Signature Version 2 in the `Authorization` header too, not only in links and forms.
    pub old_signatures: bool,
    /// Connections at once; more wait to be accepted.
    pub connections_max: usize,
    /// MiB of bodies in memory at once, for all workers that share a state. One account gets half.
    pub bodies_mib_max: usize,
    /// How long an XML body may wait for memory. Object content never waits.
    pub patience: Duration,
    /// From a connection's first byte of a request to the end of its headers.
    pub headers_timeout: Duration,
    /// A body that stands still for so long is given up.
    pub body_timeout: Duration,
    /// MiB of form fields in memory at once, before their sender is known.
    pub forms_mib_max: usize,
    /// From a form's first byte to the start of its file.
    pub form_timeout: Duration,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            domains: Vec::new(),
            old_signatures: false,
            connections_max: 10_000,
            bodies_mib_max: 256,
            patience: Duration::from_secs(10),
            headers_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(60),
            forms_mib_max: 128,
            form_timeout: Duration::from_secs(120),
        }
    }
}
