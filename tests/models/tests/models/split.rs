//! Every state of the model of a PG split holds, and each rule is needed for that.

use nacre_models::explore;
use nacre_models::split::{Rules, Split};

#[test]
fn holds() {
    let report = explore(Split { rules: Rules::ALL }, Split::describe);
    println!("{} states, {} steps deep", report.states, report.depth);
    assert_eq!(report.counterexample, None);
    assert_eq!(report.reached.len(), 2, "{:?}", report.reached);
}

#[test]
fn breaks_without_any_rule() {
    let (all, stale) = (Rules::ALL, "reads see the acknowledged append");
    for (rules, expected) in [
        (Rules { ends_interval: false, ..all }, stale),
        (Rules { past: false, ..all }, stale),
        (Rules { dups: false, ..all }, "the append takes effect once"),
        (Rules { lease: false, ..all }, stale),
        (Rules { mark: false, ..all }, stale),
        (Rules { children_first: false, ..all }, stale),
    ] {
        let found = explore(Split { rules }, Split::describe).counterexample;
        let (name, steps) = found.unwrap_or_else(|| panic!("{rules:?} breaks nothing"));
        println!("{rules:?}\n{name}:\n  {}", steps.join("\n  "));
        assert_eq!(name, expected);
    }
}
