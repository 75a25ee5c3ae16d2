//! Bucket policies: who may do what, in JSON, as AWS has them. What is not understood here is
//! refused when a policy is stored, not passed over when it is used.
//!
//! A statement counts where its principal, action, resource and conditions all match. One that
//! denies wins over all that allow; where none counts, ownership and ACLs decide.

mod check;
mod condition;
mod kms;
mod pattern;
mod unique;

pub use check::check_key_policy;

use condition::Condition;
pub use kms::KMS_KEY;
use pattern::{Pattern, Steps};
use serde_json::{Map, Value};

/// The `aws:userid` and `aws:PrincipalAccount` of an unsigned request.
pub const ANONYMOUS_ID: &str = "anonymous";

/// What a policy may ask about a request.
pub trait Facts {
    /// The account that asks; `None` for strangers.
    fn user(&self) -> Option<&str>;
    /// As in `s3:GetObject`.
    fn action(&self) -> &str;
    /// As in `arn:aws:s3:::bucket/key`.
    fn resource(&self) -> &str;
    /// Values of a condition key: none where it does not apply.
    fn values(&self, key: &str) -> Vec<String>;
    /// Other spellings of a key's single value. For a tag: the values of tags whose names differ
    /// only in case.
    fn aliases(&self, _key: &str) -> Vec<String> {
        Vec::new()
    }
}

/// What a policy says of one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Denied,
    Allowed,
    /// It says nothing of that.
    Silent,
}

/// A bucket's policy, parsed for one request: all its judgments share one budget of steps.
#[derive(Debug)]
pub struct Policy {
    statements: Vec<Statement>,
    steps: Steps,
}

#[derive(Debug)]
struct Statement {
    allows: bool,
    principals: Vec<Principal>,
    actions: Matches,
    resources: Matches,
    conditions: Vec<Condition>,
    /// A condition operator without keys, which a new policy may not have.
    empty_operator: Option<String>,
}

#[derive(PartialEq, Eq, Debug)]
enum Principal {
    Everybody,
    User(String),
}

/// A list of patterns, or all that is not in it.
#[derive(Debug)]
struct Matches {
    patterns: Vec<Pattern>,
    /// As the author wrote them.
    texts: Vec<String>,
    negated: bool,
}

/// Actions on objects that are judged before anybody has looked at the object.
const BLIND: [&str; 5] = [
    "s3:putobject",
    "s3:deleteobject",
    "s3:deleteobjectversion",
    "s3:abortmultipartupload",
    "s3:bypassgovernanceretention",
];

type Parsed<T> = Result<T, String>;

impl Policy {
    /// Reads a policy, or says what is wrong with it.
    pub fn parse(text: &str) -> Parsed<Policy> {
        Policy::read(text, true)
    }

    /// The same for the policy of an access key or a session, which names no principals.
    pub fn parse_of_key(text: &str) -> Parsed<Policy> {
        Policy::read(text, false)
    }

    fn read(text: &str, has_principals: bool) -> Parsed<Policy> {
        let statement = |value| statement(value, has_principals);
        let value: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let object = value.as_object().ok_or("the policy must be a JSON object")?;
        known(object, &["Version", "Id", "Statement"])?;
        let version = object.get("Version").map_or(Some("2008-10-17"), Value::as_str);
        if !matches!(version, Some("2008-10-17" | "2012-10-17")) {
            return Err("Version must be 2012-10-17 or 2008-10-17".into());
        }
        let statements = match object.get("Statement") {
            Some(Value::Array(all)) => all.iter().map(statement).collect::<Parsed<Vec<_>>>()?,
            Some(one) => vec![statement(one)?],
            None => Vec::new(),
        };
        if statements.is_empty() {
            return Err("the policy has no Statement".into());
        }
        Ok(Policy { statements, steps: Steps::default() })
    }

    /// One that takes too long denies: whoever reads it does so once for each request.
    pub fn judge(&self, facts: &dyn Facts) -> Verdict {
        let mut verdict = Verdict::Silent;
        for statement in &self.statements {
            if !self.steps.are_left() {
                break;
            }
            match statement.counts(facts, &self.steps) {
                true if !statement.allows => return Verdict::Denied,
                true => verdict = Verdict::Allowed,
                false => {}
            }
        }
        if self.steps.are_left() { verdict } else { Verdict::Denied }
    }

    /// Whether it allows strangers anything, wherever they are.
    pub fn is_public(&self) -> bool {
        let is_public = |statement: &Statement| {
            statement.allows
                && statement.principals.contains(&Principal::Everybody)
                && !statement.conditions.iter().any(Condition::is_narrow)
        };
        self.statements.iter().any(is_public)
    }
}

fn known(object: &Map<String, Value>, names: &[&str]) -> Parsed<()> {
    match object.keys().find(|name| !names.contains(&name.as_str())) {
        Some(name) => Err(format!("the policy element '{name}' is not supported")),
        None => Ok(()),
    }
}

/// One string, or a list of them.
fn strings(value: &Value) -> Parsed<Vec<String>> {
    let one = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("the policy value {value} is not a string")),
    };
    match value {
        Value::Array(all) => all.iter().map(one).collect(),
        value => Ok(vec![one(value)?]),
    }
}

