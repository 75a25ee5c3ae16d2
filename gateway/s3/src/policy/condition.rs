//! Conditions of a statement: `{OPERATOR: {KEY: VALUES}}`.

use super::kms::{KMS_KEY, is_ambiguous, name_pattern};
use super::pattern::{Pattern, Steps};
use super::{Facts, Kind};
use crate::describe::unescape;
use crate::origin::Network;
use std::cmp::Ordering;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Keys that requests have values for; those that end with `/` go on with the name of a tag.
const KEYS: [&str; 41] = [
    "aws:CurrentTime",
    "aws:EpochTime",
    "aws:PrincipalAccount",
    "aws:PrincipalArn",
    "aws:Referer",
    "aws:SecureTransport",
    "aws:SourceIp",
    "aws:UserAgent",
    "aws:userid",
    "aws:username",
    "s3:authType",
    "s3:if-match",
    "s3:if-none-match",
    "s3:ObjectCreationOperation",
    "s3:object-lock-remaining-retention-days",
    "s3:signatureversion",
    "s3:ExistingObjectTag/",
    "s3:RequestObjectTag/",
    "s3:RequestObjectTagKeys",
    "s3:VersionId",
    "s3:delimiter",
    "s3:max-keys",
    "s3:prefix",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-retain-until-date",
    "s3:x-amz-acl",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-server-side-encryption",
    KMS_KEY,
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-tagging",
    "s3:x-amz-website-redirect-location",
];

/// Gateways below level 3 do not know these.
const LATER_KEYS: [&str; 18] = [
    "aws:PrincipalIsAWSService",
    "aws:PrincipalTag/",
    "aws:PrincipalType",
    "aws:RequestTag/",
    "aws:ResourceAccount",
    "aws:ResourceTag/",
    "aws:TagKeys",
    "aws:TokenIssueTime",
    "aws:ViaAWSService",
    "iam:PolicyARN",
    "iam:ResourceTag/",
    "s3:ResourceAccount",
    "s3:ResourceTag/",
    "s3:signatureAge",
    "s3:TlsVersion",
    "sts:ExternalId",
    "sts:RoleSessionName",
    "sts:SourceIdentity",
];

pub fn is_known(key: &str) -> bool {
    [&KEYS[..], &LATER_KEYS, &crate::auth::CLAIMS].iter().any(|keys| is_among(keys, key))
}

fn is_among(keys: &[&str], key: &str) -> bool {
    let same = |known: &&str| match known.strip_suffix('/') {
        Some(_) => key.len() > known.len() && key.starts_with(*known),
        None => known.eq_ignore_ascii_case(key),
    };
    keys.iter().any(same)
}

/// What a value of a request is compared with.
#[derive(Debug)]
enum Wanted {
    Text(Pattern),
    /// In small letters.
    AnyCase(Pattern),
    Number(f64, Vec<Ordering>),
    Time(OffsetDateTime, Vec<Ordering>),
    Network(Network),
}

#[derive(PartialEq, Eq, Debug)]
enum Of {
    /// Of a key's only value.
    One,
    All,
    Any,
}

/// One test of a statement: a key of the request, compared by an operator with a list of values.
#[derive(Debug)]
pub struct Condition {
    pub key: String,
    wanted: Vec<Wanted>,
    of: Of,
    negated: bool,
    /// It holds where the request has no such value.
    if_exists: bool,
    /// It is about that alone: whether there is a value.
    presence: Option<bool>,
    /// Why a new policy may not have it.
    mistake: Option<String>,
}

use Ordering::{Equal, Greater, Less};

fn number(text: &str, orderings: &[Ordering]) -> Result<Wanted, String> {
    let number =
        text.parse().map_err(|_| format!("the condition value '{text}' is not a number"))?;
    Ok(Wanted::Number(number, orderings.to_vec()))
}

fn time(text: &str) -> Option<OffsetDateTime> {
    match text.parse() {
        Ok(seconds) => OffsetDateTime::from_unix_timestamp(seconds).ok(),
        Err(_) => OffsetDateTime::parse(text, &Rfc3339).ok(),
    }
}

fn date(text: &str, orderings: &[Ordering]) -> Result<Wanted, String> {
    let time = time(text).ok_or_else(|| {
        format!("the condition value '{text}' is not a date such as 2030-01-31T00:00:00Z")
    })?;
    Ok(Wanted::Time(time, orderings.to_vec()))
}

fn network(text: &str) -> Result<Wanted, String> {
    text.parse().map(Wanted::Network).map_err(|why| format!("the condition value {why}"))
}

