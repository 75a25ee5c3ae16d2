//! Machines that join the cluster by a token.

use crate::auth::Mon;
use crate::text::{Table, list, outline, utc};
use crate::{Answer, Word};
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};

/// Makes a token, whose secret the monitors know only by its proof.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add {
    /// 8 hexadecimal digits.
    pub id: String,
    /// 64 hexadecimal digits.
    pub proof: String,
    /// How long it is good for; an hour unless given.
    pub seconds: Option<u64>,
    /// By how many machines; one unless given.
    pub uses: Option<u64>,
    /// Whether such a machine may become a monitor.
    #[serde(default)]
    pub monitor: bool,
}

/// The answer to `host add`: when the join token ends, in wall milliseconds, and the monitors to
/// show it to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Added {
    pub until_ms: u64,
    /// Addresses.
    pub mons: Vec<String>,
}

impl Answer for Added {}

/// Lists the tokens there are, and who used them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `host ls`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tokens(pub Vec<Token>);

/// A join token as `host ls` shows it: neither its secret nor its proof is told.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Token {
    pub id: String,
    pub until_ms: u64,
    /// Machines that may still use it.
    pub left: u64,
    pub monitor: bool,
    pub used_by: Vec<String>,
}

impl Answer for Tokens {
    fn text(&self) -> String {
        let mut table = Table::new(&["TOKEN", "USES LEFT", "USED BY", "EXPIRES"]);
        for token in &self.0 {
            table.row([
                token.id.clone(),
                token.left.to_string(),
                list(&token.used_by),
                utc(token.until_ms),
            ]);
        }
        table.render()
    }
}

/// Makes a token useless, and takes back what it opened.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Withdraw {
    pub id: String,
}

/// Asked by a monitor for a machine that showed it a token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Join {
    pub id: String,
    pub proof: String,
    /// The machine's name.
    pub host: String,
    /// New, and named after the token.
    pub entity: Word<EntityName>,
    /// A signing request, in PEM.
    pub csr: Option<String>,
}

/// What the machine needs to add its daemons.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Admitted {
    pub entity: Word<EntityName>,
    pub fsid: String,
    /// The cluster's CA, in PEM.
    pub ca: String,
    pub cert: Option<String>,
    pub mons: Vec<Mon>,
}

impl Answer for Admitted {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// Said by such a machine once its daemons run: its entity goes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Joined {}
