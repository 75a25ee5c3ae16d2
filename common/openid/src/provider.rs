//! Talks to one provider, and caches its keys.

use crate::token::{self, Claims, Refusal};
use anyhow::{Context as _, Result, anyhow, ensure};
use base64_simd::{STANDARD, URL_SAFE_NO_PAD};
use http::Request;
use nacre_http_client::{Call, Client, is_confidential};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

const FRESH_FOR: Duration = Duration::from_secs(300);
/// Anybody can send a token with an unknown key, so the provider is asked at most this often.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Known keys are used for this long while the provider is unreachable.
const VALID_FOR: Duration = Duration::from_secs(3600);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// An administrator's description of a provider.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Issuer {
    pub url: String,
    pub ca_pem: Option<String>,
    /// A JWKS document to use in place of the provider's own.
    pub keys: Option<Value>,
    /// The rest is for signing in with a browser.
    pub client_id: Option<String>,
    pub client_secret: Option<String>,
    /// Scopes beside `openid`, `profile` and `email`.
    pub scopes: Vec<String>,
}

/// One attempt to sign in. Its secret is the PKCE verifier, and never appears in a URL.
pub struct Login<'a> {
    pub secret: &'a str,
    pub redirect: &'a str,
}

fn digest(text: &str) -> String {
    URL_SAFE_NO_PAD.encode_to_string(ring::digest::digest(&ring::digest::SHA256, text.as_bytes()))
}

fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// The discovery document and the keys, with the time of their arrival.
type Documents = (Instant, [Value; 2]);

/// Clones share their keys. It needs a `LocalSet`.
#[derive(Clone)]
pub struct Provider {
    pub issuer: Rc<Issuer>,
    client: Client,
    documents: Rc<RefCell<Option<Documents>>>,
    /// When the provider was last asked, and its last error.
    attempt: Arc<Mutex<(Option<Instant>, String)>>,
}

impl Provider {
    pub fn new(issuer: Issuer) -> Result<Provider> {
        let client = Client::new(&issuer.url, issuer.ca_pem.as_deref())?;
        Ok(Provider {
            issuer: issuer.into(),
            client,
            documents: Rc::default(),
            attempt: Arc::default(),
        })
    }

    async fn json(&self, request: Request<String>) -> Result<Value> {
        let url = request.uri().to_string();
        ensure!(
            is_confidential(&url),
            "{url} must be an https:// URL, or an http:// URL of this host"
        );
        let reply =
            self.client.send(request).await.with_context(|| format!("cannot read {url}"))?;
        let (status, json) =
            (reply.status(), serde_json::from_slice::<Value>(reply.body()).unwrap_or_default());
        let reason =
            json["error_description"].as_str().or(json["error"].as_str()).unwrap_or_default();
        ensure!(status.is_success(), "{url} replies {status} {reason:.200}");
        ensure!(json.is_object(), "{url} does not reply with JSON");
        Ok(json)
    }

