//! The demo's S3 gateway, and `D/s3.env` with its endpoint and an access key.

use super::layout::Layout;
use super::service::{S3, nacre};
use anyhow::{Context as _, ensure};
use nacre_os::file::{Access, replace};
use serde::Deserialize;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};

pub const ENV_FILE: &str = "s3.env";
const DEFAULT_PORT: u16 = 7480;
const URL_PREFIX: &str = "http://127.0.0.1:";
const USER: &str = "demo";

#[derive(Deserialize)]
struct Key {
    access_key: String,
    secret_key: String,
}

/// Returns the endpoint. The key, and the port if it is free, stay the same across restarts.
pub fn start(layout: &Layout, wanted_port: Option<u16>) -> anyhow::Result<String> {
    let path = layout.root.join(ENV_FILE);
    let saved = std::fs::read_to_string(&path).unwrap_or_default();
    let value = |name: &str| {
        saved.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    };
    let saved_port: Option<u16> =
        value("AWS_ENDPOINT_URL").and_then(|url| url.strip_prefix(URL_PREFIX)?.parse().ok());
    let saved_key = value("AWS_ACCESS_KEY_ID").zip(value("AWS_SECRET_ACCESS_KEY"));
    let Key { access_key, secret_key } = match saved_key.filter(|(id, _)| has_key(layout, id)) {
        Some((id, secret)) => Key { access_key: id.into(), secret_key: secret.into() },
        None => {
            let created = create_key(layout, "user").or_else(|error| {
                // The account exists if only the file was lost.
                create_key(layout, "key").map_err(|_| error)
            })?;
            if saved_key.is_some() {
                // Its pool may have been deleted together with the key.
                S3.stop(layout)?;
            }
            created
        }
    };
    let save = |port: u16| {
        let text = format!(
            "export AWS_ENDPOINT_URL={URL_PREFIX}{port} AWS_DEFAULT_REGION=us-east-1\n\
             export AWS_ACCESS_KEY_ID={access_key} AWS_SECRET_ACCESS_KEY={secret_key}\n"
        );
        replace(&path, text.as_bytes(), Access::Private)
            .with_context(|| path.display().to_string())
            .map(|()| format!("{URL_PREFIX}{port}"))
    };
    let serve = |port: u16| {
        let endpoint = save(port)?;
        let options = ["--listen", &format!("127.0.0.1:{port}"), "--console", "127.0.0.1:0"];
        S3.start(layout, S3.command(layout)?.args(options))?;
        Ok(endpoint)
    };
    let preferred = wanted_port.or(saved_port).unwrap_or(DEFAULT_PORT);
    let report = |port: u16| {
        if preferred != 0 && preferred != port {
            eprintln!("port {preferred} is not available, so S3 uses port {port}");
        }
        port
    };
    if let Some(port) = S3.running(layout).and(saved_port)
        && (preferred == 0 || free_port(preferred).is_err())
    {
        return save(report(port));
    }
    S3.stop(layout)?;
    if let Ok(port) = free_port(preferred) {
        let served = serve(port);
        // Otherwise another program took the port while the gateway started.
        if served.is_ok() || free_port(port).is_ok() {
            return served;
        }
    }
    serve(report(free_port(0).context("no free port on loopback")?))
}

/// The URL of the console, whose port the gateway has chosen and logged.
pub fn console(layout: &Layout) -> Option<String> {
    let log = std::fs::read(S3.log(layout)).ok()?;
    let log = String::from_utf8_lossy(&log);
    let (_, line) = log.rsplit_once("serving buckets")?.1.split_once("serving the console")?;
    line.split_whitespace().find(|word| word.starts_with(URL_PREFIX)).map(String::from)
}

fn free_port(port: u16) -> std::io::Result<u16> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, port))?.local_addr()?.port())
}

fn has_key(layout: &Layout, id: &str) -> bool {
    let list =
        |mut command: Command| command.args(["s3", "key", "ls"]).stdout(Stdio::piped()).output();
    nacre(layout).map(list).is_ok_and(|output| {
        output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains(id))
    })
}

/// Runs `nacre s3 user create` or `nacre s3 key create`.
fn create_key(layout: &Layout, noun: &str) -> anyhow::Result<Key> {
    let args = ["s3", noun, "create", USER, "--json"];
    let output = nacre(layout)?.args(args).stdout(Stdio::piped()).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", error.trim().trim_start_matches("nacre: "));
    Ok(serde_json::from_slice(&output.stdout)?)
}
