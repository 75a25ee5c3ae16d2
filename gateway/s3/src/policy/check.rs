//! Mistakes that are refused when a policy is stored, because a statement with one would never
//! apply. Policies that are stored already are used without these checks.

use super::condition::Condition;
use super::pattern::Pattern;
use super::unique::check_unique;
use super::{Matches, Parsed, Policy, Principal, Statement};
use crate::access::Action;

/// Of the policy of an access key.
const KEY_POLICY_BYTES_MAX: usize = 8 << 10;

/// Actions of AWS for features that the gateway does not have. Policies that name them are common.
const ABSENT: &str = "\
    GetObjectTorrent GetObjectVersionTorrent GetObjectVersionForReplication RestoreObject \
    InitiateReplication UpdateObjectEncryption \
    ObjectOwnerOverrideToBucketOwner GetBucketLogging PutBucketLogging GetBucketNotification \
    PutBucketNotification GetBucketWebsite PutBucketWebsite DeleteBucketWebsite \
    GetBucketRequestPayment PutBucketRequestPayment GetAccelerateConfiguration \
    PutAccelerateConfiguration \
    GetAnalyticsConfiguration PutAnalyticsConfiguration GetInventoryConfiguration \
    PutInventoryConfiguration GetMetricsConfiguration PutMetricsConfiguration \
    GetIntelligentTieringConfiguration PutIntelligentTieringConfiguration";

/// Whether an action's resource is an object, by its name in lower case.
fn is_on_object(name: &str) -> bool {
    let words = ["object", "replicate", "initiate", "abort", "parts", "bypass"];
    !name.contains("bucketobjectlock") && words.iter().any(|word| name.contains(word))
}

/// For each pattern, whether it names actions on buckets, and on objects.
fn kinds(actions: &Matches) -> Parsed<Vec<[bool; 2]>> {
    let absent = ABSENT.split(' ').map(|name| format!("s3:{name}"));
    let names = Action::ALL.iter().map(|action| action.name().to_string()).chain(absent);
    let names: Vec<String> = names.map(|name| name.to_ascii_lowercase()).collect();
    let of = |(pattern, text): (&Pattern, &String)| match [false, true]
        .map(|kind| names.iter().any(|name| is_on_object(name) == kind && pattern.can_match(name)))
    {
        [false, false] => Err(format!("Policy has invalid action: '{text}' matches no S3 action")),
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

/// Refuses the first action that fits no resource. `covered` says whether the resources include a
/// bucket, and objects.
fn check_fit(statement: &Statement, covered: [bool; 2], bucket: &str) -> Parsed<()> {
    let Statement { actions, resources, .. } = statement;
    for ([on_bucket, on_objects], text) in kinds(actions)?.into_iter().zip(&actions.texts) {
        if !(actions.negated
            || resources.negated
            || on_bucket && covered[0]
            || on_objects && covered[1])
        {
            let keys = if on_bucket { "" } else { "/*" };
            return Err(format!(
                "Action does not apply to any resource in the statement: '{text}' needs a resource such as arn:aws:s3:::{bucket}{keys}"
            ));
        }
    }
    Ok(())
}

/// Checks the policy of an access key or a session, or says what is wrong with it.
pub fn check_key_policy(text: &str) -> Result<(), String> {
    if text.len() > KEY_POLICY_BYTES_MAX {
        return Err(format!("the policy has {} bytes; the limit is 8 KiB", text.len()));
    }
    check_unique(text)?;
    Policy::parse_of_key(text)?.statements.iter().try_for_each(|statement| {
        check_conditions(statement)?;
        check_spaces(statement)?;
        let texts = &statement.resources.texts;
        let buckets = texts.iter().any(|text| !text.contains('/'));
        let objects = texts.iter().any(|text| text.contains(['/', '*', '?']));
        // An Allow with surplus actions is common, and grants nothing by mistake.
        let covered = if statement.allows { [true; 2] } else { [buckets, objects] };
        check_fit(statement, covered, "BUCKET")
    })
}

impl Policy {
    /// Reads a policy that is to be stored in `bucket`.
    pub fn parse_new(text: &str, bucket: &str) -> Parsed<Policy> {
        check_unique(text)?;
        let policy = Policy::parse(text)?;
        policy.check_for(bucket).map(|()| policy)
    }

    /// Refuses unknown actions, resources outside `bucket`, and actions that fit no resource.
    fn check_for(&self, bucket: &str) -> Parsed<()> {
        let (arn, below) = (format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/"));
        for statement in &self.statements {
            check_conditions(statement)?;
            check_spaces(statement)?;
            let (resources, mut covered) = (&statement.resources, [false; 2]);
            for (pattern, text) in resources.patterns.iter().zip(&resources.texts) {
                let [itself, objects] = [pattern.can_match(&arn), pattern.can_match_below(&below)];
                if !itself && !objects {
                    return Err(format!(
                        "Policy has invalid resource: '{text}' is neither {arn} nor in {below}*"
                    ));
                }
                covered = [covered[0] || itself, covered[1] || objects];
            }
            check_fit(statement, covered, bucket)?;
        }
        Ok(())
    }

    /// The accounts that it names as principals.
    pub fn accounts(&self) -> std::collections::BTreeSet<&str> {
        let principals = self.statements.iter().flat_map(|statement| &statement.principals);
        principals
            .filter_map(|principal| {
                if let Principal::User(name) = principal { Some(name.as_str()) } else { None }
            })
            .collect()
    }
}
