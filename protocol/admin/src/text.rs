//! What people see: tables, outlines, sizes, times.

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

/// Columns of a terminal that nobody made wider.
const COLUMNS: usize = 80;
const TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day] [hour]:[minute]:[second]");

/// Rows under headings, each column as wide as its widest cell; numbers to the right.
pub struct Table {
    rows: Vec<Vec<String>>,
    columns: usize,
}

impl Table {
    /// A table without rows that has one column for each heading.
    pub fn new(headings: &[&str]) -> Table {
        Table {
            rows: vec![headings.iter().map(|h| h.to_string()).collect()],
            columns: headings.len(),
        }
    }

    /// Adds a row. Missing cells are empty; those beyond the last column are dropped.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let mut cells: Vec<String> = cells.into_iter().collect();
        cells.resize(self.columns, String::new());
        self.rows.push(cells);
    }

    /// The table as text: the headings, then a line for each row, with two spaces between columns.
    pub fn render(&self) -> String {
        let width = |column: usize| {
            self.rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.columns).map(width).collect();
        let numeric = |column: usize| {
            let mut cells =
                self.rows.iter().skip(1).map(|row| row[column].as_str()).filter(|c| !c.is_empty());
            let is_number = |cell: &str| cell.starts_with(|c: char| c.is_ascii_digit());
            cells.clone().next().is_some()
                && cells.all(|c| is_number(c) && !c.contains(['.', ':']) || c == "-")
        };
        let right: Vec<bool> = (0..self.columns).map(numeric).collect();
        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for (at, cell) in row.iter().enumerate() {
                let pad = " ".repeat(widths[at] - cell.chars().count());
                if right[at] {
                    line.push_str(&pad);
                    line.push_str(cell);
                } else {
                    line.push_str(cell);
                    line.push_str(&pad);
                }
                line.push_str("  ");
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Untrusted text for one line: control characters are escaped, and what follows the first
/// `bytes_max` bytes becomes `...`.
pub fn printable(text: &str, bytes_max: usize) -> String {
    let mut shown = String::new();
    for c in text.chars() {
        if shown.len() >= bytes_max {
            return shown + "...";
        }
        if c.is_control() { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}

/// Text in lines of at most 80 columns, each behind that many spaces.
pub fn wrapped(text: &str, indent: usize) -> String {
    let mut lines = vec![" ".repeat(indent)];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("there is one");
        let begins = line.len() == indent;
        if !begins && line.chars().count() + 1 + word.chars().count() > COLUMNS {
            lines.push(format!("{}{word}", " ".repeat(indent)));
        } else {
            line.push_str(if begins { "" } else { " " });
            line.push_str(word);
        }
    }
    lines.join("\n") + "\n"
}

/// A number with at most five digits behind the point.
pub fn fraction(value: f64) -> String {
    format!("{value:.5}").trim_end_matches('0').trim_end_matches('.').into()
}

/// A list as `[1,2]`.
pub fn list<T: ToString>(items: &[T]) -> String {
    let items: Vec<String> = items.iter().map(T::to_string).collect();
    format!("[{}]", items.join(","))
}

/// `10 GiB`, `4.2 MiB`, `17 B`.
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 || value >= 100.0 || value.fract() < 0.05 {
        format!("{value:.0} {}", UNITS[unit])
    } else {
        format!("{value:.1} {}", UNITS[unit])
    }
}

/// Wall time in UTC: `2026-12-18 20:15:01`.
pub fn utc(at_ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp((at_ms / 1000) as i64).ok();
    at.and_then(|at| at.format(TIME).ok()).unwrap_or_default()
}

/// A scalar without quotes; lists as `[1,2]`.
pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => text.clone(),
        Value::Number(number) => match number.as_f64() {
            Some(float) if number.is_f64() => fraction(float),
            _ => number.to_string(),
        },
        Value::Bool(flag) => flag.to_string(),
        Value::Array(items) => list(&items.iter().map(cell).collect::<Vec<_>>()),
        Value::Object(_) => value.to_string(),
    }
}

/// Everything there is to say, a line each, for what has no table of its own.
pub fn outline(value: &Value) -> String {
    let mut text = String::new();
    outline_below(value, 0, &mut text);
    text
}

fn outline_below(value: &Value, depth: usize, text: &mut String) {
    let is_nested = |value: &Value| match value {
        Value::Object(fields) => !fields.is_empty(),
        Value::Array(items) => items.iter().any(Value::is_object),
        _ => false,
    };
    let mut entry = |key: String, value: &Value| {
        let indent = "  ".repeat(depth);
        if is_nested(value) {
            text.push_str(&format!("{indent}{key}:\n"));
            outline_below(value, depth + 1, text);
        } else {
            text.push_str(&format!("{indent}{key}: {}\n", cell(value)));
        }
    };
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| entry(key.clone(), value)),
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, item)| entry(at.to_string(), item))
        }
        other => text.push_str(&cell(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tables_line_up() {
        let mut table = Table::new(&["NAME", "SIZE"]);
        table.row(["a".into(), "1".into()]);
        table.row(["longer".into(), "100".into()]);
        assert_eq!(table.render(), "NAME    SIZE\na          1\nlonger   100\n");
    }

    #[test]
    fn an_outline_has_a_line_for_each_value() {
        let value = json!({"osd": 1, "pgs": [{"id": "1.0", "up": [0, 1]}], "none": {}});
        assert_eq!(outline(&value), "none: {}\nosd: 1\npgs:\n  0:\n    id: 1.0\n    up: [0,1]\n");
    }

    #[test]
    fn lines_are_not_longer_than_a_terminal() {
        let text = wrapped(&"word ".repeat(40), 4);
        assert!(
            text.lines().all(|line| line.len() <= 80 && line.starts_with("    word")),
            "{text}"
        );
    }

    #[test]
    fn cells_are_plain() {
        assert_eq!(cell(&json!([0, 1])), "[0,1]");
        assert_eq!(cell(&json!(0.5)), "0.5");
        assert_eq!(cell(&json!(null)), "-");
    }

    #[test]
    fn sizes_and_times_print_short() {
        assert_eq!(human_bytes(17), "17 B");
        assert_eq!(human_bytes(10 << 30), "10 GiB");
        assert_eq!(human_bytes((42 << 20) / 10), "4.2 MiB");
        assert_eq!(utc(1_700_000_000_000), "2023-11-14 22:13:20");
    }
}
