//! Mistakes that are refused when a policy is stored, because a statement with one would never
//! apply. Policies that are stored already are used without these checks.

use super::condition::{Condition, is_known};
use super::pattern::Pattern;
use super::unique::check_unique;
use super::{Kind, Matches, Parsed, Policy, Principal, Statement, is_foreign, is_of};
use crate::access::Action;
use serde_json::Value;
use std::collections::BTreeSet;

/// Of the policy of an access key.
const KEY_POLICY_BYTES_MAX: usize = 8 << 10;

/// Actions of AWS for features that the gateway does not have. Policies that name them are common.
const ABSENT: &str = "\
    GetObjectTorrent GetObjectVersionTorrent GetObjectVersionForReplication RestoreObject \
    InitiateReplication UpdateObjectEncryption \
    ObjectOwnerOverrideToBucketOwner GetBucketLogging PutBucketLogging ListenBucketNotification \
    GetBucketRequestPayment PutBucketRequestPayment GetAccelerateConfiguration \
    PutAccelerateConfiguration \
    GetAnalyticsConfiguration PutAnalyticsConfiguration GetInventoryConfiguration \
    PutInventoryConfiguration GetMetricsConfiguration PutMetricsConfiguration \
    GetIntelligentTieringConfiguration PutIntelligentTieringConfiguration";

/// Whether an action's resource is an object, by its name in lower case.
pub fn is_on_object(name: &str) -> bool {
    let words = ["object", "replicate", "initiate", "abort", "parts", "bypass"];
    !name.contains("bucketobjectlock") && words.iter().any(|word| name.contains(word))
}

const STS: [&str; 6] = [
    "AssumeRole",
    "AssumeRoleWithWebIdentity",
    "GetCallerIdentity",
    "GetSessionToken",
    "SetSourceIdentity",
    "TagSession",
];

/// Whether something is about buckets, about objects, and about IAM's resources.
type Subjects = [bool; 3];

/// For each pattern, what its actions are about.
fn kinds(actions: &Matches, allows: bool) -> Parsed<Vec<Subjects>> {
    static NAMES: std::sync::LazyLock<Vec<(usize, String)>> = std::sync::LazyLock::new(|| {
        let absent = ABSENT.split(' ').map(|name| format!("s3:{name}"));
        let s3 = Action::ALL.iter().map(|action| action.name().to_string()).chain(absent);
        let iam = nacre_iam::action_names().into_iter().map(|name| format!("iam:{name}"));
        let all = s3
            .chain(iam)
            .chain(STS.map(|name| format!("sts:{name}")))
            .map(|name| name.to_ascii_lowercase());
        all.map(|name| (if is_of(&name, "s3") { is_on_object(&name).into() } else { 2 }, name))
            .collect()
    });
    let of = |(pattern, text): (&Pattern, &String)| match [0, 1, 2]
        .map(|kind| NAMES.iter().any(|(own, name)| *own == kind && pattern.can_match(name)))
    {
        // To allow what does not exist here opens nothing.
        [false, false, false]
            if allows != actions.negated && (is_of(text, "iam") || is_foreign(text)) =>
        {
            Ok([true; 3])
        }
        [false, false, false] => Err(format!(
            "Policy has invalid action: '{text}' matches no S3 action, and none of IAM or STS"
        )),
        kinds => Ok(kinds),
    };
    actions.patterns.iter().zip(&actions.texts).map(of).collect()
}

fn check_conditions(statement: &Statement) -> Parsed<()> {
    match &statement.empty_operator {
        Some(operator) => Err(format!("the condition operator '{operator}' has no keys")),
        None => statement.conditions.iter().try_for_each(Condition::check_new),
    }
}

/// Refuses a trailing space where it would leave access open: in what is denied, or is excepted
/// from what is allowed.
fn check_spaces(statement: &Statement) -> Parsed<()> {
    let resources = &statement.resources;
    match resources.texts.iter().find(|text| text.ends_with(char::is_whitespace)) {
        Some(text) if statement.allows == resources.negated => Err(format!(
            "Policy has invalid resource: '{text}' ends with white space: remove it, or write ? to match it"
        )),
        _ => Ok(()),
    }
}

