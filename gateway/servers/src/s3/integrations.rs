//! `nacre s3 webhook` and `nacre s3 issuer`: the servers that gateways may contact.

use super::{open, open_or_make};
use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_console::{Context, output};
use nacre_iam::issuer_name;
use nacre_openid::{Issuer, Provider};
use nacre_s3::teams::{Integrations, Webhook};
use serde_json::json;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum WebhookCommand {
    /// Add or replace a webhook, and print the ARN that a bucket's notification rules name.
    Add {
        /// 1 to 64 letters, digits, `-` or `_`.
        name: String,
        /// The URL that events are posted to.
        url: String,
        /// An account whose buckets may use it; repeat for more.
        #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT", required = true)]
        user: Vec<String>,
        /// File with a bearer token, or with the whole value of the Authorization header.
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
        /// Trust these certificates, in PEM. Default: the system's.
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// Most records in one request, up to 100.
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=100))]
        batch: u8,
    },
    /// List webhooks, without their paths and tokens.
    Ls,
    /// Remove a webhook, and drop the events that wait for it.
    Rm {
        /// The webhook's name.
        name: String,
    },
}

#[derive(Subcommand)]
pub enum IssuerCommand {
    /// Let accounts trust an OpenID provider, or replace its settings.
    Add {
        /// The issuer's URL, exactly as in the `iss` claim of its tokens.
        url: String,
        /// Trust these certificates, in PEM. Default: the system's.
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// Use the keys in this JWKS document, for a provider that gateways cannot reach.
        #[arg(long, value_name = "FILE")]
        jwks_file: Option<PathBuf>,
        /// Offer the provider on the console's sign-in page, as this client.
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
        /// File with that client's secret, unless it is a public client.
        #[arg(long, value_name = "FILE", requires = "client_id")]
        client_secret_file: Option<PathBuf>,
        /// A scope to request beside openid, profile and email; repeat for more.
        #[arg(long, requires = "client_id")]
        scope: Vec<String>,
    },
    /// List the OpenID providers that accounts may trust.
    Ls,
    /// Accept no more tokens of a provider, and end the sessions that it has begun.
    Rm {
        /// The issuer's URL.
        url: String,
    },
}

fn read(path: Option<PathBuf>) -> Result<Option<String>> {
    let Some(path) = path else { return Ok(None) };
    let text = std::fs::File::open(&path)
        .and_then(|file| nacre_os::text::read(std::io::Read::take(file, 1 << 20)));
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        (1..512 << 10).contains(&text.trim().len()),
        "{} is empty, or exceeds 512 KiB",
        path.display()
    );
    Ok(Some(text.trim().into()))
}

/// A URL's scheme and host. Its path can be a secret.
fn server(url: &str) -> Result<String> {
    let url = url.parse::<http::Uri>().unwrap_or_default();
    match (url.scheme_str(), url.authority()) {
        (Some(scheme @ ("http" | "https")), Some(host)) if !host.as_str().contains('@') => {
            Ok(format!("{scheme}://{host}"))
        }
        _ => anyhow::bail!(
            "write the URL as https://HOST/PATH or http://HOST/PATH, without a password"
        ),
    }
}

fn arn(name: &str) -> String {
    format!("arn:aws:sqs:::{name}")
}

async fn add_webhook(store: &Store, name: &str, hook: Webhook) -> Result<()> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    ensure!(
        (1..=64).contains(&name.len()) && name.chars().all(is_legal),
        "a webhook's name must be 1 to 64 letters, digits, '-' or '_'"
    );
    let is_header = |text: &String| http::HeaderValue::from_str(text).is_ok();
    ensure!(hook.authorization.iter().all(is_header), "the token must be one line of text");
    nacre_http_client::Client::new(&server(&hook.url)?, hook.ca_pem.as_deref())?;
    for account in &hook.accounts {
        ensure!(store.has_user(account).await?, "there is no account '{account}'");
    }
    let before = Integrations::load(store, None).await?.webhooks.remove(name).unwrap_or_default();
    if before.authorization.is_some() && hook.authorization.is_none() {
        eprintln!("warning: the webhook no longer has a token: repeat this with --token-file");
    }
    for account in before.accounts {
        ensure!(
            hook.accounts.contains(&account) || !store.has_user(&account).await?,
            "this would drop the events of '{account}': add --user {account}, or remove the \
             webhook first"
        );
    }
    let add = |all: &mut Integrations| {
        all.webhooks.insert(name.into(), hook.clone()).as_ref() != Some(&hook)
    };
    Ok(Integrations::update(store, &add).await.map(drop)?)
}

