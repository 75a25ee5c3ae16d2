//! Where a credential stands in the replacement of its cluster's CA.
//!
//! A credential trusts a list of CAs, newest first. It goes from `[old]` over `[new, old]` to
//! `[new]`, and never back, whichever monitor or file offers an earlier list.

use super::Credentials;
use super::ca::generation;
use super::certificate::{all_from_pem, der_from_pem, issue_number, issuer_generation};

/// Orders the lists of CAs.
fn position(ca_pem: &str) -> [Option<u64>; 2] {
    let all = all_from_pem(ca_pem);
    [all.first(), all.last()].map(|ca| ca.map(|ca| issuer_generation(ca)))
}

impl Credentials {
    /// Takes over a list of CAs if it is a later one than its own, and returns whether it was.
    pub fn trust(&mut self, ca_pem: &str) -> bool {
        let is_later = ca_pem != self.ca_pem && position(ca_pem) > position(&self.ca_pem);
        if is_later {
            self.ca_pem = ca_pem.into();
        }
        is_later
    }

    /// The generation of the newest CA that it trusts: 0 for a cluster's first, else Unix seconds.
    pub fn newest_ca(&self) -> u64 {
        generation(&self.ca_pem)
    }

    /// The generation of the CA that has signed its certificate.
    pub fn issuing_ca(&self) -> u64 {
        generation(&self.cert_pem)
    }

    /// The issue number of its certificate, or 0 if that has none.
    pub fn issue_number(&self) -> u64 {
        der_from_pem(&self.cert_pem).map_or(0, |der| issue_number(&der))
    }

    /// Whether the two trust the same CA, or `self` a later one of the same cluster.
    pub(super) fn continues(&self, earlier: &Credentials) -> bool {
        self.fsid == earlier.fsid && (self.ca_pem == earlier.ca_pem || self.newest_ca() > 0)
    }
}
