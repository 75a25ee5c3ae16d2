//! `nacre image take-over`, `nacre image unfence`, and what other commands say of fences.

use super::Context;
use crate::output::{self, confirm};
use nacre_client::{Cluster, OpenOptions, Pool};
use nacre_transfer::image::NamedImage as _;
use nacre_volumes::fencing::{self, Client};
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_write;
use serde_json::{Value, json};

fn names(clients: &[Client]) -> Vec<String> {
    clients.iter().map(Client::to_string).collect()
}

pub fn to_json(clients: &[Client]) -> Value {
    let one = |client: &Client| json!({"client": client.to_string(), "address": client.address()});
    clients.iter().map(one).collect()
}

/// Runs `work`, which frees the name `spec`, and then warns of the clients that may still use it.
pub async fn freeing_name<T>(
    pool: &Pool,
    spec: &ImageSpec,
    work: impl Future<Output = nacre_client::Result<T>>,
) -> anyhow::Result<T> {
    // A record that cannot be read must not keep an image from being removed.
    let clients = fencing::clients(pool, &spec.image).await.ok();
    let done = work.await?;
    if let Some(warning) = clients.and_then(|clients| clients.warning_about_reuse_of(spec)) {
        eprintln!("warning: {warning}");
    }
    Ok(done)
}

pub fn take_over(context: &Context, spec: &ImageSpec, yes: bool) -> anyhow::Result<()> {
    let (owners, clients, now_ms) = context.with_cluster(async |cluster: Cluster| {
        let pool = spec.pool(&cluster).await?;
        let clients = fencing::clients(&pool, &spec.image).await?.admitted;
        Ok((pool.image_owners(&spec.image).await?, clients, cluster.wall_ms()))
    })?;
    // A client whose gateway has stopped holds no lock, but would continue when it reconnects.
    let sentences = owners.iter().map(|owner| owner.sentence(now_ms));
    let who = sentences.chain(names(&clients)).collect::<Vec<_>>().join("; ");
    anyhow::ensure!(!who.is_empty(), "no client has {spec} open for writing");
    confirm(
        &format!("{spec} is open for writing by {who}. Every writer will lose access. Continue?"),
        yes,
    )?;
    context.with_cluster(async |cluster: Cluster| {
        let options = OpenOptions { take_over: true, ..to_write("image take-over") };
        Ok(spec.open(&cluster, options).await?.close().await?)
    })?;
    let instances: Vec<String> = owners.iter().map(|owner| owner.who.to_string()).collect();
    let json = json!({"shut_out": instances, "fenced": to_json(&clients)});
    output::print(context.format, &json, |_| match clients.is_empty() {
        true => format!("shut out: {who}"),
        false => format!(
            "shut out: {who}\nStop that client. If a new one at its address is refused too, run \
             `nacre image unfence {spec}`"
        ),
    });
    Ok(())
}

pub fn unfence(
    context: &Context,
    spec: &ImageSpec,
    address: Option<&str>,
    yes: bool,
) -> anyhow::Result<()> {
    let mut fenced = context.with_cluster(async |cluster: Cluster| {
        Ok(fencing::clients(&spec.pool(&cluster).await?, &spec.image).await?.fenced)
    })?;
    if let Some(address) = address.filter(|_| !fenced.is_empty()) {
        let all = names(&fenced).join("; ");
        fenced.retain(|client| client.address() == address);
        anyhow::ensure!(
            !fenced.is_empty(),
            "no client at {address} is fenced from {spec}, only {all}"
        );
    }
    let who = names(&fenced).join("; ");
    if !fenced.is_empty() {
        let question = format!(
            "{spec} was taken over from {who}. If that client still runs, it will corrupt the \
             image. Has it been stopped?"
        );
        confirm(&question, yes)?;
        context.with_cluster(async |cluster: Cluster| {
            Ok(fencing::unfence(&spec.pool(&cluster).await?, &spec.image, &fenced).await?)
        })?;
    }
    let json = json!({"unfenced": to_json(&fenced)});
    output::print(context.format, &json, |_| match fenced.is_empty() {
        true => format!("no client is fenced from {spec}"),
        false => format!("unfenced: {who}"),
    });
    Ok(())
}
