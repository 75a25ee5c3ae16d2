//! Decides a request that nobody has sent, with the code that decides real ones, and says why.

use super::{Action, Asker, Deed};
use crate::auth::Identity;
use crate::exchange::{Exchange, Facts};
use crate::gateway::Gateway;
use crate::{Config, Seal, SharedState, Transport};
use anyhow::{Context as _, anyhow, ensure};
use nacre_bucket::Store;
use nacre_iam::Kind;
use std::rc::Rc;

pub struct Request {
    pub action: String,
    pub bucket: String,
    /// The key, or the prefix of a listing.
    pub key: String,
    /// `ACCOUNT`, `ACCOUNT/user/NAME` or `ACCOUNT/role/NAME`.
    pub principal: Option<String>,
    pub access_key: Option<String>,
    pub address: Option<std::net::IpAddr>,
    pub is_secure: bool,
    /// Each is `NAME: VALUE`.
    pub headers: Vec<String>,
}

/// Whether the request is allowed, and the steps to that.
pub async fn explain(store: Store, request: Request) -> anyhow::Result<(bool, Vec<String>)> {
    let message = |error: s3s::S3Error| error.message().unwrap_or_default().to_owned();
    let failed = |error| anyhow!(message(error));
    let name = format!("s3:{}", request.action.trim_start_matches("s3:"));
    let action = Action::ALL.iter().copied().find(|it| it.name().eq_ignore_ascii_case(&name));
    let action = action.or_else(|| crate::operations::action_of(&request.action));
    let action = action.with_context(|| format!("{name} is not an action such as s3:GetObject"))?;
    let (config, seal) = (Config::default(), Seal::open(store.pool()).await?);
    let state = SharedState::new(&config, None, Transport::default());
    let gateway = Gateway::new(store.clone(), seal, &config, state.clone()).inner();
    let mut identity = Identity::default();
    if let Some(key) = &request.access_key {
        identity = gateway.credential(key, None).await.map_err(failed)?.0;
    } else if let Some(principal) = &request.principal {
        let short = || principal.split_once('/').unwrap_or((principal, ""));
        let (account, member) = nacre_iam::account_in(principal).unwrap_or_else(short);
        ensure!(store.has_user(account).await?, "there is no account '{account}'");
        identity.user = Some(account.into());
        if !["", "root"].contains(&member) {
            let loaded = gateway.directory(account).await.map_err(failed)?;
            let named = |kind: Kind| {
                loaded
                    .directory
                    .named(kind, member.strip_prefix(&(kind.word() + "/"))?.rsplit('/').next()?)
            };
            let entity = named(Kind::User).or_else(|| named(Kind::Role));
            let entity = entity.with_context(|| {
                format!("there is no '{principal}': write ACCOUNT/user/NAME or ACCOUNT/role/NAME")
            })?;
            identity.member = loaded.member(account, &entity.id);
        }
    }
    identity.signed_ms = gateway.now_ms();
    identity.scheme =
        identity.user.as_ref().map(|_| (crate::signature::v4::ALGORITHM, "REST-HEADER"));
    let mut headers = http::HeaderMap::new();
    for line in &request.headers {
        let (name, value) = line.split_once(':').context("write a header as 'NAME: VALUE'")?;
        headers.insert(name.parse::<http::HeaderName>()?, value.trim().parse()?);
    }
    let mut target =
        crate::target::Target { bucket: request.bucket, key: request.key, ..Default::default() };
    if action.name().starts_with("s3:ListBucket") {
        target.query = vec![
            ("prefix".into(), std::mem::take(&mut target.key)),
            ("delimiter".into(), "/".into()),
        ];
    }
    let is_on_object = crate::policy::is_on_object(&action.name().to_ascii_lowercase());
    ensure!(
        is_on_object != target.key.is_empty(),
        "{name} takes {}",
        if is_on_object { "BUCKET/KEY" } else { "a bucket, without a key" }
    );
    let origin = crate::origin::Origin { address: request.address, is_secure: request.is_secure };
    let payload = crate::payload::Payload::new(None, &headers, config.body_timeout, Rc::default());
    let facts = Facts { tls_version: request.is_secure.then_some("1.3"), ..Facts::default() };
    let exchange = Rc::new(Exchange::new(&state, facts, payload, gateway.now_ms()));
    let (operation, charge) =
        (crate::operations::plainest(action), state.budget.admit("").map_err(failed)?);
    let mut asker = Asker::new(identity, operation, target, headers, origin, exchange, charge);
    asker.trace = Some(Default::default());
    let deed = Deed { action, ..asker.deed() };
    let result = if matches!(action, Action::CreateBucket | Action::ListAllMyBuckets) {
        let bucket = if action == Action::CreateBucket { &asker.target.bucket } else { "" };
        asker.account().and_then(|_| asker.check_key(bucket, deed))
    } else {
        let bucket = gateway.unchecked_bucket(&asker).await.map_err(failed)?;
        let is_read =
            is_on_object && !crate::policy::BLIND.contains(&&*action.name().to_ascii_lowercase());
        let found = if is_read { bucket.head(&asker.key().map_err(failed)?).await? } else { None };
        asker.check(&bucket, Deed { object: found.as_ref().map(|got| &got.version.object), ..deed })
    };
    let (is_allowed, mut steps) = (result.is_ok(), asker.trace.unwrap_or_default().take());
    steps.extend(result.err().map(message));
    Ok((is_allowed, steps))
}