/// Refuses an action that fits none of the `covered` resources, unless at most `spare` actions are so.
fn check_fit(statement: &Statement, covered: Subjects, bucket: &str, spare: usize) -> Parsed<()> {
    let Statement { actions, resources, allows, .. } = statement;
    let fits = |kinds: &Subjects| {
        actions.negated || resources.negated || (0..3).any(|at| kinds[at] && covered[at])
    };
    let mut unfit =
        kinds(actions, *allows)?.into_iter().zip(&actions.texts).filter(|(kinds, _)| !fits(kinds));
    let Some((kinds, text)) = unfit.nth(spare) else { return Ok(()) };
    let example = match kinds {
        [true, ..] => format!("s3:::{bucket}"),
        [_, true, _] => format!("s3:::{bucket}/*"),
        _ => "iam::ACCOUNT:*".into(),
    };
    Err(format!(
        "Action does not apply to any resource in the statement: '{text}' needs a resource such as arn:aws:{example}"
    ))
}

/// An Allow with surplus actions is common, and grants nothing by mistake. Earlier releases accepted
/// one with nothing else for keys and sessions.
fn check_of_identity(statement: &Statement, is_of_key: bool) -> Parsed<()> {
    let texts = &statement.resources.texts;
    let s3 = || texts.iter().filter(|text| *text == "*" || text.starts_with("arn:aws:s3:"));
    let covered = [
        s3().any(|text| !text.replace("Tag/", "").contains('/')),
        s3().any(|text| text.contains(['/', '*', '?'])),
        texts.iter().any(|text| !text.starts_with("arn:aws:s3:")),
    ];
    let spare =
        if statement.allows { statement.actions.texts.len() - usize::from(!is_of_key) } else { 0 };
    check_fit(statement, covered, "BUCKET", spare)
}

/// Refuses to withhold IAM's actions from resources of another account, where they never apply.
fn check_account(statement: &Statement, account: &str) -> Parsed<()> {
    let Statement { actions, resources, allows, .. } = statement;
    if *allows != resources.negated
        || actions.negated
        || !actions.texts.iter().all(|it| is_of(it, "iam"))
    {
        return Ok(());
    }
    let mut own =
        ["", "policy/", "role/", "oidc-provider/"].map(|it| nacre_iam::arn(account, it)).to_vec();
    own.push("arn:aws:iam::aws:policy/".into());
    let mut all = resources.patterns.iter().zip(&resources.texts);
    match all.find(|(pattern, _)| !own.iter().any(|start| pattern.can_match_below(start))) {
        Some((_, text)) => {
            Err(format!("'{text}' is not in this account: begin it with {}", own[0]))
        }
        None => Ok(()),
    }
}

