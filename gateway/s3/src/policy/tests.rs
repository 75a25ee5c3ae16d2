//! Policies: what counts as allowed, denied and public.

use super::*;
use std::collections::BTreeMap;

/// A request as a line: who, action, resource, then what it has of condition keys.
struct Request {
    words: Vec<String>,
    values: BTreeMap<String, Vec<String>>,
}

impl Facts for Request {
    fn user(&self) -> Option<&str> {
        Some(&*self.words[0]).filter(|user| *user != "-")
    }

    fn action(&self) -> &str {
        &self.words[1]
    }

    fn resource(&self) -> &str {
        &self.words[2]
    }

    fn values(&self, key: &str) -> Vec<String> {
        self.values.get(&key.to_lowercase()).cloned().unwrap_or_default()
    }
}

fn verdict(policy: &Policy, request: &str) -> Verdict {
    let mut words: Vec<String> = request.split(' ').map(String::from).collect();
    words[2].insert_str(0, "arn:aws:s3:::");
    let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for pair in words.split_off(3) {
        let (key, value) = pair.split_once('=').unwrap();
        values.entry(key.to_lowercase()).or_default().push(value.into());
    }
    policy.judge(&Request { words, values }, &Steps::default()).verdict
}

fn policy(statements: &str) -> Policy {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    Policy::parse(&text).unwrap()
}

#[test]
fn one_denial_wins_over_all_that_allow() {
    let policy = policy(
        r#"{"Effect": "Allow", "Principal": {"AWS": ["bob", "arn:aws:iam:::user/eve"]},
            "Action": "s3:Get*", "Resource": "arn:aws:s3:::b/*"},
           {"Effect": "Deny", "Principal": "*", "NotAction": ["s3:GetObjectAcl", "s3:List*"],
            "Resource": "arn:aws:s3:::b/secret*"}"#,
    );
    for (request, expected) in [
        ("bob s3:GetObject b/k", Verdict::Allowed),
        ("eve s3:GetObject b/k", Verdict::Allowed),
        ("eve s3:GetObject b/secret*x", Verdict::Denied),
        ("- s3:PutObject b/secret", Verdict::Denied),
        ("bob s3:GetObjectAcl b/secret", Verdict::Allowed),
        ("bob s3:PutObject b/k", Verdict::Silent),
        ("bob s3:GetObject other/k", Verdict::Silent),
        ("- s3:GetObject b/k", Verdict::Silent),
    ] {
        assert_eq!(verdict(&policy, request), expected, "{request}");
    }
}

#[test]
fn what_a_variable_stands_for_is_no_pattern() {
    let policy = policy(
        r#"{"Effect": "Allow", "Principal": "*", "Action": "*",
            "Resource": "arn:aws:s3:::b/home/${aws:username}/*"}"#,
    );
    assert_eq!(verdict(&policy, "bob s3:X b/home/bob/k aws:username=bob"), Verdict::Allowed);
    assert_eq!(verdict(&policy, "* s3:X b/home/bob/k aws:username=*"), Verdict::Silent);
    assert_eq!(verdict(&policy, "- s3:X b/home//k"), Verdict::Silent);
}

