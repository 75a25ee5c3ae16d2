//! Every state of the model of early answers: none is taken back; without any one rule, one is.

use nacre_models::early::Early;
use nacre_models::queued::Queued;
use nacre_models::{Report, explore};

fn visit(model: Early) -> Report {
    explore(model, |action, _| format!("{action:?}"))
}

#[test]
fn holds() {
    let report = visit(Early::ALL);
    println!("{} states, {} steps deep", report.states, report.depth);
    assert_eq!((report.counterexample, report.reached.len()), (None, 1));
}

#[test]
fn breaks_without_any_rule() {
    for rules in [
        Early { waits_for_others: false, ..Early::ALL },
        Early { answers_in_order: false, ..Early::ALL },
        Early { redoes_in_order: false, ..Early::ALL },
        Early { waits_for_all: false, ..Early::ALL },
    ] {
        assert!(visit(rules).counterexample.is_some(), "{rules:?} breaks nothing");
    }
}

#[test]
fn queued_changes_hold() {
    let report = explore(Queued::ALL, |action, _| format!("{action:?}"));
    println!("{} states, {} steps deep", report.states, report.depth);
    assert_eq!((report.counterexample, report.reached.len()), (None, 1));
}

#[test]
fn queued_changes_break_without_any_rule() {
    for rules in [
        Queued { sends_before_release: false, ..Queued::ALL },
        Queued { executes_in_order: false, ..Queued::ALL },
        Queued { read_recalls: false, ..Queued::ALL },
        Queued { quota_recalls: false, ..Queued::ALL },
        Queued { delegation_is_durable: false, ..Queued::ALL },
        Queued { replays: false, ..Queued::ALL },
    ] {
        let report = explore(rules, |action, _| format!("{action:?}"));
        assert!(report.counterexample.is_some(), "{rules:?} breaks nothing");
    }
}