/// A policy's value, in the spellings by which requests are judged.
fn canonical(key: &str, text: &str) -> Vec<String> {
    match key.to_ascii_lowercase().as_str() {
        // Requests are judged by their master key's name, however they spell it.
        KMS_KEY => vec![name_pattern(text).into()],
        "s3:versionid" if crate::version::parse(text).is_ok() => vec![text.to_ascii_lowercase()],
        // It may be written as the key is, or percent-encoded as the header is.
        "s3:x-amz-copy-source" => {
            let mut encoded = text.replace('+', "%2B");
            for (escape, literal) in [("%24", "${$}"), ("%2A", "${*}"), ("%3F", "${?}")] {
                encoded = encoded.replace(escape, literal).replace(&escape.to_lowercase(), literal);
            }
            let decoded = unescape(&encoded).filter(|decoded| decoded != text);
            let sources = [text].into_iter().chain(decoded.as_deref());
            sources.map(|source| source.strip_prefix('/').unwrap_or(source).to_string()).collect()
        }
        _ => vec![text.into()],
    }
}

/// What keeps a condition that parses from matching as its author meant.
fn mistake(operator: &str, key: &str, values: &[String]) -> Option<String> {
    if values.is_empty() {
        return Some(format!("the condition on '{key}' has no values"));
    }
    values.iter().find_map(|value| {
        if operator == "Bool" && value.to_lowercase().parse::<bool>().is_err() {
            Some(format!("the condition value '{value}' is not true or false"))
        } else if operator.starts_with("Numeric") && !value.parse().is_ok_and(f64::is_finite) {
            Some(format!("the condition value '{value}' is not a finite number"))
        } else if key.eq_ignore_ascii_case(KMS_KEY) && is_ambiguous(value) {
            Some(format!(
                "the KMS key pattern '{value}' is ambiguous: write NAME, alias/NAME or an ARN that \
                 ends with key/NAME, where NAME may have wildcards but no slash"
            ))
        } else {
            None
        }
    })
}

impl Condition {
    /// Reads one key under an operator. The error says, for the policy's author, which key,
    /// operator or value is not understood.
    pub fn parse(
        operator: &str,
        key: &str,
        values: &[String],
        kind: Kind,
    ) -> Result<Condition, String> {
        // The claims in a trust policy are checked against its providers when it is stored.
        if !is_known(key) && kind != Kind::Trust {
            return Err(format!("the condition key '{key}' is not supported"));
        }
        let (of, base) = match operator.split_once(':') {
            None => (Of::One, operator),
            Some(("ForAllValues", base)) => (Of::All, base),
            Some(("ForAnyValue", base)) => (Of::Any, base),
            Some(_) => return Err(format!("unsupported condition operator '{operator}'")),
        };
        let (base, if_exists) = match base.strip_suffix("IfExists") {
            Some(base) => (base, true),
            None => (base, false),
        };
        let negated = base.contains("Not");
        let mistake = mistake(base, key, values);
        let values = &values.iter().flat_map(|text| canonical(key, text)).collect::<Vec<_>>()[..];
        let lower = |text: &str| Pattern::exact(&text.to_lowercase()).map(Wanted::AnyCase);
        let mut presence = None;
        let parse = |text: &String| match base {
            "StringEquals" | "StringNotEquals" => Pattern::exact(text).map(Wanted::Text),
            "StringLike" | "StringNotLike" | "ArnLike" | "ArnEquals" | "ArnNotLike"
            | "ArnNotEquals" => Pattern::parse(text).map(Wanted::Text),
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" | "Bool" => lower(text),
            "NumericEquals" | "NumericNotEquals" => number(text, &[Equal]),
            "NumericLessThan" => number(text, &[Less]),
            "NumericLessThanEquals" => number(text, &[Less, Equal]),
            "NumericGreaterThan" => number(text, &[Greater]),
            "NumericGreaterThanEquals" => number(text, &[Greater, Equal]),
            "DateEquals" | "DateNotEquals" => date(text, &[Equal]),
            "DateLessThan" => date(text, &[Less]),
            "DateLessThanEquals" => date(text, &[Less, Equal]),
            "DateGreaterThan" => date(text, &[Greater]),
            "DateGreaterThanEquals" => date(text, &[Greater, Equal]),
            "IpAddress" | "NotIpAddress" => network(text),
            _ => Err(format!("unsupported condition operator '{operator}'")),
        };
        let wanted = match (base, values) {
            ("Null", [value]) if value == "true" || value == "false" => {
                presence = Some(value == "false");
                Vec::new()
            }
            _ => values.iter().map(parse).collect::<Result<_, _>>()?,
        };
        Ok(Condition { key: key.into(), wanted, of, negated, if_exists, presence, mistake })
    }

