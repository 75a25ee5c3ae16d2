//! Each worker's cache of the accounts' directories.
//!
//! **Invariant (s3 B9):** an entry is used for [`CACHED_FOR`] after its read began, and a change is
//! acknowledged only after that time.

use super::RoleSession;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::policy::{Kind, Policy};
use crate::teams::{CACHED_FOR, Stored};
use nacre_bucket::Store;
use nacre_client::{ObjectRequest, if_found};
use nacre_iam::Directory;
use nacre_types::EVersion;
use s3s::S3Result;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The claims of a token that its session keeps for policies.
pub const CLAIMS: [&str; 3] = ["jwt:sub", "jwt:email", "jwt:preferred_username"];
/// A session keeps an unverified address under this name, which no condition can have.
pub const UNVERIFIED_EMAIL: &str = "jwt:email?";
/// The cache is emptied when its documents exceed this.
const CACHED_BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES: usize = 512;
/// A worker stores the use of a key at most this often.
const USE_PERIOD: Duration = Duration::from_secs(300);
const USES_MAX: usize = 100_000;

/// The policies of one holder, each with its name for messages.
type Policies = Rc<[(String, Option<Rc<Policy>>)]>;

/// A user, or a role in one session.
#[derive(Clone)]
pub struct Member {
    pub id: String,
    /// Its own ARN, and for a role also the session's.
    pub arns: Vec<String>,
    /// Its own ARN with the account, where that has none. It only takes access away.
    pub long_arn: String,
    /// Its own, and those of each of its groups.
    pub policies: Vec<Policies>,
    /// By their condition keys in lower case.
    pub facts: BTreeMap<String, Vec<String>>,
}

pub struct Loaded {
    pub directory: Directory,
    version: Option<EVersion>,
    bytes: usize,
    read_at: Cell<Instant>,
    is_being_read: Cell<bool>,
    members: RefCell<HashMap<String, Rc<Member>>>,
    of_holders: RefCell<HashMap<String, Policies>>,
    /// Its members share each policy, also if the general cache drops it.
    parsed: RefCell<HashMap<String, Option<Rc<Policy>>>>,
}

impl Loaded {
    fn policies(&self, holder: &nacre_iam::Entity) -> Policies {
        let (mut known, mut parsed) = (self.of_holders.borrow_mut(), self.parsed.borrow_mut());
        let parse = |(name, text): (String, &str)| {
            let read = || Policy::cached(text, Kind::Identity);
            (name, parsed.entry(text.into()).or_insert_with(read).clone())
        };
        let all = || self.directory.policies(holder).into_iter().map(parse).collect();
        known.entry(holder.id.clone()).or_insert_with(all).clone()
    }

    pub fn member(&self, account: &str, id: &str) -> Option<Rc<Member>> {
        if let Some(known) = self.members.borrow().get(id) {
            return Some(known.clone());
        }
        let entity = self.directory.entities.get(id)?;
        let holders =
            [entity].into_iter().chain(self.directory.linked(entity, nacre_iam::Kind::Group));
        let tag = |(key, value): (&String, &String)| {
            (format!("aws:principaltag/{}", key.to_lowercase()), vec![value.clone()])
        };
        let name = (entity.kind == nacre_iam::Kind::User).then(|| entity.name.clone());
        let own =
            [("aws:username".into(), Vec::from_iter(name)), ("aws:userid".into(), vec![id.into()])];
        let member = Member {
            id: id.into(),
            arns: vec![entity.arn(account)],
            long_arn: entity.arn(account).replacen(":::", &format!("::{account}:"), 1),
            policies: holders.map(|it| self.policies(it)).collect(),
            facts: entity.tags.iter().map(tag).chain(own).collect(),
        };
        Some(self.members.borrow_mut().entry(id.into()).or_insert(member.into()).clone())
    }

    pub fn session(&self, session: &RoleSession) -> Option<Rc<Member>> {
        let RoleSession { account, role_id, name, provider, facts } = session;
        if let Some((provider, created_ms)) = provider {
            self.directory.providers.get(provider).filter(|it| it.created_ms == *created_ms)?;
        }
        let (mut member, role) =
            (Member::clone(&*self.member(account, role_id)?), self.directory.by_id(role_id)?);
        member.arns.push(nacre_iam::arn(account, &format!("assumed-role/{}/{name}", role.name)));
        member.facts.insert("aws:userid".into(), vec![format!("{role_id}:{name}")]);
        member.facts.extend(facts.clone());
        Some(member.into())
    }
}

#[derive(Default)]
pub struct Directories {
    loaded: RefCell<HashMap<String, Rc<Loaded>>>,
    /// Documents are read one at a time, so that waiting requests share one copy.
    turn: tokio::sync::Mutex<()>,
    key_uses: RefCell<HashMap<String, Instant>>,
}

impl Directories {
    async fn read(&self, store: &Store, account: &str) -> nacre_bucket::Result<Rc<Loaded>> {
        let (began, object) = (Instant::now(), store.directory(account));
        let version =
            if_found(object.run(ObjectRequest::new().stat()).await)?.map(|it| it.version());
        let known = || {
            let known =
                self.loaded.borrow().get(account).filter(|it| it.version == version)?.clone();
            known.read_at.set(began.max(known.read_at.get()));
            known.is_being_read.set(false);
            Some(known)
        };
        if let Some(known) = known() {
            return Ok(known);
        }
        let _turn = self.turn.lock().await;
        if let Some(known) = known() {
            return Ok(known);
        }
        let stored = Stored::read(object).await?;
        let loaded = Rc::new(Loaded {
            directory: stored.directory()?,
            version: stored.version,
            bytes: stored.bytes.len() + ENTRY_BYTES,
            read_at: began.into(),
            is_being_read: false.into(),
            members: RefCell::default(),
            of_holders: RefCell::default(),
            parsed: RefCell::default(),
        });
        let mut all = self.loaded.borrow_mut();
        if all.values().map(|it| it.bytes).sum::<usize>() > CACHED_BYTES_MAX {
            all.clear();
        }
        all.insert(account.into(), loaded.clone());
        Ok(loaded)
    }
}

impl Inner {
    /// An account's directory, with every change that has been acknowledged.
    pub async fn directory(&self, account: &str) -> S3Result<Rc<Loaded>> {
        let known = self.directories.loaded.borrow().get(account).cloned();
        let Some(known) = known.filter(|it| it.read_at.get().elapsed() < CACHED_FOR) else {
            return Box::pin(self.directories.read(&self.store, account)).await.map_err(to_s3);
        };
        if known.read_at.get().elapsed() >= CACHED_FOR / 2 && !known.is_being_read.replace(true) {
            let (all, store, account) =
                (self.directories.clone(), self.store.clone(), account.to_owned());
            // If this fails, the entry runs out and a request reports the error.
            tokio::task::spawn_local(async move { all.read(&store, &account).await.ok() });
        }
        Ok(known)
    }

    pub fn note_key_use(&self, id: &str) {
        let mut uses = self.directories.key_uses.borrow_mut();
        if id.is_empty() || uses.get(id).is_some_and(|at| at.elapsed() < USE_PERIOD) {
            return;
        }
        if uses.len() >= USES_MAX {
            uses.clear();
        }
        uses.insert(id.into(), Instant::now());
        let (store, id) = (self.store.clone(), id.to_owned());
        if crate::teams::has_level(&store) {
            // A full pool refuses it, and must still serve the request.
            tokio::task::spawn_local(async move { store.note_key_use(&id).await.ok() });
        }
    }
}