impl WebhookCommand {
    pub fn run(self, context: &Context, pool: &str) -> Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            match self {
                WebhookCommand::Add { name, url, user, token_file, ca_file, batch } => {
                    let whole = |it: String| if it.contains(' ') { it } else { format!("Bearer {it}") };
                    let (authorization, ca_pem) = (read(token_file)?.map(whole), read(ca_file)?);
                    let (accounts, batch) = (user, batch.into());
                    let hook = Webhook { url, authorization, ca_pem, accounts, batch };
                    add_webhook(&store, &name, hook).await?;
                    output::print(context.format, &json!({"arn": arn(&name)}), |_| arn(&name));
                }
                WebhookCommand::Ls => {
                    let all = Integrations::load(&store, None).await?.webhooks.into_iter().map(|(name, hook)| {
                        let (arn, server) = (arn(&name), server(&hook.url).ok());
                        json!({"name": name, "arn": arn, "server": server, "users": hook.accounts})
                    });
                    let columns = [("ARN", "arn"), ("SERVER", "server"), ("USERS", "users")];
                    output::print(context.format, &all.collect(), |all| output::rows(all, &columns));
                }
                WebhookCommand::Rm { name } => {
                    let was_there = Integrations::update(&store, &|all| all.webhooks.remove(&name).is_some()).await?;
                    ensure!(was_there, "there is no webhook '{name}'");
                }
            }
            Ok(())
        })
    }
}

impl IssuerCommand {
    pub fn run(self, context: &Context, pool: &str) -> Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            match self {
                IssuerCommand::Add {
                    url,
                    ca_file,
                    jwks_file,
                    client_id,
                    client_secret_file,
                    scope,
                } => {
                    server(&url)?;
                    let keys = read(jwks_file)?
                        .map(|text| serde_json::from_str(&text))
                        .transpose()
                        .context("the JWKS is not JSON")?;
                    let issuer = Issuer {
                        url,
                        ca_pem: read(ca_file)?,
                        keys,
                        client_id,
                        client_secret: read(client_secret_file)?,
                        scopes: scope,
                    };
                    Provider::new(issuer.clone())?.check().await?;
                    let add = |all: &mut Integrations| {
                        all.issuers.insert(issuer_name(&issuer.url).into(), issuer.clone()).as_ref()
                            != Some(&issuer)
                    };
                    Integrations::update(&open_or_make(&cluster, pool).await?, &add).await?;
                }
                IssuerCommand::Ls => {
                    let all = Integrations::load(&open(&cluster, pool).await?, None)
                        .await?
                        .issuers
                        .into_values();
                    let all = all.map(|it| json!({"url": it.url, "client_id": it.client_id}));
                    let columns = [("URL", "url"), ("CLIENT ID", "client_id")];
                    output::print(context.format, &all.collect(), |all| {
                        output::rows(all, &columns)
                    });
                }
                IssuerCommand::Rm { url } => {
                    let remove =
                        |all: &mut Integrations| all.issuers.remove(issuer_name(&url)).is_some();
                    let store = open(&cluster, pool).await?;
                    let was_there = Integrations::update(&store, &remove).await?;
                    // A session is valid only while its provider has the same time of creation.
                    for user in store.users().await? {
                        nacre_s3::teams::update(&store, &user.name, &|it| {
                            it.providers
                                .entry(issuer_name(&url).into())
                                .and_modify(|it| it.created_ms += 1);
                        })
                        .await?;
                    }
                    ensure!(was_there, "there is no issuer {url}");
                }
            }
            Ok(())
        })
    }
}
