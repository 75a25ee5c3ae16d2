//! Overriding the checks that the client library makes before it sends a destructive command.
//!
//! Those checks query OSDs, which a monitor cannot do. An override is therefore addressed to the
//! library, which removes it from the command: monitors refuse arguments that they do not know.

use crate::plan::Plan;
use crate::{Change, Command, Request, osd, pool};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A command that may skip the client library's guard. The monitors' checks still apply.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Override<C> {
    #[serde(flatten)]
    command: C,
    override_guard: bool,
}

impl<C: Command> Command for Override<C> {
    type Answer = C::Answer;
    const WORDS: &'static str = C::WORDS;
}

impl osd::Rm {
    /// With `true`, removes the OSDs even if they have the last copy of data, which is then lost.
    pub fn destroy_last_copy(self, yes: bool) -> Override<Self> {
        Override { command: self, override_guard: yes }
    }
}

impl pool::Rm {
    /// With `true`, deletes the pool even if its images are open for writing.
    pub fn even_if_in_use(self, yes: bool) -> Override<Self> {
        Override { command: self, override_guard: yes }
    }
}

impl pool::Rename {
    /// With `true`, renames the pool even if its images are open for writing.
    pub fn even_if_in_use(self, yes: bool) -> Override<Self> {
        Override { command: self, override_guard: yes }
    }
}

/// Splits a command into the JSON for the monitors and the request to check before sending it.
///
/// There is nothing to check if the guard is overridden, or if the command is malformed, which the
/// monitors report. A plan is checked as the command in it, because applying it runs that command.
pub fn prepare(json: String) -> (String, Option<Request>) {
    match take_override(json) {
        (_, Some(Request::Change(Change::Plan(plan)))) => {
            let (command, request) = take_override(plan.command);
            (Plan { command }.to_json(), request)
        }
        prepared => prepared,
    }
}

fn take_override(json: String) -> (String, Option<Request>) {
    if let Ok(request) = Request::parse(&json) {
        return (json, Some(request));
    }
    let mut given: Map<String, Value> = serde_json::from_str(&json).unwrap_or_default();
    let Some(Value::Bool(is_overridden)) = given.remove("override_guard") else {
        return (json, None);
    };
    let json = Value::Object(given).to_string();
    let request = Request::parse(&json).ok().filter(|_| !is_overridden);
    (json, request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::OsdId;

    fn rm() -> osd::Rm {
        osd::Rm { ids: vec![OsdId(3).into()], force: true }
    }

    fn is_rm(request: Option<Request>) -> bool {
        matches!(request, Some(Request::Change(Change::OsdRm(rm))) if rm.ids == [OsdId(3).into()])
    }

    #[test]
    fn every_form_of_a_removal_is_checked() {
        let purge = r#"{"prefix": "osd purge", "id": 3}"#.to_string();
        for json in [rm().to_json(), Plan::of(&rm()).to_json(), purge] {
            let (sent, request) = prepare(json.clone());
            assert!(sent == json && is_rm(request), "{json}");
        }
    }

    #[test]
    fn an_override_never_reaches_the_monitors() {
        for yes in [false, true] {
            let command = rm().destroy_last_copy(yes);
            let (sent, request) = prepare(command.to_json());
            assert!(is_rm(Request::parse(&sent).ok()), "{sent}");
            assert_eq!(is_rm(request), !yes);

            let (sent, request) = prepare(Plan::of(&command).to_json());
            let Ok(Request::Change(Change::Plan(plan))) = Request::parse(&sent) else {
                panic!("{sent} is not a plan")
            };
            assert!(is_rm(Request::parse(&plan.command).ok()), "{sent}");
            assert_eq!(is_rm(request), !yes);
        }
    }

    #[test]
    fn a_malformed_override_is_left_for_the_monitors_to_refuse() {
        for json in ["[", r#"{"prefix": "osd rm", "id": 3, "override_guard": "no"}"#] {
            let (sent, request) = prepare(json.into());
            assert!(sent == json && request.is_none() && Request::parse(&sent).is_err());
        }
    }
}
