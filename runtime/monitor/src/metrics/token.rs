//! Scrape tokens, `ENTITY.SIGNATURE`. They open `/metrics` and `/sd`, and nothing else.
//!
//! The signature is an HMAC of the entity's name and creation, keyed with the CA's key. So every
//! monitor can check it without a quorum, nothing is stored, and removing the entity revokes it.
//! While the CA is being replaced, the tokens of both keys are valid.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use nacre_mon::Mon;
use nacre_types::EntityName;
use ring::hmac;

/// `None` if the monitor does not know the entity.
fn keys_and_message(mon: &Mon, entity: &EntityName) -> Option<(Vec<hmac::Key>, String)> {
    let all = mon.authority()?.1.split_inclusive("-----END PRIVATE KEY-----\n");
    let keys = all.map(|pem| hmac::Key::new(hmac::HMAC_SHA256, pem.as_bytes())).collect();
    let created_ms = mon.authmap().entities.get(entity)?.created_ms;
    let first_issue = mon.authmap().first_issues.get(entity).unwrap_or(&0);
    Some((keys, format!("nacre scrape token {entity} {created_ms} {first_issue}")))
}

pub fn issue(mon: &Mon, entity: &EntityName) -> Option<String> {
    let (keys, message) = keys_and_message(mon, entity)?;
    let signature = hmac::sign(keys.first()?, message.as_bytes());
    Some(format!("{entity}.{}", HEXLOWER.encode(signature.as_ref())))
}

/// A well-formed token, which may not be valid.
pub struct Token {
    entity: EntityName,
    signature: Vec<u8>,
}

impl Token {
    /// Parses the value of an `Authorization` header.
    pub fn parse(header: &str) -> Option<Token> {
        let (entity, hex) = header.strip_prefix("Bearer ")?.rsplit_once('.')?;
        let signature = HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok()?;
        Some(Token { entity: entity.parse().ok()?, signature })
    }

    pub fn is_valid(&self, mon: &Mon) -> bool {
        keys_and_message(mon, &self.entity).is_some_and(|(keys, message)| {
            keys.iter().any(|key| hmac::verify(key, message.as_bytes(), &self.signature).is_ok())
        })
    }
}
