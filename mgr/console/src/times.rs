//! Durations and points in time on the command line.
//!
//! A duration is a whole number and a unit. Some options also take a bare number, each in the unit
//! that it had before it took others. A new option should not: use [`seconds`].

use nacre_net::clock::Clock;
use std::ops::RangeInclusive;
use time::macros::format_description;
use time::{Date, PrimitiveDateTime};

#[derive(Clone, Copy)]
pub struct Unit {
    suffix: &'static str,
    plural: &'static str,
    ms: u64,
}

const MILLISECONDS: Unit = Unit { suffix: "ms", plural: "milliseconds", ms: 1 };
pub const SECONDS: Unit = Unit { suffix: "s", plural: "seconds", ms: 1_000 };
pub const MINUTES: Unit = Unit { suffix: "m", plural: "minutes", ms: 60_000 };
pub const HOURS: Unit = Unit { suffix: "h", plural: "hours", ms: 3_600_000 };
pub const DAYS: Unit = Unit { suffix: "d", plural: "days", ms: 86_400_000 };
const WEEKS: Unit = Unit { suffix: "w", plural: "weeks", ms: 604_800_000 };
const UNITS: [Unit; 6] = [MILLISECONDS, SECONDS, MINUTES, HOURS, DAYS, WEEKS];

/// The longest stay in a trash. Its end must fit a timestamp in milliseconds.
pub const KEEP_SECONDS_MAX: u64 = u32::MAX as u64 * 3_600;

/// Parses a duration such as `90s` or `4h`, and returns how many of `unit` it is.
pub fn count(text: &str, unit: Unit) -> Result<u64, String> {
    let in_ms = |given: &Unit| {
        let number: u64 = text.strip_suffix(given.suffix)?.parse().ok()?;
        Some(u128::from(number) * u128::from(given.ms))
    };
    let ms = UNITS.iter().find_map(in_ms);
    let ms = ms.ok_or("write a whole number and ms, s, m, h, d or w, such as 4h")?;

    if ms % u128::from(unit.ms) != 0 {
        return Err(format!("it must be a whole number of {}", unit.plural));
    }
    u64::try_from(ms / u128::from(unit.ms))
        .map_err(|_| "it is too long: write a shorter time, such as 4h".into())
}

pub fn seconds(text: &str) -> Result<u64, String> {
    count(text, SECONDS)
}

/// A parser that returns seconds in `range`. A bare number is in the unit `bare`, and is refused if
/// there is none.
pub fn seconds_in(
    range: RangeInclusive<u64>,
    bare: Option<Unit>,
) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| {
        let seconds = seconds(&with_unit(text, bare))?;
        match (*range.start(), *range.end()) {
            (min, _) if seconds < min => Err(format!("it must be at least {}", shown(min))),
            (_, max) if seconds > max => Err(format!("it must be at most {}", shown(max))),
            _ => Ok(seconds),
        }
    }
}

/// Appends the unit `bare` to a bare number.
pub fn with_unit(text: &str, bare: Option<Unit>) -> String {
    let unit = bare.filter(|_| text.parse::<u64>().is_ok());
    format!("{text}{}", unit.map_or("", |unit| unit.suffix))
}

/// Parses a duration, or a bare number of seconds that may have a fraction.
pub fn fractional_seconds(text: &str) -> Result<f64, String> {
    let bare = text.parse().ok().filter(|&it| std::time::Duration::try_from_secs_f64(it).is_ok());
    bare.or_else(|| Some(count(text, MILLISECONDS).ok()? as f64 / 1000.0))
        .ok_or_else(|| "write a duration such as 500ms, 30s or 5m, or a number of seconds".into())
}

/// Turns a duration into the bare number that the monitors expect for a setting of the cluster or
/// of a pool. The end of its name gives the unit. Other values stay as they are.
pub fn setting_value(name: &str, value: String) -> anyhow::Result<String> {
    let unit = match name.rsplit('_').next() {
        Some("ms") => MILLISECONDS,
        Some("seconds" | "interval" | "timeout") => SECONDS,
        _ => return Ok(value),
    };
    if !(value.starts_with(|c: char| c.is_ascii_digit()) && value.ends_with(char::is_alphabetic)) {
        return Ok(value);
    }
    let number = count(&value, unit);
    Ok(number
        .map_err(|why| anyhow::anyhow!("invalid value '{value}' for {name}: {why}"))?
        .to_string())
}

/// Parses a number of snapshots or backups to keep, which a user may take for a time to keep them.
pub fn not_a_duration<T: std::str::FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse()
        .map_err(|_| "write how many to keep, such as 7. To keep 7 days, add --keep-daily 7")
}

/// Writes seconds in the largest unit that is exact.
pub fn shown(seconds: u64) -> String {
    let exact = [DAYS, HOURS, MINUTES].into_iter().find(|it| seconds.is_multiple_of(it.ms / 1000));
    let unit = exact.filter(|_| seconds > 0).unwrap_or(SECONDS);
    format!("{}{}", seconds / (unit.ms / 1000), unit.suffix)
}

/// Parses an age, or a date with an optional time in UTC.
pub fn wall_ms(text: &str) -> Result<u64, String> {
    if let Ok(age) = seconds(text) {
        return Ok(Clock::start().wall_ms().saturating_sub(age.saturating_mul(1000)));
    }
    let text = text.trim_end_matches('Z').replace('T', " ");
    let time = PrimitiveDateTime::parse(
        &text,
        format_description!("[year]-[month]-[day] [hour]:[minute]:[second]"),
    )
    .or_else(|_| {
        Date::parse(&text, format_description!("[year]-[month]-[day]")).map(Date::midnight)
    })
    .map_err(
        |_| "write an age such as 2h, or a UTC time such as 2026-12-24 or '2026-12-24 18:00:00'",
    )?;
    Ok(time.assume_utc().unix_timestamp().max(0).unsigned_abs() * 1000)
}