/// Refuses resources outside `bucket`.
fn check_of_bucket(statement: &Statement, bucket: &str) -> Parsed<()> {
    let (arn, below) = (format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/"));
    let (resources, mut covered) = (&statement.resources, [false; 3]);
    for (pattern, text) in resources.patterns.iter().zip(&resources.texts) {
        let [itself, objects] = [pattern.can_match(&arn), pattern.can_match_below(&below)];
        if !itself && !objects {
            return Err(format!(
                "Policy has invalid resource: '{text}' is neither {arn} nor in {below}*"
            ));
        }
        covered = [covered[0] || itself, covered[1] || objects, false];
    }
    check_fit(statement, covered, bucket, 0)
}

/// Refuses claims of other issuers than the statement's, and actions that its principals cannot use.
fn check_of_role(statement: &Statement, account: &str) -> Parsed<()> {
    let mut issuers = Vec::new();
    for (of, resource) in statement.arns().filter_map(nacre_iam::account_in) {
        match resource.strip_prefix("oidc-provider/") {
            Some(_) if of != account => {
                return Err(format!("'{resource}' is not of account '{account}'"));
            }
            issuer => issuers.extend(issuer.map(|issuer| format!("{issuer}:"))),
        }
    }
    let mut keys = statement.conditions.iter().map(|condition| &condition.key);
    if let Some(key) =
        keys.find(|key| !is_known(key) && !issuers.iter().any(|it| key.starts_with(it)))
    {
        return Err(format!(
            "the condition key '{key}' is not supported: write a claim as ISSUER:CLAIM, with ISSUER as in the Federated principal"
        ));
    }
    let has = |action| statement.actions.has(action, None, &super::Steps::default());
    match (has("sts:assumerole"), has("sts:assumerolewithwebidentity")) {
        (true, false) if !issuers.is_empty() => {
            Err("a Federated principal needs sts:AssumeRoleWithWebIdentity".into())
        }
        (false, true) if issuers.is_empty() && statement.allows => {
            Err("sts:AssumeRoleWithWebIdentity needs a Federated principal".into())
        }
        _ => kinds(&statement.actions, statement.allows).map(drop),
    }
}

/// Checks the policy of an access key or a session, or says what is wrong with it.
pub fn check_key_policy(text: &str) -> Result<(), String> {
    if text.len() > KEY_POLICY_BYTES_MAX {
        return Err(format!("the policy has {} bytes; the limit is 8 KiB", text.len()));
    }
    Policy::checked(text, Kind::Identity, &|statement| check_of_identity(statement, true))?;
    // Gateways of earlier releases read these policies too.
    let all = serde_json::from_str::<Value>(text).unwrap_or_default()["Statement"].take();
    let mut all = all.as_array().map_or(std::slice::from_ref(&all), |all| all).iter();
    match all.any(|statement| statement.get("Principal").is_some()) {
        true => Err("the policy of an access key or a session has no Principal".into()),
        false => Ok(()),
    }
}

impl Statement {
    fn arns(&self) -> impl Iterator<Item = &str> {
        self.principals
            .iter()
            .filter_map(|it| if let Principal::Arn(arn, _) = it { Some(&**arn) } else { None })
    }
}

impl Policy {
    /// Every new policy passes here.
    fn checked(text: &str, kind: Kind, check: &dyn Fn(&Statement) -> Parsed<()>) -> Parsed<Policy> {
        check_unique(text)?;
        let policy = Policy::read(text, kind)?;
        for statement in &policy.statements {
            check_conditions(statement)?;
            check_spaces(statement)?;
            check(statement)?;
        }
        Ok(policy)
    }

    /// Reads a policy that is to be stored in `bucket`.
    pub fn parse_new(text: &str, bucket: &str) -> Parsed<Policy> {
        Policy::checked(text, Kind::Bucket, &|statement| check_of_bucket(statement, bucket))
    }

    /// Reads a policy that is to be stored through IAM.
    pub fn parse_for_iam(text: &str, account: &str, is_trust: bool) -> Parsed<Policy> {
        let policy = match is_trust {
            true => {
                Policy::checked(text, Kind::Trust, &|statement| check_of_role(statement, account))?
            }
            false => Policy::checked(text, Kind::Identity, &|statement| {
                check_of_identity(statement, false).and_then(|()| check_account(statement, account))
            })?,
        };
        let mut seen = BTreeSet::new();
        match policy
            .statements
            .iter()
            .filter_map(|it| it.sid.clone())
            .find(|sid| !seen.insert(sid.clone()))
        {
            Some(sid) => Err(format!("two statements have the Sid '{sid}'")),
            None => Ok(policy),
        }
    }

    /// The accounts that it names as principals.
    pub fn accounts(&self) -> BTreeSet<&str> {
        let principals = self.statements.iter().flat_map(|statement| &statement.principals);
        principals
            .filter_map(|it| if let Principal::Account(name) = it { Some(&**name) } else { None })
            .collect()
    }

    /// Its other principals.
    pub fn arns(&self) -> BTreeSet<&str> {
        self.statements.iter().flat_map(Statement::arns).collect()
    }

    /// Whether a gateway below level 3 could not read this bucket policy, and so would deny all.
    pub fn is_later(&self, text: &str) -> bool {
        let others = text.to_ascii_lowercase().replace("${aws:username}", "");
        let mut conditions = self.statements.iter().flat_map(|statement| &statement.conditions);
        others.contains("${aws:")
            || others.contains("${jwt:")
            || conditions.any(Condition::is_later)
            || !self.arns().is_empty()
    }
}
