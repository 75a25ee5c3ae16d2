//! The file of CAs and revocation lists that admit NBD clients.
//!
//! No part of it may be skipped, because that could be a revocation.

use anyhow::{Context as _, Result, bail, ensure};
use nacre_http_client::crypto_provider;
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use std::cmp::Reverse;
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// All CAs of a cluster have its fsid here.
fn organization(der: &[u8]) -> Option<String> {
    let certificate = parse_x509_certificate(der).ok()?.1;
    Some(certificate.subject().iter_organization().next()?.as_str().ok()?.into())
}

pub fn verifier(file: &[u8], cluster_ca: &[u8]) -> Result<Arc<dyn ClientCertVerifier>> {
    let text = str::from_utf8(file).ok().context("it has binary data: convert that to PEM")?;
    let is_whole = |all: &Vec<_>| {
        ["-BEGIN", "-END"].iter().all(|mark| text.matches(mark).count() == all.len())
    };
    let blocks = pem::parse_many(text)
        .ok()
        .filter(is_whole)
        .context("it is truncated or is not valid PEM")?;
    let (mut cas, mut lists) = (Vec::new(), Vec::new());
    for (tag, der) in blocks.iter().map(|block| (block.tag(), block.contents())) {
        ensure!(
            organization(der).is_none_or(|name| Some(name) != organization(cluster_ca)),
            "it has the cluster's own CA, so any credential would reach all images of this \
             gateway, even a revoked one: create a CA for the gateway's clients"
        );
        match tag {
            "CERTIFICATE" => cas.push((parse_x509_certificate(der)?.1, der)),
            "X509 CRL" => lists.push((parse_x509_crl(der)?.1, der)),
            _ => bail!("its {tag:?} is no certificate or revocation list: remove it"),
        }
    }
    // The verifier uses only the first list of each CA, and checks none of its own roots.
    lists.sort_by_key(|(list, _)| Reverse((list.last_update(), list.crl_number().cloned())));
    let is_revoked = |ca: &X509Certificate<'_>| {
        let newest = lists.iter().find(|(list, _)| list.issuer() == ca.issuer());
        newest.is_some_and(|(list, _)| {
            list.iter_revoked_certificates().any(|it| *it.serial() == ca.serial)
        })
    };
    let mut revoked = Vec::from_iter(cas.extract_if(.., |(ca, _)| is_revoked(ca)));
    while let Some((parent, _)) = revoked.pop() {
        revoked.extend(cas.extract_if(.., |(ca, _)| ca.issuer() == parent.subject()));
    }
    ensure!(!cas.is_empty(), "it contains no certificate in PEM form that is not revoked");
    let mut roots = RootCertStore::empty();
    cas.into_iter().try_for_each(|(_, der)| roots.add(der.into()))?;
    WebPkiClientVerifier::builder_with_provider(roots.into(), crypto_provider().into())
        .with_crls(lists.iter().map(|(_, der)| der.to_vec().into()))
        .allow_unknown_revocation_status()
        // Without hints a client shows even a wrong certificate, so the log can say what is wrong.
        .clear_root_hint_subjects()
        .build()
        .context("a revocation list must be of version 2, which openssl writes with `crlnumber`")
}
