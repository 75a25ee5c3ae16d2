//! Keys and capabilities in Ceph's forms.
//!
//! The monitors store no keys. Each request issues a new one, and all stay valid until the entity
//! is removed.

use super::{Arguments, Reply, take};
use crate::config::{key_of, keyring_of};
use crate::{Error, Result};
use nacre_admin::auth::{Get, GetOrCreate};
use nacre_client::{Cluster, ErrorCode};
use nacre_net::tls::{Credentials, Identity, MonAddress};
use nacre_types::EntityName;
use serde_json::json;
use std::collections::BTreeMap;

/// Runs `auth get`, `auth get-or-create`, or their forms that end in `-key`.
pub async fn issue(cluster: &Cluster, command: &str, mut arguments: Arguments) -> Result<Reply> {
    let entity = take(&mut arguments, "entity").unwrap_or_default().parse::<EntityName>();
    let entity = entity.map_err(|error| Error::invalid(error.to_string()))?;
    if !command.contains("create") {
        cluster.ask(&Get { entity: entity.clone().into() }).await?;
    }
    let failed = |error| Error::new(libc::EIO, format!("cannot generate a key: {error}"));
    let identity = Identity::generate().map_err(failed)?;
    let csr = Some(identity.signing_request(&entity).map_err(failed)?);
    let request = GetOrCreate { entity: entity.clone().into(), caps: caps(&mut arguments)?, csr };
    let issued = cluster.ask(&request).await.map_err(|error| match error.code {
        ErrorCode::AlreadyExists => Error::invalid(error.message),
        _ => error.into(),
    })?;
    let monitors =
        issued.mons.into_iter().map(|it| MonAddress { name: it.name, address: it.address });
    let credentials = Credentials {
        fsid: issued.fsid,
        entity,
        monitors: monitors.collect(),
        ca_pem: issued.ca,
        cert_pem: issued
            .cert
            .ok_or_else(|| Error::new(libc::EIO, "the reply has no certificate"))?,
        key_pem: identity.key_pem(),
    };
    let (key, caps) = (key_of(&credentials), issued.entity.caps);
    let json = match command.ends_with("-key") {
        true => json!({"key": key}),
        false => json!([{"entity": credentials.entity.to_string(), "key": key, "caps": caps}]),
    };
    let text = match command {
        "auth get-key" => key,
        "auth get-or-create-key" => key + "\n",
        "auth get" => caps.iter().fold(keyring_of(&credentials), |text, (service, cap)| {
            format!("{text}\tcaps {service} = \"{cap}\"\n")
        }),
        _ => keyring_of(&credentials),
    };
    Ok(Reply { json, text, ..Reply::default() })
}

/// Nacre's form of caps that are written in Ceph's syntax.
pub fn translate_caps(given: BTreeMap<String, String>) -> Result<BTreeMap<String, String>> {
    let words = given.into_iter().flat_map(<[String; 2]>::from).collect();
    Ok(caps(&mut [("caps".into(), words)].into_iter().collect())?.unwrap_or_default())
}

/// Takes the list `SERVICE CAP ...` out of the arguments, and translates it.
pub fn caps(arguments: &mut Arguments) -> Result<Option<BTreeMap<String, String>>> {
    let malformed = || Error::invalid("give caps in pairs, such as: mon 'profile rbd'");
    let words = serde_json::from_value::<Option<Vec<String>>>(arguments.remove("caps").into());
    let (words, mut caps) = (words.map_err(|_| malformed())?.unwrap_or_default(), BTreeMap::new());
    for pair in words.chunks(2) {
        let [service, cap] = pair else { return Err(malformed()) };
        // Nacre has no manager, so such a cap has nothing to grant.
        if service != "mgr" {
            let mut quoted = cap.split(['"', '\'']).skip(1).step_by(2);
            let has_both_quotes = cap.contains('"') && cap.contains('\'');
            if has_both_quotes
                || quoted.any(|name| name.contains(|c: char| c.is_whitespace() || ",;".contains(c)))
            {
                return Err(Error::invalid(
                    "a name in a cap cannot contain quotes, spaces, ',' or ';'",
                ));
            }
            let grants: Result<Vec<_>> =
                cap.split([',', ';']).map(|it| grant(service, it)).collect();
            caps.insert(service.clone(), grants?.join(", "));
        }
    }
    Ok((!words.is_empty()).then_some(caps))
}

/// The monitors refuse whatever else Nacre's syntax lacks.
fn grant(service: &str, text: &str) -> Result<String> {
    let text = text.replace(['"', '\''], "");
    let words: Vec<_> = text.split_whitespace().collect();
    if words.iter().any(|word| word.starts_with("namespace=") && word.ends_with('*')) {
        return Err(Error::unsupported("a cap cannot match namespaces by prefix: name each one"));
    }
    let (["profile", profile, scope @ ..] | ["allow", "profile", profile, scope @ ..]) = &words[..]
    else {
        return Ok(text);
    };
    let access = match (service, *profile) {
        ("mon", "rbd") => "r",
        ("osd", "rbd") => "rwx",
        ("osd", "rbd-read-only") => "rx",
        _ => {
            let text = format!(
                "the {service} profile '{profile}' is not supported: use 'allow' with r, w and x"
            );
            return Err(Error::unsupported(text));
        }
    };
    Ok(format!("allow {access} {}", scope.join(" ")))
}
