//! Logging in with OpenID Connect. A file names the provider, and maps claims to entities.

use crate::sessions::Principal;
use anyhow::{Context as _, Result, anyhow};
use futures_util::future::LocalBoxFuture;
use nacre_openid::{Issuer, Login, Provider};
use nacre_types::EntityName;
use serde::Deserialize;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const FILE: &str = "dashboard-openid.toml";

pub type Admit = Box<dyn Fn(EntityName) -> LocalBoxFuture<'static, Result<Principal>>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    scopes: Vec<String>,
    /// The dashboard's own, as browsers reach it.
    url: String,
    role: Vec<Role>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Role {
    claim: String,
    value: String,
    entity: String,
}

struct Loaded {
    text: String,
    provider: Provider,
    redirect: String,
    roles: Vec<Role>,
}

pub struct OpenId {
    pub file: PathBuf,
    admit: Admit,
    loaded: RefCell<Option<Rc<Loaded>>>,
}

fn read(file: &Path) -> Result<String> {
    nacre_os::text::read_file(file).with_context(|| format!("cannot read {}", file.display()))
}

impl OpenId {
    pub fn new(dir: &Path, admit: Admit) -> OpenId {
        OpenId { file: dir.join(FILE), admit, loaded: RefCell::default() }
    }

    fn load(&self) -> Result<Rc<Loaded>> {
        let (text, mut loaded) = (read(&self.file)?, self.loaded.borrow_mut());
        if let Some(known) = loaded.clone().filter(|known| known.text == text) {
            return Ok(known);
        }
        // Anybody sees this message, and the parser's own can quote the secret.
        let settings: Settings = toml::from_str(&text).map_err(|error| {
            let line = error
                .span()
                .and_then(|span| text.get(..span.start))
                .map_or(1, |before| before.split('\n').count());
            let why = Some(error.message()).filter(|why| why.contains(" field `"));
            anyhow!("{FILE}, line {line}: {}", why.unwrap_or("this is not valid"))
        })?;
        let ca_pem =
            settings.ca_file.map(|file| read(&self.file.with_file_name(file))).transpose()?;
        let Settings { issuer: url, client_secret, scopes, .. } = settings;
        let provider = Provider::new(Issuer {
            url,
            ca_pem,
            keys: None,
            client_id: Some(settings.client_id),
            client_secret,
            scopes,
        })?;
        let redirect = format!("{}/openid", settings.url.trim_end_matches('/'));
        Ok(loaded.insert(Loaded { text, provider, redirect, roles: settings.role }.into()).clone())
    }

    /// The provider's page for this attempt.
    pub async fn begin(&self, secret: &str) -> Result<String> {
        let loaded = self.load()?;
        loaded.provider.begin(Login { secret, redirect: &loaded.redirect }).await
    }

    /// The first role that fits decides. The session ends when the file changes.
    pub async fn finish(&self, secret: &str, code: &str, state: &str) -> Result<Principal> {
        let (loaded, file) = (self.load()?, self.file.clone());
        let claims = loaded
            .provider
            .finish(Login { secret, redirect: &loaded.redirect }, code, state)
            .await?;
        let role =
            loaded.roles.iter().find(|role| claims.values(&role.claim).contains(&role.value));
        let role = role.context("Your account has no role here: ask an administrator")?;
        let Principal { credentials, is_allowed } = (self.admit)(role.entity.parse()?).await?;
        let who = [claims.values("sub"), claims.values("email")].concat();
        tracing::info!("{who:?} has logged in to the dashboard as {}", role.entity);
        Ok(Principal::new(credentials, move || {
            is_allowed() && read(&file).is_ok_and(|text| text == loaded.text)
        }))
    }
}
