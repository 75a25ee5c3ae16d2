//! Commands as they come, and what is said of those that are wrong.

use crate::{Change, Command, Question, Request, pool, s3};

fn refused(json: &str) -> String {
    Request::parse(json).expect_err(json).to_string()
}

#[test]
fn what_is_sent_is_what_is_read() {
    let sent = pool::Create { pool: "a\"b".into(), size: Some(2), ..pool::Create::default() };
    let Ok(Request::Change(Change::PoolCreate(read))) = Request::parse(&sent.to_json()) else {
        panic!("{}", sent.to_json())
    };
    assert_eq!((read.pool, read.size, read.pg_num), (sent.pool, sent.size, None));
}

#[test]
fn numbers_flags_and_words_may_come_as_text() {
    let json = r#"{"prefix": "osd pool set", "pool": "p", "var": "size", "val": 3, "yes": "--yes-i-really-mean-it"}"#;
    let Ok(Request::Change(Change::PoolSet(set))) = Request::parse(json) else { panic!("{json}") };
    assert_eq!((set.val.as_str(), set.yes), ("3", true));
    let json = r#"{"prefix": "osd pool create", "pool": "p", "size": "3", "pg_num": null, "format": "json"}"#;
    let Ok(Request::Change(Change::PoolCreate(create))) = Request::parse(json) else {
        panic!("{json}")
    };
    assert_eq!((create.size, create.pg_num), (Some(3), None));
}

#[test]
fn errors_name_the_argument() {
    for (json, why) in [
        ("nonsense", "not JSON"),
        ("[1]", "a JSON object like"),
        ("{}", "the argument 'prefix' is missing"),
        (
            r#"{"prefix": "osd pool frob"}"#,
            "no command of the monitors; 'osd pool' is followed by application, ",
        ),
        (
            r#"{"prefix": "frob"}"#,
            "'frob' is no command of the monitors; they begin with audit, auth, balancer, ca, config, crash, df, ",
        ),
        (r#"{"prefix": "osd pool create"}"#, "the argument 'pool' is missing"),
        (r#"{"prefix": "osd pool create", "pool": 3}"#, "the argument 'pool' must be text"),
        (
            r#"{"prefix": "osd pool rename", "pool": "p", "colour": 1}"#,
            "'osd pool rename' has no argument 'colour'; it takes pool, to",
        ),
        (
            r#"{"prefix": "osd pool create", "pool": "p", "size": -1}"#,
            "'-1' given for 'size' is not a whole number below 2^32",
        ),
        (
            r#"{"prefix": "osd pool ls", "detail": "perhaps"}"#,
            "the argument 'detail' must be true or false",
        ),
    ] {
        let said = refused(json);
        assert!(said.contains(why), "{json}: {said}");
    }
}

#[test]
fn osds_may_be_one_or_many() {
    for (given, ids) in [
        (r#""ids": [1, "osd.2"]"#, &[1, 2][..]),
        (r#""ids": "1 osd.2""#, &[1, 2]),
        (r#""id": 3"#, &[3]),
    ] {
        let json = format!(r#"{{"prefix": "osd rm", {given}}}"#);
        let Ok(Request::Change(Change::OsdRm(rm))) = Request::parse(&json) else {
            panic!("{json}")
        };
        assert_eq!(rm.ids.iter().map(|id| id.0.0).collect::<Vec<_>>(), ids, "{json}");
    }
}

#[test]
fn an_s3_report_may_leave_out_what_is_in_order() {
    let sent =
        s3::Report { pool: "p".into(), near_quota: vec!["a b, c".into()], ..s3::Report::default() };
    for json in
        [&sent.to_json()[..], r#"{"prefix": "s3 report", "pool": "p", "near_quota": ["a b, c"]}"#]
    {
        let Ok(Request::Question(Question::S3Report(read))) = Request::parse(json) else {
            panic!("{json}")
        };
        assert_eq!((&read.near_quota, read.gc_complete_age_s), (&sent.near_quota, None));
    }
}

#[test]
fn the_audit_has_what_was_given() {
    let json = r#"{"prefix": "osd pool create", "pool": "p", "size": 3}"#;
    let Ok(Request::Change(change)) = Request::parse(json) else { panic!("{json}") };
    assert_eq!(change.describe(), r#" pool="p" size=3"#);
}

/// The pattern has no `..`, so it stops compiling where a literal written for 0.1.0 would.
#[test]
fn the_overview_has_the_fields_of_the_first_release() {
    use crate::status::{Overview, Status};
    let _ = |Overview {
                 fsid: _,
                 health: _,
                 election_epoch: _,
                 quorum: _,
                 quorum_names: _,
                 quorum_leader_name: _,
                 quorum_age: _,
                 monmap: _,
                 osdmap: _,
                 fsmap: _,
                 pgmap: _,
             }| ();
    assert_eq!(crate::full_status::FullStatus {}.to_json(), Status {}.to_json());
}

#[test]
fn a_down_osd_does_not_look_empty() {
    use crate::osd::{Fullness, OsdSpace, Space};
    let osd = |status: &str| OsdSpace { status: status.into(), ..OsdSpace::default() };
    let summary =
        Space { total_kb: 0, total_kb_used: 0, total_kb_avail: 0, average_utilization: 0.0 };
    let text = crate::Answer::text(&Fullness { nodes: vec![osd("up"), osd("down")], summary });
    let unknown: Vec<usize> = text.lines().map(|line| line.matches('-').count()).collect();
    assert_eq!(unknown, [0, 1, 6], "{text}");
}
