//! Pool, image and OSD names for completion. A failure or a timeout yields no names and no message.

use crate::admin::Context;
use crate::output::Format;
use clap_complete::CompletionCandidate;
use nacre_client::Cluster;
use nacre_console::times::fractional_seconds;
use nacre_net::client::connect;
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

/// The longest that a Tab blocks the shell, unless the line has `--timeout`.
const TIMEOUT: Duration = Duration::from_millis(500);
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub enum Kind {
    Pool,
    Image,
    Osd,
}

pub fn complete(kind: Kind, typed: &OsStr) -> Vec<CompletionCandidate> {
    let Some(typed) = typed.to_str().filter(|typed| !typed.starts_with('-')) else {
        return Vec::new();
    };
    // bash inserts a candidate unquoted, and any client can choose an image's name.
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    let mut names = fetch(kind, typed.into()).unwrap_or_default();
    names.retain(|name| name.starts_with(typed) && name.chars().all(is_plain));
    names.into_iter().map(CompletionCandidate::new).collect()
}

/// The value of an option on the line that is being completed. bash splits words at `=`.
fn option(name: &str) -> Option<String> {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let mut words = words.filter(|word| word != "=");
    let found = words.find(|word| word.split('=').next() == Some(name))?;
    let value = found.split_once('=').map(|(_, value)| value.into()).or_else(|| words.next())?;
    Some(value.trim_matches(['\'', '"']).into())
}

fn context() -> Context {
    let named =
        option("--cluster").map(|path| match (path.strip_prefix("~/"), std::env::home_dir()) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => path.into(),
        });
    let timeout = option("--timeout")
        .and_then(|text| fractional_seconds(&text).ok())
        .map(Duration::from_secs_f64);
    Context {
        cluster: named.or_else(|| std::env::var_os("NACRE_CLUSTER").map(PathBuf::from)),
        format: Format::Human,
        timeout: timeout.unwrap_or(TIMEOUT).min(TIMEOUT_MAX),
    }
}

fn fetch(kind: Kind, typed: String) -> Option<Vec<String>> {
    // A Tab must not have a credential issued.
    let context = Some(context()).filter(Context::has_credential_file)?;
    let timeout = context.timeout;
    let (sender, receiver) = mpsc::channel();
    // In a thread, so that the timeout also covers a stalled DNS lookup.
    std::thread::spawn(move || {
        block_on(async {
            let credentials = Credentials::load(&context.credential_file()?)?;
            let connection = connect(credentials, timeout).await?;
            let names = list(&connection.cluster(), kind, &typed).await;
            connection.shutdown().await;
            anyhow::Ok(sender.send(names?)?)
        })
    });
    receiver.recv_timeout(timeout).ok()
}

async fn list(cluster: &Cluster, kind: Kind, typed: &str) -> anyhow::Result<Vec<String>> {
    let map = cluster.osdmap().await?;
    let pools = map
        .pools()
        .filter(|(_, pool)| pool.shards_of().is_none())
        .map(|(_, pool)| pool.name.clone());
    Ok(match (kind, typed.rsplit_once('/')) {
        (Kind::Pool, _) => pools.collect(),
        (Kind::Osd, _) if typed.starts_with(|c: char| c.is_ascii_digit()) => {
            map.osds().map(|(id, _)| id.0.to_string()).collect()
        }
        (Kind::Osd, _) => map.osds().map(|(id, _)| id.to_string()).collect(),
        (Kind::Image, None) => pools.map(|name| name + "/").collect(),
        (Kind::Image, Some((path, _))) => {
            let pool = cluster.image_pool(path).await?;
            let mut names = pool.images().await?;
            if !path.contains('/') {
                names.extend(pool.image_namespaces().await?.into_iter().map(|name| name + "/"));
            }
            names.iter().map(|name| format!("{path}/{name}")).collect()
        }
    })
}
