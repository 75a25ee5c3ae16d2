//! Login codes and sessions. They exist only in this process's memory, so they need no quorum.

use crate::runner::Run;
use nacre_net::tls::Credentials;
use nacre_types::EntityName;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Of codes, and of sessions. Beyond it, the entity that has the most loses its oldest.
const ENTRIES_MAX: usize = 256;

/// The entity that a session acts as.
pub struct Principal {
    pub(crate) credentials: Credentials,
    pub(crate) is_allowed: Box<dyn Fn() -> bool>,
}

impl Principal {
    /// `is_allowed` runs before each request. It must be false once the credential is revoked or
    /// may not read from the monitors, because principals share the monitors' replies.
    pub fn new(credentials: Credentials, is_allowed: impl Fn() -> bool + 'static) -> Principal {
        Principal { credentials, is_allowed: Box::new(is_allowed) }
    }
}

pub struct Session {
    pub principal: Rc<Principal>,
    /// Every form carries it, which a page of another origin cannot read.
    pub form_token: String,
    /// The latest actions, newest first.
    pub runs: RefCell<VecDeque<Rc<Run>>>,
}

/// 122 random bits from the operating system.
pub fn secret() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// Secrets are compared by their hashes, so that timing reveals nothing about them.
pub fn digest(secret: &str) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, secret.as_bytes()).as_ref().to_vec()
}

struct Entry<T> {
    digest: Vec<u8>,
    owner: EntityName,
    created: Instant,
    value: Rc<T>,
}

/// Values that are found by a secret, and expire.
pub struct SecretTable<T> {
    lifetime: Duration,
    entries: RefCell<Vec<Entry<T>>>,
}

impl<T> SecretTable<T> {
    pub fn new(lifetime: Duration) -> SecretTable<T> {
        SecretTable { lifetime, entries: RefCell::default() }
    }

    /// Returns the new secret.
    pub fn insert(&self, now: Instant, owner: EntityName, value: T) -> String {
        let (secret, mut entries) = (secret(), self.entries.borrow_mut());
        entries.retain(|entry| now - entry.created < self.lifetime);
        if entries.len() >= ENTRIES_MAX {
            // The count and the oldest entry of each owner.
            let mut owners = BTreeMap::new();
            for (index, entry) in entries.iter().enumerate() {
                owners.entry(&entry.owner).or_insert((0, index)).0 += 1;
            }
            let (_, oldest) = owners.into_values().max().unwrap_or_default();
            entries.remove(oldest);
        }
        entries.push(Entry { digest: digest(&secret), owner, created: now, value: Rc::new(value) });
        secret
    }

    pub fn get(&self, now: Instant, secret: &str) -> Option<Rc<T>> {
        let (digest, entries) = (digest(secret), self.entries.borrow());
        let entry = entries.iter().find(|entry| entry.digest == digest)?;
        (now - entry.created < self.lifetime).then(|| entry.value.clone())
    }

    pub fn remove(&self, secret: &str) {
        let digest = digest(secret);
        self.entries.borrow_mut().retain(|entry| entry.digest != digest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_secs(300);

    #[test]
    fn a_secret_expires() {
        let (table, now) = (SecretTable::new(LIFETIME), Instant::now());
        let secret = table.insert(now, "client.a".parse().unwrap(), 7);
        assert_eq!(table.get(now + LIFETIME / 2, &secret).as_deref(), Some(&7));
        assert_eq!(table.get(now + LIFETIME, &secret), None);
        assert_eq!(table.get(now, ""), None);
    }

    #[test]
    fn one_entity_cannot_log_out_another() {
        let (table, now) = (SecretTable::new(LIFETIME), Instant::now());
        let admin = table.insert(now, "client.admin".parse().unwrap(), 0);
        for number in 0..2 * ENTRIES_MAX {
            table.insert(now, "client.greedy".parse().unwrap(), number);
        }
        assert!(table.get(now, &admin).is_some());
        assert_eq!(table.entries.borrow().len(), ENTRIES_MAX);
    }
}
