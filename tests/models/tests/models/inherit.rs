//! Every state of the model of inherited objects: nobody is shown a bad one; and without any one of
//! the rules, somebody is.

use nacre_models::inherit::{Inherit, Rules};
use nacre_models::{Report, explore};

fn visit(rules: Rules) -> Report {
    let model = Inherit { rules, intervals: 4 };
    let describe = model.clone();
    explore(model, |action, state| describe.describe(action, state))
}

#[test]
fn holds() {
    let report = visit(Rules::ALL);
    println!("{} states, {} steps deep", report.states, report.depth);
    assert_eq!(report.counterexample, None);
    assert_eq!(report.reached.len(), 2, "{:?}", report.reached);
}

#[test]
fn breaks_without_any_rule() {
    let all = Rules::ALL;
    let without = [
        Rules { awaited: false, ..all },
        Rules { noted: false, ..all },
        Rules { read_waits: false, ..all },
        Rules { settled_first: false, ..all },
    ];
    for rules in without {
        let (name, steps) =
            visit(rules).counterexample.unwrap_or_else(|| panic!("{rules:?} breaks nothing"));
        println!("{rules:?}\n{name}:\n  {}", steps.join("\n  "));
    }
}
