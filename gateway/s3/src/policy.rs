//! Policies of buckets, identities and roles: who may do what, in JSON, as AWS has them. What is
//! not understood here is refused when a policy is stored, not passed over when it is used.
//!
//! A statement counts where its principal, action, resource and conditions all match. One that
//! denies wins over all that allow; where none counts, ownership and ACLs decide.

mod check;
mod condition;
mod kms;
mod pattern;
pub mod pins;
mod principal;
mod unique;

pub use check::{check_key_policy, is_on_object};

use condition::Condition;
pub use kms::KMS_KEY;
use pattern::Pattern;
pub use pattern::Steps;
use principal::{Principal, principals};
pub use principal::{Reach, arn_of};
use serde_json::{Map, Value};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// The `aws:userid` and `aws:PrincipalAccount` of an unsigned request.
pub const ANONYMOUS_ID: &str = "anonymous";

/// What a policy may ask about a request.
pub trait Facts {
    /// The account that asks; `None` for strangers.
    fn user(&self) -> Option<&str>;
    /// The ARN of the user or role that asks, and then that of its session or its OpenID provider.
    fn arns(&self) -> &[String] {
        &[]
    }
    /// The ID of that user or role.
    fn id(&self) -> Option<&str> {
        None
    }
    /// As in `s3:GetObject`.
    fn action(&self) -> &str;
    /// As in `arn:aws:s3:::bucket/key`.
    fn resource(&self) -> &str;
    /// The same with its account, if the ARN omits that.
    fn resource_alias(&self) -> Option<&str> {
        None
    }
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

/// A verdict with its cause.
#[derive(Clone, Copy)]
pub struct Decision {
    pub verdict: Verdict,
    /// The position of the statement. Without one, a denial means that the policy was not usable.
    pub statement: Option<usize>,
    pub reach: Reach,
}

impl Decision {
    pub fn of(verdict: Verdict) -> Decision {
        Decision { verdict, statement: None, reach: Reach::Account }
    }
}

/// What a policy is attached to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Bucket,
    /// A key, session, user, group or role. Such a policy names no principals.
    Identity,
    /// It says who may assume a role, and names no resources.
    Trust,
}

/// Each thread's cache of one kind is emptied when its texts exceed this.
const CACHED_BYTES_MAX: usize = 512 << 10;

#[derive(Debug)]
pub struct Policy {
    statements: Vec<Statement>,
}

#[derive(Debug)]
struct Statement {
    sid: Option<String>,
    allows: bool,
    principals: Vec<Principal>,
    actions: Matches,
    resources: Matches,
    conditions: Vec<Condition>,
    /// A condition operator without keys, which a new policy may not have.
    empty_operator: Option<String>,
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
pub const BLIND: [&str; 5] = [
    "s3:putobject",
    "s3:deleteobject",
    "s3:deleteobjectversion",
    "s3:abortmultipartupload",
    "s3:bypassgovernanceretention",
];

type Parsed<T> = Result<T, String>;

impl Policy {
    /// Reads a policy, or says what is wrong with it.
    #[cfg(test)]
    pub fn parse(text: &str) -> Parsed<Policy> {
        Policy::read(text, Kind::Bucket)
    }

    /// A stored policy, which is parsed only once. `None` if it cannot be read.
    pub fn cached(text: &str, kind: Kind) -> Option<Rc<Policy>> {
        type Cache = (usize, HashMap<String, Option<Rc<Policy>>>);
        thread_local!(static CACHES: RefCell<[Cache; 3]> = RefCell::default());
        CACHES.with_borrow_mut(|caches| {
            let cache = &mut caches[kind as usize];
            if let Some(known) = cache.1.get(text) {
                return known.clone();
            }
            if cache.0 > CACHED_BYTES_MAX {
                *cache = Cache::default();
            }
            cache.0 += text.len();
            let policy = Policy::read(pins::split(text).0, kind).map(|it| Rc::new(it.pin(text)));
            cache.1.entry(text.into()).or_insert(policy.ok()).clone()
        })
    }

    fn read(text: &str, kind: Kind) -> Parsed<Policy> {
        let statement = |value| statement(value, kind);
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
        Ok(Policy { statements })
    }

    /// The one evaluator of all kinds of policy. If `steps` run out, it denies.
    pub fn judge(&self, facts: &dyn Facts, steps: &Steps) -> Decision {
        let (mut decision, action) =
            (Decision::of(Verdict::Silent), facts.action().to_ascii_lowercase());
        for (at, statement) in self.statements.iter().enumerate().take_while(|_| steps.are_left()) {
            let Some(reach) = statement.reach(&action, facts, steps) else { continue };
            if !statement.allows {
                return Decision { verdict: Verdict::Denied, statement: Some(at), reach };
            } else if decision.statement.is_none() || reach > decision.reach {
                decision = Decision { verdict: Verdict::Allowed, statement: Some(at), reach };
            }
        }
        if steps.are_left() { decision } else { Decision::of(Verdict::Denied) }
    }