    async fn fetch(&self) -> Result<[Value; 2]> {
        let get = async |url: &str| {
            self.json(Request::get(url).header("user-agent", "Nacre").body(String::new())?).await
        };
        let url = &self.issuer.url;
        let about =
            get(&format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'))).await?;
        ensure!(
            about["issuer"] == **url,
            "the provider at {url} calls itself {}: use that URL",
            about["issuer"]
        );
        let keys = get(about["jwks_uri"].as_str().context("the provider has no jwks_uri")?).await?;
        Ok([about, keys])
    }

    async fn documents(&self, age_max: Duration) -> Result<[Value; 2]> {
        let known = |age| {
            self.documents.borrow().clone().filter(|(at, _)| at.elapsed() < age).map(|it| it.1)
        };
        // A routine refresh delays only the request that does it.
        let is_refreshed = age_max == FRESH_FOR && self.attempt.try_lock().is_err();
        if let Some(documents) = known(if is_refreshed { VALID_FOR } else { age_max }) {
            return Ok(documents);
        }
        let (mut attempt, own) = (self.attempt.clone().lock_owned().await, self.clone());
        // It goes on if the client that has caused it leaves, because others wait for its result.
        let refresh = tokio::task::spawn_local(async move {
            let (asked, error) = &mut *attempt;
            if asked.is_none_or(|at| at.elapsed() >= RETRY_AFTER) {
                let fetched = timeout(FETCH_TIMEOUT, own.fetch()).await;
                match fetched.ok().context("it does not reply").flatten() {
                    Ok(documents) => drop(own.documents.replace(Some((Instant::now(), documents)))),
                    Err(cause) => *error = format!("{cause:#}"),
                }
                *asked = Some(Instant::now());
            }
            error.clone()
        });
        let error = refresh.await?;
        known(VALID_FOR).ok_or_else(|| anyhow!("cannot use the OpenID provider: {error}"))
    }

    async fn keys(&self, age_max: Duration) -> Result<Value> {
        match &self.issuer.keys {
            Some(keys) => Ok(keys.clone()),
            None => self.documents(age_max).await.map(|[_, keys]| keys),
        }
    }

    /// Fails unless the provider has a key that tokens can be verified with.
    pub async fn check(&self) -> Result<()> {
        let keys = token::keys(&self.keys(FRESH_FOR).await?);
        ensure!(!keys.is_empty(), "the JWKS has no RSA, EC or Ed25519 key for signatures");
        Ok(())
    }

    /// The claims of a token for one of these audiences. A bad token fails with a [`Refusal`].
    pub fn verify<'a>(&'a self, token: &'a str, audiences: &'a [String]) -> Call<'a, Claims> {
        let verify = move |keys| token::verify(token, &keys, &self.issuer.url, audiences);
        Box::pin(async move {
            Ok(match verify(self.keys(FRESH_FOR).await?) {
                Err(Refusal::UnknownKey) => verify(self.keys(RETRY_AFTER).await?)?,
                verified => verified?,
            })
        })
    }

    fn client_id(&self) -> Result<&str> {
        self.issuer.client_id.as_deref().context("this provider has no client ID for signing in")
    }

    /// The provider's page that the browser is to open.
    pub fn begin<'a>(&'a self, login: Login<'a>) -> Call<'a, String> {
        Box::pin(async move {
            let [about, _] = self.documents(FRESH_FOR).await?;
            let page = about["authorization_endpoint"].as_str().filter(|url| is_confidential(url));
            let page = page.context("the provider has no authorization_endpoint with https")?;
            let challenge = digest(login.secret);
            let query = form(&[
                ("response_type", "code"),
                ("client_id", self.client_id()?),
                ("redirect_uri", login.redirect),
                ("scope", format!("openid profile email {}", self.issuer.scopes.join(" ")).trim()),
                ("state", &digest(&challenge)),
                ("nonce", &digest(&challenge)),
                ("code_challenge", &challenge),
                ("code_challenge_method", "S256"),
            ]);
            Ok(format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' }))
        })
    }

    /// Redeems the `code` and `state` with which the browser has returned.
    pub fn finish<'a>(
        &'a self,
        login: Login<'a>,
        code: &'a str,
        state: &'a str,
    ) -> Call<'a, Claims> {
        Box::pin(async move {
            ensure!(
                state == digest(&digest(login.secret)),
                "this sign-in began elsewhere: try again"
            );
            let ([about, _], id) = (self.documents(FRESH_FOR).await?, self.client_id()?);
            let mut request = Request::post(
                about["token_endpoint"].as_str().context("the provider has no token_endpoint")?,
            )
            .header("user-agent", "Nacre")
            .header("content-type", "application/x-www-form-urlencoded");
            let mut fields = vec![
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", login.redirect),
                ("code_verifier", login.secret),
            ];
            let methods = about["token_endpoint_auth_methods_supported"].as_array();
            match &self.issuer.client_secret {
                Some(secret)
                    if methods.is_none_or(|all| all.contains(&"client_secret_basic".into())) =>
                {
                    let pair = STANDARD.encode_to_string(form(&[(id, secret)]).replace('=', ":"));
                    request = request.header("authorization", format!("Basic {pair}"));
                }
                Some(secret) => fields.extend([("client_id", id), ("client_secret", secret)]),
                None => fields.push(("client_id", id)),
            }
            let reply = self.json(request.body(form(&fields))?).await?;
            let token = reply["id_token"].as_str().context("the provider has sent no ID token")?;
            let claims = self.verify(token, &[id.into()]).await?;
            ensure!(
                claims.values("nonce") == [state],
                "the token is from another sign-in: try again"
            );
            Ok(claims)
        })
    }
}
