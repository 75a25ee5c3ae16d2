//! The commands that are supported, their parameters, and Nacre's command for each.

use super::Arguments;
use crate::{Error, Result, equivalents};
use nacre_admin::{Answer as _, Command, auth, fence, mon, osd, pg, pool, status};
use serde_json::Value;

/// One of Nacre's commands.
#[derive(Clone, Copy)]
pub struct Target {
    pub words: &'static str,
    /// Renders the JSON of its reply.
    pub text: fn(&str) -> Result<String>,
}

pub const fn to<C: Command>() -> Target {
    let text = |json: &str| {
        Ok(C::answer(json).map_err(|it| Error::new(libc::EIO, it.to_string()))?.text())
    };
    Target { words: C::WORDS, text }
}

pub struct Row {
    /// The prefix and its aliases, separated by `|`.
    prefixes: &'static str,
    /// Ceph's names in the order of its command line. `a>b` is named `b` in Nacre, `*a` takes all
    /// remaining words, and `-a` is a flag.
    parameters: &'static str,
    pub target: Target,
}

const fn row<C: Command>(prefixes: &'static str, parameters: &'static str) -> Row {
    Row { prefixes, parameters, target: to::<C>() }
}

const ROWS: &[Row] = &[
    row::<auth::Caps>("auth caps", "entity *caps"),
    row::<auth::GetOrCreate>("auth get", "entity"),
    row::<auth::GetOrCreate>("auth get-key|auth print-key|auth print_key", "entity"),
    row::<auth::GetOrCreate>("auth get-or-create", "entity *caps"),
    row::<auth::GetOrCreate>("auth get-or-create-key", "entity *caps"),
    row::<auth::Ls>("auth ls|auth list", ""),
    row::<auth::Rm>("auth rm|auth del", "entity"),
    row::<mon::Dump>("config generate-minimal-conf", ""),
    row::<status::Df>("df", "detail"),
    row::<status::Fsid>("fsid", ""),
    row::<status::Health>("health", "detail"),
    row::<mon::Dump>("mon dump", "epoch>monmap_epoch"),
    row::<fence::Add>("osd blocklist|osd blacklist", "blocklistop>operation addr>client expire"),
    row::<fence::Ls>("osd blocklist ls|osd blacklist ls", ""),
    row::<osd::Df>("osd df", ""),
    row::<osd::Down>("osd down", "*ids"),
    row::<osd::Dump>("osd dump", "epoch"),
    row::<osd::Ls>("osd ls", ""),
    row::<pool::Ls>("osd lspools", ""),
    row::<pg::Locate>("osd map", "pool object nspace>namespace"),
    row::<pool::EnableApplication>("osd pool application enable", "pool app"),
    row::<pool::Create>("osd pool create", "pool pg_num pgp_num pool_type rule"),
    row::<pool::Get>("osd pool get", "pool var"),
    row::<pool::Get>("osd pool get-quota", "pool"),
    row::<pool::Ls>("osd pool ls", "detail"),
    row::<pool::Rename>("osd pool rename", "srcpool>pool destpool>to"),
    row::<pool::Rm>("osd pool rm|osd pool delete", "pool pool2 -yes_i_really_really_mean_it>yes"),
    row::<pool::Set>("osd pool set", "pool var val -yes_i_really_mean_it>yes"),
    row::<pool::SetQuota>("osd pool set-quota", "pool field val"),
    row::<osd::Set>("osd set", "key"),
    row::<osd::Stat>("osd stat", ""),
    row::<osd::Df>("osd status", ""),
    row::<osd::Tree>("osd tree", ""),
    row::<osd::Unset>("osd unset", "key"),
    row::<mon::QuorumStatus>("quorum_status", ""),
    row::<status::Status>("status", ""),
    row::<status::Version>("version", ""),
];

pub fn find(prefix: &str) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.prefixes.split('|').any(|known| known == prefix))
}

struct Parameter {
    name: &'static str,
    ours: &'static str,
    is_flag: bool,
    is_list: bool,
}

impl Row {
    pub fn name(&self) -> &'static str {
        self.prefixes.split('|').next().unwrap_or_default()
    }

    fn parameters(&self) -> impl Iterator<Item = Parameter> {
        self.parameters.split_whitespace().map(|word| {
            let names = word.trim_start_matches(['-', '*']);
            let (name, ours) = names.split_once('>').unwrap_or((names, names));
            Parameter { name, ours, is_flag: word.starts_with('-'), is_list: word.starts_with('*') }
        })
    }

    fn usage(&self) -> String {
        self.parameters().fold(format!("ceph {}", self.name()), |line, it| match it.is_flag {
            true => format!("{line} --{}", it.name.replace('_', "-")),
            false => {
                format!("{line} {}{}", it.name.to_uppercase(), if it.is_list { "..." } else { "" })
            }
        })
    }

    fn unexpected(&self, word: &str) -> Error {
        Error::invalid(format!("unexpected argument '{word}'. Usage: {}", self.usage()))
    }

    /// Gives the arguments Nacre's names. It refuses all others, so that none can override a guard.
    pub fn translate(&self, given: Arguments) -> Result<Arguments> {
        let mut arguments = Arguments::new();
        for (name, value) in given {
            let known =
                self.parameters().find(|it| it.name == name.replace("blacklist", "blocklist"));
            arguments.insert(known.ok_or_else(|| self.unexpected(&name))?.ours.into(), value);
        }
        arguments.retain(|_, value| !value.is_null());
        Ok(arguments)
    }
}

/// One line for each command.
pub fn usage() -> String {
    ROWS.iter().map(|row| row.usage() + "\n").collect()
}

/// The JSON of a command line such as `osd pool get rbd size`.
pub fn from_words(words: &[String]) -> Result<Value> {
    let found =
        (1..=words.len()).rev().find_map(|count| Some((find(&words[..count].join(" "))?, count)));
    let (row, count) = found.ok_or_else(|| equivalents::refusal("ceph", &words.join(" ")))?;
    let mut command = serde_json::json!({"prefix": row.name()});
    let (flags, plain): (Vec<_>, Vec<_>) =
        words[count..].iter().partition(|it| it.starts_with('-'));
    for flag in flags {
        let known = row
            .parameters()
            .find(|it| it.is_flag && format!("__{}", it.name) == flag.replace('-', "_"));
        command[known.ok_or_else(|| row.unexpected(flag))?.name] = true.into();
    }
    let mut plain = plain.into_iter().cloned();
    for parameter in row.parameters().filter(|it| !it.is_flag) {
        command[parameter.name] =
            if parameter.is_list { plain.by_ref().collect() } else { plain.next().into() };
    }
    plain.next().map_or(Ok(command), |word| Err(row.unexpected(&word)))
}