    /// A statement as messages name it.
    pub fn label(&self, at: usize) -> String {
        let sid = self.statements[at].sid.as_ref().map(|sid| format!(" ({sid:.80})"));
        format!("statement {}{}", at + 1, sid.unwrap_or_default())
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

fn statement(value: &Value, kind: Kind) -> Parsed<Statement> {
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
    let actions = matches(object, "Action", "NotAction", |text| action(text, kind))?;
    // It never applies here, so its service's condition keys need not be known.
    let is_foreign = !actions.negated && actions.texts.iter().all(|text| is_foreign(text));
    let conditions = match object.get("Condition").filter(|_| !is_foreign) {
        None => Vec::new(),
        Some(value) => conditions(value, kind)?,
    };
    let mut operators = object.get("Condition").and_then(Value::as_object).into_iter().flatten();
    let empty = operators.find(|(_, tests)| tests.as_object().is_some_and(Map::is_empty));

    if conditions.iter().any(Condition::is_of_existing) {
        let steps = Steps::default();
        if let Some(blind) = BLIND.iter().find(|action| actions.has(action, None, &steps)) {
            return Err(format!("s3:ExistingObjectTag cannot be used with {blind}"));
        }
    }
    Ok(Statement {
        sid: object
            .get("Sid")
            .and_then(Value::as_str)
            .filter(|sid| !sid.is_empty())
            .map(String::from),
        allows,
        principals: match (object.get("Principal"), kind != Kind::Identity) {
            (Some(value), true) => principals(value, kind)?,
            (None, false) => vec![Principal::Everybody],
            (None, true) => return Err("each Statement requires a Principal".into()),
            // Ceph accepts it, and it can only mean the policy's holder.
            (Some(value), false) if allows && value == "*" => vec![Principal::Everybody],
            (Some(_), false) => {
                return Err(
                    "the policy of an access key, session, user, group or role has no Principal"
                        .into(),
                );
            }
        },
        actions,
        resources: match kind {
            Kind::Trust if object.keys().any(|name| name.ends_with("Resource")) => {
                return Err("a trust policy has no Resource".into());
            }
            Kind::Trust => Matches { patterns: Vec::new(), texts: Vec::new(), negated: true },
            _ => matches(object, "Resource", "NotResource", |text| resource(text, kind))?,
        },
        conditions,
        empty_operator: empty.map(|(operator, _)| operator.clone()),
    })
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

/// Whether an action, or the end of an ARN, is of one of these services.
fn is_of(text: &str, services: &str) -> bool {
    text.split_once(':')
        .is_some_and(|(own, _)| services.split(' ').any(|it| it.eq_ignore_ascii_case(own)))
}

/// Policies that were written for AWS or MinIO often also allow these services.
fn is_foreign(text: &str) -> bool {
    is_of(
        text,
        "admin athena cloudwatch dynamodb ec2 glue kms lakeformation logs s3-object-lambda \
         s3express s3tables sns sqs",
    )
}

fn action(text: &str, kind: Kind) -> Parsed<Pattern> {
    let (fits, what) = match kind {
        Kind::Bucket => (is_of(text, "s3"), "an S3 action"),
        Kind::Identity => {
            (is_of(text, "s3 iam sts") || is_foreign(text), "an S3, IAM or STS action")
        }
        Kind::Trust => (is_of(text, "sts"), "an STS action"),
    };
    match (fits || text == "*") && !text.contains('$') {
        true => Pattern::parse(&text.to_ascii_lowercase()),
        false => Err(format!("'{text}' is not {what}")),
    }
}

fn resource(text: &str, kind: Kind) -> Parsed<Pattern> {
    let service = text.strip_prefix("arn:aws:").filter(|_| kind == Kind::Identity);
    let is_other = service.is_some_and(|rest| rest.starts_with("iam:") || is_foreign(rest));
    match text.starts_with("arn:aws:s3:::") || text == "*" || is_other {
        true => Pattern::parse(text),
        false => Err(format!("invalid resource '{text}': use arn:aws:s3:::BUCKET/KEY")),
    }
}

/// `{OPERATOR: {KEY: VALUES}}`
fn conditions(value: &Value, kind: Kind) -> Parsed<Vec<Condition>> {
    let mut all = Vec::new();
    for (operator, tests) in value.as_object().ok_or("Condition must be a JSON object")? {
        let tests = tests
            .as_object()
            .ok_or_else(|| format!("the value of {operator} must be a JSON object"))?;
        for (key, values) in tests {
            all.push(Condition::parse(operator, key, &strings(values)?, kind)?);
        }
    }
    Ok(all)
}

impl Statement {
    /// How closely it names the sender, if it applies to the request.
    fn reach(&self, action: &str, facts: &dyn Facts, steps: &Steps) -> Option<Reach> {
        let reach = self.principals.iter().filter_map(|it| it.reach(facts, self.allows)).max()?;
        let names = |resource| {
            self.resources.patterns.iter().any(|it| it.matches(resource, Some(facts), steps))
        };
        let applies = self.actions.has(action, None, steps)
            && (names(facts.resource()) || facts.resource_alias().is_some_and(names))
                != self.resources.negated
            && self.conditions.iter().all(|condition| condition.holds(facts, self.allows, steps));
        applies.then_some(reach)
    }
}

impl Matches {
    fn has(&self, text: &str, facts: Option<&dyn Facts>, steps: &Steps) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(text, facts, steps)) != self.negated
    }
}

#[cfg(test)]
mod tests;
