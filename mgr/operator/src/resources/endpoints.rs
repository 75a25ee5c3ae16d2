//! The console and the websites of an object store, for which the released `GatewaySpec` has no place.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::Invalid;

/// What the gateways serve beside S3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Endpoints {
    /// Serve the console for S3 users, with the gateways' TLS settings.
    pub console: Option<Console>,
    /// Serve `BUCKET.DOMAIN` as a website on the S3 port, for each of these domains.
    pub website_domains: Vec<String>,
}

/// The console for S3 users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Console {
    /// A second port of the Service.
    pub port: u16,
    /// The URL at which browsers reach the S3 port, for downloads and shared links.
    pub public_url: String,
}

/// Removes these fields from an object store's spec, and returns them.
pub(super) fn take(spec: &mut Value) -> Result<Endpoints, Invalid> {
    let Some(Value::Object(gateway)) = spec.get_mut("gateway") else {
        return Ok(Endpoints::default());
    };
    let own = ["console", "websiteDomains"].map(|name| gateway.remove_entry(name));
    let own = Map::from_iter(own.into_iter().flatten());
    let all: Endpoints = super::parse::deserialize("spec.gateway", own.into())?;
    let is_host = |text: &str, more: &str| {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c) || more.contains(c);
        !text.is_empty() && text.chars().all(is_legal)
    };
    if let Some(Console { port, public_url }) = &all.console {
        let is_taken = |name: &&str| gateway.get(*name).is_some_and(|other| other == port);
        if *port == 0 || ["port", "securePort"].iter().any(is_taken) {
            return Err(Invalid::at("spec.gateway.console.port", "give the console its own port"));
        }
        let host = ["https://", "http://"].iter().find_map(|it| public_url.strip_prefix(it));
        if !host.is_some_and(|host| is_host(host.trim_end_matches('/'), ":[]")) {
            let reason = "write the S3 endpoint as https://HOST[:PORT] or http://HOST[:PORT]";
            return Err(Invalid::at("spec.gateway.console.publicUrl", reason));
        }
    }
    match all.website_domains.iter().flat_map(|it| it.split('.')).all(|label| is_host(label, "")) {
        true => Ok(all),
        false => Err(Invalid::at("spec.gateway.websiteDomains", "write each as web.example.com")),
    }
}