#[test]
fn conditions_narrow_a_statement() {
    for (condition, holds, fails) in [
        (r#""StringEquals": {"s3:prefix": ["a", "b*"]}"#, "s3:prefix=b*", "s3:prefix=bc"),
        (r#""StringLike": {"s3:prefix": "b*"}"#, "s3:prefix=bc", "s3:prefix=a"),
        (r#""StringNotEquals": {"s3:prefix": "a"}"#, "s3:delimiter=/", "s3:prefix=a"),
        (r#""StringLikeIfExists": {"aws:Referer": "x*"}"#, "s3:prefix=a", "aws:referer=y"),
        (r#""StringEqualsIgnoreCase": {"aws:Referer": "X"}"#, "aws:referer=x", "s3:prefix=a"),
        (r#""NumericLessThanEquals": {"s3:max-keys": "10"}"#, "s3:max-keys=10", "s3:max-keys=11"),
        (
            r#""IpAddress": {"aws:SourceIp": "10.1.0.0/16"}"#,
            "aws:sourceip=10.1.2.3",
            "aws:sourceip=10.2.0.1",
        ),
        (
            r#""NotIpAddress": {"aws:SourceIp": "fd00::/8"}"#,
            "aws:sourceip=10.1.2.3",
            "aws:sourceip=fd01::1",
        ),
        (
            r#""DateLessThan": {"aws:CurrentTime": "2030-01-01T00:00:00Z"}"#,
            "aws:currenttime=2029-12-31T23:59:59Z",
            "aws:currenttime=2030-01-01T00:00:00Z",
        ),
        (
            r#""ForAnyValue:StringLikeIfExists": {"aws:Referer": "x"}"#,
            "s3:prefix=a",
            "aws:referer=y",
        ),
        (r#""Null": {"s3:x-amz-acl": "true"}"#, "s3:prefix=a", "s3:x-amz-acl=private"),
        (
            r#""ForAllValues:StringLike": {"s3:RequestObjectTagKeys": ["a", "b"]}"#,
            "s3:requestobjecttagkeys=a s3:requestobjecttagkeys=b",
            "s3:requestobjecttagkeys=a s3:requestobjecttagkeys=c",
        ),
    ] {
        let statement = format!(
            r#"{{"Effect": "Allow", "Principal": "*", "Action": "s3:*",
                "Resource": "*", "Condition": {{{condition}}}}}"#
        );
        let policy = policy(&statement);
        let verdict = |facts: &str| verdict(&policy, &format!("- s3:ListBucket b {facts}"));
        assert_eq!(verdict(holds), Verdict::Allowed, "{condition}, {holds}");
        assert_eq!(verdict(fails), Verdict::Silent, "{condition}, {fails}");
    }
}

#[test]
fn what_is_not_understood_is_refused() {
    let good =
        r#"{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}"#;
    let with = |from: &str, to: &str| {
        let text = format!(r#"{{"Statement": {}}}"#, good.replace(from, to));
        Policy::parse(&text).map(drop)
    };
    assert_eq!(with("", ""), Ok(()));
    for (from, to) in [
        ("Allow", "allow"),
        ("Principal", "NotPrincipal"),
        ("s3:GetObject", "ec2:Run"),
        ("\"Resource\"", "\"Resources\""),
        ("\"*\"}", "\"arn:aws:sqs:::q\"}"),
        ("\"*\"}", "\"arn:aws:s3:::${aws:nobody}\"}"),
        ("\"*\"}", "\"arn:aws:s3:::b/${aws:Referer}\"}"),
        ("\"*\", \"A", "{\"AWS\": \"arn:aws:iam::123:group/eve\"}, \"A"),
        ("\"*\", \"A", "{\"AWS\": \"arn:aws:sts::123:eve\"}, \"A"),
        ("\"*\", \"A", "{\"AWS\": \"e*\"}, \"A"),
        ("\"*\", \"A", "{\"AWS\": []}, \"A"),
        ("\"*\"}", "\"*\", \"Condition\": {\"StringIs\": {\"s3:prefix\": \"a\"}}}"),
        ("\"*\"}", "\"*\", \"Condition\": {\"StringEquals\": {\"aws:Nothing\": \"a\"}}}"),
        ("\"*\"}", "\"*\", \"Condition\": {\"IpAddress\": {\"aws:SourceIp\": \"here\"}}}"),
    ] {
        assert!(with(from, to).is_err(), "{to}");
    }
    for text in ["", "{}", "[]", r#"{"Version": "2013-01-01", "Statement": []}"#] {
        assert!(Policy::parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_policy_is_public_where_it_is_for_everybody_everywhere() {
    let of = |principal: &str, condition: &str| {
        policy(&format!(
            r#"{{"Effect": "Allow", "Principal": {principal}, "Action": "s3:GetObject",
                "Resource": "*", "Condition": {{{condition}}}}}"#
        ))
    };
    assert!(of("\"*\"", "").is_public());
    assert!(of("\"*\"", r#""StringLike": {"aws:Referer": "x"}"#).is_public());
    assert!(of("\"*\"", r#""IpAddress": {"aws:SourceIp": "0.0.0.0/0"}"#).is_public());
    assert!(!of("\"*\"", r#""IpAddress": {"aws:SourceIp": "10.0.0.0/8"}"#).is_public());
    assert!(!of(r#"{"AWS": "bob"}"#, "").is_public());
    assert!(!of("\"*\"", r#""StringEquals": {"aws:username": "bob"}"#).is_public());
    for condition in [
        r#""Null": {"aws:username": "true"}"#,
        r#""ForAllValues:StringEquals": {"aws:username": "bob"}"#,
        r#""StringEquals": {"aws:username": []}"#,
        r#""StringEquals": {"aws:username": "${aws:username}"}"#,
        r#""StringLike": {"aws:username": "?*"}"#,
        r#""IpAddress": {"aws:SourceIp": ["0.0.0.0/1", "128.0.0.0/1"]}"#,
    ] {
        assert!(of("\"*\"", condition).is_public(), "{condition}");
    }
}

#[test]
fn tags_of_an_object_count_where_somebody_looks_at_it() {
    let parse = |action: &str| {
        Policy::parse(&format!(
            r#"{{"Statement": {{"Effect": "Deny", "Principal": "*", {action}, "Resource": "*",
                "Condition": {{"StringEquals": {{"s3:ExistingObjectTag/a": "b"}}}}}}}}"#
        ))
    };
    assert!(parse(r#""Action": ["s3:GetObject", "s3:PutObjectTagging"]"#).is_ok());
    for action in ["s3:PutObject", "s3:Delete*", "s3:*"] {
        assert!(parse(&format!(r#""Action": "{action}""#)).is_err(), "{action}");
    }
    assert!(parse(r#""NotAction": "s3:GetObject""#).is_err());
}

#[test]
fn a_policy_that_takes_too_long_denies() {
    let resource = format!("arn:aws:s3:::b/{}b", "*a".repeat(3000) + &"a".repeat(3000));
    let policy = policy(&format!(
        r#"{{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": ["{resource}", "*"]}}"#
    ));
    let request = format!("- s3:GetObject b/{}", "a".repeat(20_000));
    assert_eq!(verdict(&policy, "- s3:GetObject b/k"), Verdict::Allowed);
    assert_eq!(verdict(&policy, &request), Verdict::Denied);
}

#[test]
fn an_ambiguous_pattern_of_kms_keys_is_refused() {
    let statement = |key_id: &str| {
        serde_json::json!({
            "Effect": "Allow", "Action": "s3:PutObject", "Resource": "*",
            "Condition": { "StringLike": { KMS_KEY: key_id } },
        })
    };
    for (key_id, is_accepted) in [("alias/team-*", true), ("alias/team/*", false)] {
        let mut statement = statement(key_id);
        let text = |statement: &serde_json::Value| {
            serde_json::json!({ "Statement": statement }).to_string()
        };
        assert_eq!(check_key_policy(&text(&statement)).is_ok(), is_accepted);
        statement["Principal"] = "*".into();
        assert_eq!(Policy::parse_new(&text(&statement), "b").is_ok(), is_accepted);
    }
}

#[test]
fn a_condition_that_tests_nothing_is_refused_unless_it_is_stored() {
    for (condition, is_accepted) in [
        (r#""Bool": {"aws:SecureTransport": [false, "True"]}"#, true),
        (r#""Bool": {"aws:SecureTransport": "flase"}"#, false),
        (r#""BoolIfExists": {"aws:SecureTransport": 0}"#, false),
        (r#""NumericLessThan": {"s3:max-keys": "NaN"}"#, false),
        (r#""StringEquals": {"s3:prefix": []}"#, false),
        (r#""Unknown": {"s3:prefix": []}"#, false),
        (r#""Unknown": {}"#, false),
    ] {
        let of_key = format!(
            r#"{{"Statement": {{"Effect": "Deny", "Action": "*", "Resource": "*",
                "Condition": {{{condition}}}}}}}"#
        );
        let of_bucket = of_key.replace(r#""Effect""#, r#""Principal": "*", "Effect""#);
        assert_eq!(check_key_policy(&of_key).is_ok(), is_accepted, "{condition}");
        assert_eq!(Policy::parse_new(&of_bucket, "b").is_ok(), is_accepted, "{condition}");
        assert!(Policy::parse(&of_bucket).is_ok(), "{condition}");
    }
}

#[test]
fn a_key_policy_that_denies_nothing_is_refused_unless_it_is_stored() {
    for (effect, action, resource, is_accepted) in [
        ("Deny", "GetObject", "b", false),
        ("Deny", "ListBucket", "b/*", false),
        ("Deny", "GetObject", "b/* ", false),
        ("Deny", "GetObject", "b/my files/*", true),
        ("Deny", "GetObject", "b*", true),
        ("Deny", "*", "b", true),
        ("Allow", "GetObject", "b", true),
    ] {
        let text = format!(
            r#"{{"Statement": {{"Effect": "{effect}", "Action": "s3:{action}",
                "Resource": "arn:aws:s3:::{resource}"}}}}"#
        );
        assert_eq!(check_key_policy(&text).is_ok(), is_accepted, "{text}");
        assert!(Policy::cached(&text, Kind::Identity).is_some(), "{text}");
    }
}
