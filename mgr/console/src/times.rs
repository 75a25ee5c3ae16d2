//! Durations and points in time on the command line.

use nacre_net::clock::Clock;
use time::macros::format_description;
use time::{Date, PrimitiveDateTime};

const UNITS: [(char, u64); 5] = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400), ('w', 604_800)];

/// Parses `90s`, `30m`, `4h`, `2d` or `1w`.
pub fn seconds(text: &str) -> Result<u64, String> {
    let in_unit = |&(unit, seconds): &(char, u64)| {
        text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(seconds)
    };
    UNITS
        .iter()
        .find_map(in_unit)
        .ok_or_else(|| "write a whole number and s, m, h, d or w, such as 4h".into())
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
