//! The central configuration.

use crate::text::{Table, wrapped};
use crate::{Answer, Word};
use serde::{Deserialize, Serialize};

/// Sets NAME for WHO: `global`, a kind of daemon, or one entity.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set {
    pub who: String,
    pub name: String,
    pub value: Word<String>,
}

/// Goes back to what holds without that setting.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub who: String,
    pub name: String,
}

/// Shows what WHO runs with: one setting, or all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Get {
    pub who: String,
    pub name: Option<String>,
}

/// The answer to `config get` and `config dump`: one setting if one was named, else a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Settings {
    One(Setting),
    All(Vec<Setting>),
}

/// One setting's value, with the section of the configuration that it comes from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setting {
    pub name: String,
    pub value: String,
    /// Where it is set; `default` if nowhere.
    pub section: String,
}

impl Answer for Settings {
    fn text(&self) -> String {
        let settings = match self {
            Settings::One(setting) => return setting.value.clone(),
            Settings::All(settings) => settings,
        };
        let mut table = Table::new(&["WHO", "NAME", "VALUE"]);
        for Setting { name, value, section } in settings {
            table.row([section, name, value].map(String::clone));
        }
        table.render()
    }
}

/// Shows everything that was set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Dump {}

/// Lists the settings there are.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `config ls`: every setting there is, with its default and its meaning.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Options(pub Vec<Explained>);

/// A setting and its meaning.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Explained {
    pub name: String,
    /// `uint`, `float`, `bool` or `enum`.
    #[serde(rename = "type")]
    pub kind: String,
    pub range: Option<Range>,
    pub default: String,
    /// Kinds of daemon that read it.
    pub services: Vec<String>,
    pub desc: String,
    pub can_update_at_runtime: bool,
}

/// What a setting may be.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Range {
    Numbers([u64; 2]),
    Fractions([f64; 2]),
    Choices(Vec<String>),
}

impl Answer for Options {
    fn text(&self) -> String {
        self.0.iter().map(Explained::text).collect()
    }
}

impl Answer for Explained {
    fn text(&self) -> String {
        format!("{} = {}\n{}", self.name, self.default, wrapped(&self.desc, 4))
    }
}

/// Says what a setting means.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Help {
    pub name: String,
}
