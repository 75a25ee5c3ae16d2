//! The central configuration.

use super::{Done, Failure};
use crate::draft::Draft;
use crate::options::{self, ConfigOption, Kind, OPTIONS};
use crate::service::Service;
use nacre_admin::config::{Explained, Get, Help, Options, Range, Rm, Set, Setting, Settings};
use nacre_types::{EntityName, Feature};

const KINDS: [&str; 4] = ["mon", "osd", "mds", "client"];

/// Sections are `global`, a kind of daemon, or one entity.
fn section(who: &str) -> Result<&str, Failure> {
    if who == "global" || KINDS.contains(&who) || who.parse::<EntityName>().is_ok() {
        return Ok(who);
    }
    let shown: String = who.chars().take(60).collect();
    Err(Failure::invalid(format!(
        "'{shown}' is not a valid target: give global, one of {}, or a daemon like osd.3",
        KINDS.join(", ")
    )))
}

fn option(name: &str) -> Result<&'static ConfigOption, Failure> {
    options::find(name).ok_or_else(|| {
        let shown: String = name.chars().take(60).collect();
        Failure::not_found(format!("there is no setting '{shown}': `nacre config ls` lists them"))
    })
}

/// A pause must end by itself, because nothing warns of one that was forgotten. The extra hour allows
/// for the client's clock.
fn check_pause(until_seconds: &str, now_ms: u64) -> Result<(), Failure> {
    let latest = now_ms / 1000 + (7 * 24 + 1) * 3600;
    if until_seconds.parse().is_ok_and(|until: u64| until > latest) {
        let text = "a pause can last at most 7 days from the monitors' time: give an earlier end";
        return Err(Failure::invalid(text.to_owned()));
    }
    Ok(())
}

pub(super) fn set(draft: &mut Draft<'_>, order: &Set) -> Result<Done, Failure> {
    let (who, option) = (section(&order.who)?, option(&order.name)?);
    let kind = who.split('.').next().unwrap_or_default();
    if who != "global" && !option.services.contains(&kind) {
        let readers = option.services.join(", ");
        return Err(Failure::invalid(format!(
            "{} is read by {readers} only, so it cannot be set for {who}",
            option.name
        )));
    }
    if option.name.starts_with("mon_balancer_") {
        super::upgrade::require_finished(draft, Feature::Balancer, "the balancer")?;
        if who != kind {
            let text = format!("{} must be equal on all monitors: set it for mon", option.name);
            return Err(Failure::invalid(text));
        }
    }
    let value = option.parse(&order.value).map_err(Failure::invalid)?;
    if option.name == "osd_background_paused_until" {
        check_pause(&value, draft.at_ms)?;
    }
    if draft.config(who, option.name) != Some(&value) {
        draft.set_config(who, option.name, Some(value.clone()));
    }
    Ok(Done::new(format!("{} of {who} is {value}", option.name)))
}

pub(super) fn rm(draft: &mut Draft<'_>, order: &Rm) -> Result<Done, Failure> {
    let (who, name) = (section(&order.who)?, &order.name);
    if draft.config(who, name).is_some() {
        draft.set_config(who, name, None);
    }
    let shown: String = name.chars().take(80).collect();
    Ok(Done::new(format!("{who} has no value for {shown} of its own")))
}

pub(super) fn get(state: &Service, asked: &Get) -> Result<Settings, Failure> {
    let who = section(&asked.who)?;
    // A section stands for an entity of that kind without settings of its own.
    let entity: EntityName = match who {
        "global" => EntityName::Client("-".into()),
        kind if KINDS.contains(&kind) => match kind {
            "osd" => EntityName::Osd(nacre_types::OsdId(nacre_crush::DEVICE_ID_MAX + 1)),
            kind => {
                format!("{kind}.-").parse().map_err(|_| Failure::invalid("not a kind of daemon"))?
            }
        },
        name => name
            .parse()
            .map_err(|e: nacre_types::EntityNameError| Failure::invalid(e.to_string()))?,
    };
    let show = |option: &ConfigOption| {
        let set = match who {
            "global" => {
                let section = state.config.sections.get("global");
                section.and_then(|s| s.get(option.name)).map(|v| (v.as_str(), "global"))
            }
            _ => state.config.effective(&entity, option.name),
        };
        let (value, section) = set.unwrap_or((option.default, "default"));
        Setting { name: option.name.into(), value: value.into(), section: section.into() }
    };
    if let Some(name) = &asked.name {
        return Ok(Settings::One(show(option(name)?)));
    }
    let kind = who.split('.').next().unwrap_or_default();
    let known = OPTIONS.iter().filter(|option| who == "global" || option.services.contains(&kind));
    Ok(Settings::All(known.map(show).collect()))
}

pub(super) fn dump(state: &Service) -> Settings {
    let sections =
        state.config.sections.iter().filter(|(who, _)| *who != nacre_admin::qos::SECTION);
    let settings = sections.flat_map(|(who, values)| {
        let setting = |(name, value): (&String, &String)| Setting {
            name: name.clone(),
            value: value.clone(),
            section: who.clone(),
        };
        values.iter().map(setting)
    });
    Settings::All(settings.collect())
}

fn explain(option: &ConfigOption) -> Explained {
    let choices = |choices: &[&str]| {
        Range::Choices(choices.iter().map(|choice| choice.to_string()).collect())
    };
    let (kind, range) = match option.kind {
        Kind::Number { min, max } => ("uint", Some(Range::Numbers([min, max]))),
        Kind::Fraction { min, max } => ("float", Some(Range::Fractions([min, max]))),
        Kind::Bool => ("bool", None),
        Kind::Choice(known) => ("enum", Some(choices(known))),
    };
    Explained {
        name: option.name.into(),
        kind: kind.into(),
        range,
        default: option.default.into(),
        services: option.services.iter().map(|service| service.to_string()).collect(),
        desc: option.description.into(),
        can_update_at_runtime: true,
    }
}

pub(super) fn ls() -> Options {
    Options(OPTIONS.iter().map(explain).collect())
}

pub(super) fn help(asked: &Help) -> Result<Explained, Failure> {
    option(&asked.name).map(explain)
}