fn statement(value: &Value, has_principals: bool) -> Parsed<Statement> {
    let object = value.as_object().ok_or("each Statement must be a JSON object")?;
    if object.contains_key("NotPrincipal") {
        return Err("NotPrincipal is not supported: use Principal".into());
    }
    let names = ["Sid", "Effect", "Principal", "Action", "NotAction", "Resource", "NotResource"];
    known(object, &[&names[..], &["Condition"]].concat())?;
    let allows = match object.get("Effect").and_then(Value::as_str) {
        Some("Allow") => true,
        Some("Deny") => false,
        _ => return Err("Effect must be Allow or Deny".into()),
    };
    let conditions = match object.get("Condition") {
        None => Vec::new(),
        Some(value) => conditions(value)?,
    };
    let mut operators = object.get("Condition").and_then(Value::as_object).into_iter().flatten();
    let empty = operators.find(|(_, tests)| tests.as_object().is_some_and(Map::is_empty));
    let actions = matches(object, "Action", "NotAction", action)?;
    if conditions.iter().any(Condition::is_of_existing) {
        let steps = Steps::default();
        if let Some(blind) = BLIND.iter().find(|action| actions.has(action, None, &steps)) {
            return Err(format!("s3:ExistingObjectTag cannot be used with {blind}"));
        }
    }
    Ok(Statement {
        allows,
        principals: match (object.get("Principal"), has_principals) {
            (Some(value), true) => principals(value)?,
            (None, false) => vec![Principal::Everybody],
            (None, true) => return Err("each Statement requires a Principal".into()),
            (Some(_), false) => {
                return Err("the policy of an access key or a session has no Principal".into());
            }
        },
        actions,
        resources: matches(object, "Resource", "NotResource", resource)?,
        conditions,
        empty_operator: empty.map(|(operator, _)| operator.clone()),
    })
}

fn principals(value: &Value) -> Parsed<Vec<Principal>> {
    let names = match value {
        Value::String(all) if all == "*" => return Ok(vec![Principal::Everybody]),
        Value::Object(object) => {
            known(object, &["AWS", "CanonicalUser"])?;
            let lists = object.values().map(strings).collect::<Parsed<Vec<_>>>()?;
            lists.concat()
        }
        _ => return Err("Principal must be \"*\" or {\"AWS\": ACCOUNTS}".into()),
    };
    match names.is_empty() {
        true => Err("each Statement requires a Principal".into()),
        false => names.iter().map(|name| principal(name)).collect(),
    }
}

/// The value of `aws:PrincipalArn` for an account.
pub fn arn_of(user: &str) -> String {
    format!("arn:aws:iam:::user/{user}")
}

/// An account as `NAME`, `arn:aws:iam::NAME:root`, or `arn:aws:iam:::user/NAME`.
fn principal(name: &str) -> Parsed<Principal> {
    let user = match name.strip_prefix("arn:aws:iam::").map(|rest| rest.split_once(':')) {
        None if name == "*" => return Ok(Principal::Everybody),
        None => name,
        Some(Some((account, "root"))) => account,
        Some(Some(("", user))) => user.strip_prefix("user/").unwrap_or_default(),
        Some(_) => "",
    };
    // A denial for somebody whom there cannot be here would do nothing.
    match user.is_empty() || user.contains([':', '/', '*', '?']) {
        true => Err(format!("invalid principal '{name}': use NAME or arn:aws:iam:::user/NAME")),
        false => Ok(Principal::User(user.into())),
    }
}

fn matches(
    object: &Map<String, Value>,
    name: &str,
    other: &str,
    parse: impl Fn(&str) -> Parsed<Pattern>,
) -> Parsed<Matches> {
    let (value, negated) = match (object.get(name), object.get(other)) {
        (Some(value), None) => (value, false),
        (None, Some(value)) => (value, true),
        _ => return Err(format!("each Statement requires exactly one of {name} and {other}")),
    };
    let texts = strings(value)?;
    let patterns = texts.iter().map(|text| parse(text)).collect::<Parsed<Vec<_>>>()?;
    match patterns.is_empty() {
        true => Err(format!("{name} is empty")),
        false => Ok(Matches { patterns, texts, negated }),
    }
}

fn action(text: &str) -> Parsed<Pattern> {
    match text.get(..3).is_some_and(|service| service.eq_ignore_ascii_case("s3:")) || text == "*" {
        true if !text.contains('$') => Pattern::parse(&text.to_ascii_lowercase()),
        _ => Err(format!("'{text}' is not an S3 action")),
    }
}

fn resource(text: &str) -> Parsed<Pattern> {
    match text.starts_with("arn:aws:s3:::") || text == "*" {
        true => Pattern::parse(text),
        false => Err(format!("invalid resource '{text}': use arn:aws:s3:::BUCKET/KEY")),
    }
}

/// `{OPERATOR: {KEY: VALUES}}`
fn conditions(value: &Value) -> Parsed<Vec<Condition>> {
    let mut all = Vec::new();
    for (operator, tests) in value.as_object().ok_or("Condition must be a JSON object")? {
        let tests = tests
            .as_object()
            .ok_or_else(|| format!("the value of {operator} must be a JSON object"))?;
        for (key, values) in tests {
            all.push(Condition::parse(operator, key, &strings(values)?)?);
        }
    }
    Ok(all)
}

impl Statement {
    fn counts(&self, facts: &dyn Facts, steps: &Steps) -> bool {
        let is_meant = |principal: &Principal| match principal {
            Principal::Everybody => true,
            Principal::User(name) => facts.user() == Some(name),
        };
        self.principals.iter().any(is_meant)
            && self.actions.has(&facts.action().to_ascii_lowercase(), facts.user(), steps)
            && self.resources.has(facts.resource(), facts.user(), steps)
            && self.conditions.iter().all(|condition| condition.holds(facts, self.allows, steps))
    }
}

impl Matches {
    fn has(&self, text: &str, user: Option<&str>, steps: &Steps) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(text, user, steps)) != self.negated
    }
}

#[cfg(test)]
mod tests;