    /// Refuses what only a policy that is stored already may have.
    pub fn check_new(&self) -> Result<(), String> {
        self.mistake.clone().map_or(Ok(()), Err)
    }

    /// Whether a request passes the test. Once `steps` have run out the answer means nothing, and
    /// the policy denies.
    pub fn holds(&self, facts: &dyn Facts, allows: bool, steps: &Steps) -> bool {
        if !steps.are_left() {
            return false;
        }
        let values = facts.values(&self.key);
        // An unverified address or an ambiguous user name may be true or absent. The worse case counts.
        let name = self.key.rsplit(':').next().unwrap_or_default();
        let is_tag = (self.key.split_once('/'))
            .is_some_and(|(kind, _)| kind.contains(':') && kind.to_lowercase().ends_with("tag"));
        if !is_tag && ["email", "username"].iter().any(|it| it.eq_ignore_ascii_case(name)) {
            let doubtful = facts.aliases(&self.key);
            let holds = self.holds_for(&values, &[], facts, steps);
            return match holds == allows && !doubtful.is_empty() {
                true => self.holds_for(&doubtful, &[], facts, steps),
                false => holds,
            };
        }
        // A tag whose name differs in case can take access away, but never grants it. So can
        // the other ARN of a user or role.
        let is_inverted = self.negated || self.presence == Some(false);
        let is_of_member =
            self.key.eq_ignore_ascii_case("aws:PrincipalArn") && !facts.arns().is_empty();
        let aliases = match (self.key.contains('/') || is_of_member) && allows != is_inverted {
            true => Vec::new(),
            false => facts.aliases(&self.key),
        };
        self.holds_for(&values, &aliases, facts, steps)
    }

    fn holds_for(
        &self,
        values: &[String],
        aliases: &[String],
        facts: &dyn Facts,
        steps: &Steps,
    ) -> bool {
        steps.take(values.iter().chain(aliases).map(String::len).sum::<usize>() + 16);
        if let Some(presence) = self.presence {
            return presence != (values.is_empty() && aliases.is_empty());
        }
        let is_wanted =
            |value: &String| self.wanted.iter().any(|wanted| wanted.matches(value, facts, steps));
        if aliases.iter().any(is_wanted) {
            return !self.negated;
        }
        let matches = |value: &String| is_wanted(value) != self.negated;
        match self.of {
            Of::All => values.iter().all(matches),
            Of::Any if values.is_empty() => self.if_exists,
            Of::Any => values.iter().any(matches),
            // Nothing is not what is not wanted.
            Of::One if values.is_empty() => self.if_exists || self.negated,
            // A claim such as `groups` matches if one of its values does.
            Of::One if values.len() > 1 && !self.negated && self.is_later() => {
                values.iter().any(matches)
            }
            Of::One => values.iter().all(matches),
        }
    }

    pub fn is_later(&self) -> bool {
        !is_among(&KEYS, &self.key)
    }

    /// Whether it is about tags of the object that is there.
    pub fn is_of_existing(&self) -> bool {
        self.key.to_ascii_lowercase().starts_with("s3:existingobjecttag/")
    }

    /// Whether it lets only some have what a statement gives to all.
    pub fn is_narrow(&self) -> bool {
        let is_small = |wanted: &Wanted| match wanted {
            Wanted::Network(network) => network.is_small(),
            Wanted::Text(pattern) => pattern.is_fixed() && !pattern.can_match(super::ANONYMOUS_ID),
            _ => false,
        };
        let key = self.key.to_ascii_lowercase();
        let says_who = ["aws:sourceip", "aws:username", "aws:userid"].contains(&&*key)
            || ["aws:principalarn", "aws:principalaccount"].contains(&&*key);
        // One of all values holds where there is none.
        let asks = !self.negated && !self.if_exists && self.of != Of::All;
        says_who && asks && !self.wanted.is_empty() && self.wanted.iter().all(is_small)
    }
}

impl Wanted {
    fn matches(&self, value: &str, facts: &dyn Facts, steps: &Steps) -> bool {
        if !steps.take(value.len() + 1) {
            return false;
        }
        match self {
            Wanted::Text(pattern) => pattern.matches(value, Some(facts), steps),
            Wanted::AnyCase(pattern) => pattern.matches_lower(value, facts, steps),
            Wanted::Number(number, orderings) => {
                let ordering =
                    value.parse::<f64>().ok().and_then(|value| value.partial_cmp(number));
                ordering.is_some_and(|ordering| orderings.contains(&ordering))
            }
            Wanted::Time(wanted, orderings) => {
                time(value).is_some_and(|time| orderings.contains(&time.cmp(wanted)))
            }
            Wanted::Network(network) => {
                value.parse().is_ok_and(|address| network.contains(address))
            }
        }
    }
}
