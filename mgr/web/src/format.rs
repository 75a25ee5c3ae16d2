//! Numbers, times and untrusted text, as pages show them.

pub use nacre_admin::text::human_bytes as bytes;
use std::time::Duration;

pub fn or_dash(text: Option<impl ToString>) -> String {
    text.map_or_else(|| "–".into(), |text| text.to_string())
}

pub fn number(value: u64) -> String {
    match value {
        0..1000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1000), value % 1000),
    }
}

/// `1 pool`, `2 pools`.
pub fn count(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", number(count as u64), if count == 1 { "" } else { "s" })
}

pub fn rate(bytes_per_second: u64) -> String {
    format!("{}/s", bytes(bytes_per_second))
}

pub fn micros(value: u64) -> String {
    match value {
        0..1000 => format!("{value} µs"),
        1000..1_000_000 => format!("{:.1} ms", value as f64 / 1e3),
        _ => format!("{:.1} s", value as f64 / 1e6),
    }
}

pub fn nanos(value: f64) -> String {
    micros((value / 1e3) as u64)
}

pub fn ago(age: Duration) -> String {
    match age.as_secs() {
        seconds @ 0..180 => format!("{seconds} s ago"),
        seconds @ 180..10_800 => format!("{} min ago", (seconds + 30) / 60),
        seconds => format!("{} h ago", (seconds + 1800) / 3600),
    }
}

/// 0 stands for "never".
pub fn time(at_ms: u64) -> String {
    or_dash((at_ms > 0).then(|| nacre_admin::text::utc(at_ms)))
}

/// Control characters, and those that reorder the text around them.
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Spells out control characters, except line breaks.
pub fn visible(text: String) -> String {
    let is_hidden = |c: char| c != '\n' && is_control(c);
    if !text.contains(is_hidden) {
        return text;
    }
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if is_hidden(c) { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}

/// A `nacre` command line that a POSIX shell splits into exactly these arguments.
pub fn command(arguments: &[impl AsRef<str>]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@%,=".contains(c);
    let quote = |word: &str| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    };
    arguments.iter().fold("nacre".into(), |line, word| line + " " + &quote(word.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_command_as_its_arguments() {
        let words = ["plain", "", "a b", "it's", "$HOME `id` \\ \"", "~", "*", "#", "größe;"];
        let script = format!("nacre() {{ printf '%s\\n' \"$@\"; }}; {}", command(&words));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("\n") + "\n");
    }

    #[test]
    fn control_characters_are_spelled_out() {
        assert_eq!(visible("ä\u{1b}[2J\u{202e}\n".into()), "ä\\u{1b}[2J\\u{202e}\n");
    }
}
