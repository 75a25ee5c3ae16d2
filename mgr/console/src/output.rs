//! What people see: tables, JSON, progress bars.

pub mod progress;

use nacre_admin::text::{Table, cell};
use serde_json::Value;
use std::io::{IsTerminal, Write};

/// How a command answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    Human,
    Json,
}

/// Prints a value: as JSON, or by `human`.
pub fn print(format: Format, value: &Value, human: impl FnOnce(&Value) -> String) {
    match format {
        Format::Json => {
            say(&serde_json::to_string_pretty(value).unwrap_or_else(|_| value.to_string()))
        }
        Format::Human => say(&human(value)),
    }
}

/// Prints text on stdout.
pub fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let text = if out.is_terminal() { harmless(text) } else { text.into() };
    let text = text.trim_end();
    if text.is_empty() {
        return;
    }
    // A reader that went away ends the program by SIGPIPE.
    if let Err(error) = writeln!(out, "{text}").and_then(|()| out.flush()) {
        let _ = writeln!(std::io::stderr(), "nacre: cannot write stdout: {error}");
        std::process::exit(1);
    }
}

/// Names and messages come from others, and a terminal obeys control characters: they are shown,
/// not sent.
pub fn harmless(text: &str) -> String {
    let shown = |c: char| match c {
        '\n' | '\t' => c.to_string(),
        c if c.is_control() => c.escape_default().to_string(),
        c => c.to_string(),
    };
    text.chars().map(shown).collect()
}

/// A table of a list of objects, by field name.
pub fn rows(list: &Value, columns: &[(&str, &str)]) -> String {
    let headings: Vec<&str> = columns.iter().map(|(heading, _)| *heading).collect();
    let mut table = Table::new(&headings);
    for item in list.as_array().into_iter().flatten() {
        table.row(columns.iter().map(|(_, field)| cell(item.get(*field).unwrap_or(&Value::Null))));
    }
    table.render()
}

/// Whether there is a terminal to ask a question at.
pub fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Goes on if the person at the terminal agrees. Without a terminal only `yes`, from the command
/// line, does.
pub fn confirm(question: &str, yes: bool) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    anyhow::ensure!(can_ask(), "{question} Cannot ask without a terminal: repeat with --yes");
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    anyhow::ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was changed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tables_line_up() {
        let list = json!([{"name": "a", "size": 1}, {"name": "longer", "size": 100}]);
        assert_eq!(
            rows(&list, &[("NAME", "name"), ("SIZE", "size")]),
            "NAME    SIZE\na          1\nlonger   100\n"
        );
    }

    #[test]
    fn terminals_get_no_orders() {
        assert_eq!(harmless("a\tb\n\u{1b}[2J"), "a\tb\n\\u{1b}[2J");
    }
}
