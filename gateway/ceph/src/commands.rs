//! Ceph's monitor commands, for `rados_mon_command` and the program `ceph`.
//!
//! Each is translated to one of Nacre's and sent with [`Cluster::command`], so Nacre's guards apply.
//! JSON replies have Ceph's fields where Nacre has the thing. Plain text is mostly Nacre's own.

mod auth;
mod replies;
mod table;

pub use auth::translate_caps;
pub use table::{from_words, usage};

use crate::{Error, Result, equivalents};
use bytes::Bytes;
use nacre_client::Cluster;
use serde_json::{Map, Value};

type Arguments = Map<String, Value>;

#[derive(Clone, Debug, Default)]
pub struct Output {
    pub data: Vec<u8>,
    /// What was done, in words.
    pub status: String,
}

/// A reply in both formats.
#[derive(Default)]
struct Reply {
    json: Value,
    text: String,
    status: String,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Format {
    Plain,
    Json,
    PrettyJson,
}

impl Format {
    pub fn parse(name: Option<&str>) -> Result<Format> {
        match name.unwrap_or_default() {
            "" | "plain" => Ok(Format::Plain),
            "json" => Ok(Format::Json),
            "json-pretty" => Ok(Format::PrettyJson),
            other => {
                Err(Error::unsupported(format!("the format '{other}' is not supported: use json")))
            }
        }
    }

    pub fn render(self, json: &Value, text: String) -> String {
        match self {
            Format::Plain => text,
            _ if json.is_null() => String::new(),
            Format::Json => format!("{json}\n"),
            Format::PrettyJson => format!("{json:#}\n"),
        }
    }
}

/// Runs a command such as `{"prefix": "df", "format": "json"}`. An unknown one gives `EINVAL`.
pub async fn run(cluster: &Cluster, json: &str, input: Bytes) -> Result<Output> {
    send(cluster, json, input).await.map_err(|error| match error.errno {
        // Ceph keeps `EPERM` for a missing confirmation. Nacre's monitors have one code for both.
        libc::EPERM if error.message.contains("that needs mon") => {
            Error { errno: libc::EACCES, ..error }
        }
        _ => error,
    })
}

async fn send(cluster: &Cluster, json: &str, input: Bytes) -> Result<Output> {
    let mut given: Arguments = serde_json::from_str(json)
        .map_err(|error| Error::invalid(format!("the command is not a JSON object: {error}")))?;
    let format = Format::parse(take(&mut given, "format").as_deref())?;
    let prefix =
        take(&mut given, "prefix").ok_or_else(|| Error::invalid("the command has no prefix"))?;
    let row = table::find(&prefix).ok_or_else(|| equivalents::refusal("ceph", &prefix))?;
    if !input.is_empty() {
        return Err(Error::unsupported(format!("'{prefix}' takes no input")));
    }
    let mut arguments = row.translate(given)?;
    let reply = match row.name() {
        name if name.starts_with("auth get") => auth::issue(cluster, name, arguments).await?,
        name => {
            let wanted_epoch = take(&mut arguments, "monmap_epoch");
            let target = adapt(row, &mut arguments)?;
            arguments.insert("prefix".into(), target.words.into());
            let sent = cluster.command(Value::Object(arguments).to_string(), input).await?;
            let text = (target.text)(&sent.json)?;
            let json = serde_json::from_str(&sent.json).unwrap_or_default();
            let mut reply = Reply { json, text, status: sent.message };
            if wanted_epoch.is_some_and(|epoch| epoch.parse().ok() != reply.json["epoch"].as_u64())
            {
                return Err(Error::new(libc::ENOENT, "only the current monmap is available"));
            }
            replies::adapt(cluster, name, &mut reply).await?;
            if !reply.text.is_empty() && !reply.text.ends_with('\n') {
                reply.text.push('\n');
            }
            reply
        }
    };
    Ok(Output { data: format.render(&reply.json, reply.text).into(), status: reply.status })
}

/// Removes an argument, and returns it as text.
fn take(arguments: &mut Arguments, name: &str) -> Option<String> {
    match arguments.remove(name)? {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

/// Converts the arguments that differ in more than their name. Returns the command to send.
fn adapt(row: &table::Row, arguments: &mut Arguments) -> Result<table::Target> {
    if arguments.get("detail").is_some_and(|word| word == "detail") {
        arguments.insert("detail".into(), true.into());
    }
    match row.name() {
        "auth caps" => {
            let caps =
                auth::caps(arguments)?.ok_or_else(|| Error::invalid("the caps are missing"))?;
            arguments.insert("caps".into(), caps.into_iter().collect());
        }
        "osd lspools" => drop(arguments.insert("detail".into(), true.into())),
        "osd blocklist" => match take(arguments, "operation").as_deref() {
            Some("add") => {
                // Ceph's duration is a fraction, also when it is whole.
                if let Some(seconds) = arguments.get("expire").and_then(Value::as_f64) {
                    arguments.insert("expire".into(), seconds.ceil().to_string().into());
                }
            }
            Some("rm") => return Ok(table::to::<nacre_admin::fence::Rm>()),
            _ => return Err(Error::invalid("'osd blocklist' is followed by add, rm or ls")),
        },
        "osd pool create" => {
            let count = take(arguments, "pg_num");
            if take(arguments, "pgp_num").is_some_and(|placed| Some(placed) != count)
                || take(arguments, "pool_type").is_some_and(|kind| kind != "replicated")
                || count.as_deref() == Some("erasure")
            {
                let text = "this creates only replicated pools whose pgp_num equals pg_num: use `nacre pool create`";
                return Err(Error::unsupported(text));
            }
            arguments.insert("pg_num".into(), count.filter(|count| count != "0").into());
        }
        "osd pool set-quota" if arguments.get("field").is_some_and(|it| it == "max_bytes") => {
            let size = take(arguments, "val").unwrap_or_default();
            arguments.insert("val".into(), parse_size(&size, 1)?.into());
        }
        _ => {}
    }
    Ok(row.target)
}

/// Reads a whole number with a binary unit. Without a unit, it counts `bare_bytes`.
pub fn parse_size(text: &str, bare_bytes: u64) -> Result<u64> {
    let bytes = match text.parse::<u64>() {
        Ok(number) => number.checked_mul(bare_bytes),
        Err(_) => nacre_types::parse_size(text)
            .ok()
            .filter(|_| !text.contains('.') && text.ends_with(char::is_alphabetic)),
    };
    bytes.ok_or_else(|| Error::invalid(format!("'{text}' is not a size such as 512M or 10G")))
}
