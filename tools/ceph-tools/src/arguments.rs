//! Ceph's command lines, in which options may stand anywhere and most operands are also options.
//!
//! A command's syntax is one line, which is also its help: `snap rm|snap remove: IMAGE --snap`.
//! The operand `IMAGE` is stored as the option `image`. A leading `!` marks a command for the audit log.

use crate::program::{Program, print};
use nacre_admin::audit::Report;
use nacre_ceph::commands::{Format, parse_size};
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result, equivalents};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Arguments {
    pub config: Config,
    /// The first name in the syntax that [`Arguments::bind`] has chosen.
    pub command: &'static str,
    /// The words that are not options. After `bind`, those for an operand that ends in `...`.
    pub words: Vec<String>,
    /// A flag has an empty value.
    pub options: BTreeMap<String, String>,
    pub report: Option<Report>,
}

/// A malformed command line. It has no error number, because each program has its own code for it.
pub fn misuse(text: impl Into<String>) -> Error {
    Error::new(0, text)
}

fn split(syntax: &str) -> (Vec<&str>, &str) {
    let (names, parameters) = syntax.trim_start_matches('!').split_once(':').unwrap_or_default();
    (names.split('|').collect(), parameters)
}

pub fn usage(program: &str, syntax: &str) -> String {
    let (names, parameters) = split(syntax);
    format!("{program} {}{parameters}\n", names[0])
}

impl Arguments {
    pub fn parse(program: &Program) -> Result<Arguments> {
        let inherited = std::env::var("CEPH_ARGS").unwrap_or_default();
        let mut all: Vec<String> = inherited.split_whitespace().map(String::from).collect();
        for word in std::env::args_os().skip(1) {
            all.push(word.into_string().map_err(|_| Error::invalid("an argument is not UTF-8"))?);
        }
        let mut this = Arguments::default();
        let mut rest = this.config.parse_arguments(&all)?.into_iter().map(|at| all[at].clone());
        while let Some(word) = rest.next() {
            if word == "--" {
                this.words.extend(rest.by_ref());
            } else if word.len() > 1 && word.starts_with('-') {
                this.add_option(program, &word, &mut rest)?;
            } else {
                this.words.push(word);
            }
        }
        this.config.read_cluster_file(this.options.remove("conf").as_deref())?;
        this.format()?;
        Ok(this)
    }

    fn add_option(
        &mut self,
        program: &Program,
        word: &str,
        rest: &mut dyn Iterator<Item = String>,
    ) -> Result<()> {
        let parts = match word.starts_with("--") {
            true => word.split_once('='),
            false => word.split_at_checked(2).filter(|(_, value)| !value.is_empty()),
        };
        let (option, value) = parts.map_or((word, None), |(a, b)| (a, Some(b.to_owned())));
        let mut aliases = program.aliases.split(' ').chain(["-c=conf", "-h=help", "-v=version"]);
        let alias = aliases.find_map(|pair| pair.strip_prefix(option)?.strip_prefix('='));
        let name = alias.or(option.strip_prefix("--")).unwrap_or(option);
        let value = if name == "conf" || program.valued.split(' ').any(|it| it == name) {
            value
                .or_else(|| rest.next())
                .ok_or_else(|| misuse(format!("{option} needs a value")))?
        } else if value.is_some() {
            return Err(misuse(format!("unrecognised option '{word}'")));
        } else {
            String::new()
        };
        match self.options.get_mut(name) {
            Some(list) if name == "image-feature" => *list += &format!(",{value}"),
            Some(old) if name != "conf" && *old != value => {
                return Err(misuse(format!("{option} is given twice")));
            }
            _ => drop(self.options.insert(name.into(), value)),
        }
        Ok(())
    }

    /// Chooses the command, names its operands, and refuses what it does not take. `implied` lists
    /// the options that come with a parameter. Returns the syntax.
    pub fn bind(
        &mut self,
        program: &str,
        table: &[&'static str],
        implied: fn(&str) -> &'static str,
    ) -> Result<&'static str> {
        if self.words.is_empty() {
            return Err(misuse(format!("the command is missing: see `{program} --help`")));
        }
        let found = (1..=self.words.len().min(3)).rev().find_map(|count| {
            let name = self.words[..count].join(" ");
            Some((*table.iter().find(|syntax| split(syntax).0.contains(&name.as_str()))?, count))
        });
        let unknown = || misuse(equivalents::refusal(program, &self.words.join(" ")).message);
        let (syntax, count) = found.ok_or_else(unknown)?;
        let (names, parameters) = split(syntax);
        let refuse = |text: &str| {
            Err(misuse(format!("{text}. Usage: {}", usage(program, syntax).trim_end())))
        };
        let known = parameters
            .split_whitespace()
            .flat_map(|it| implied(it).split(' ').chain(it.strip_prefix("--")));
        if let Some(name) = self.options.keys().find(|name| !known.clone().any(|it| it == *name)) {
            return refuse(&format!(
                "unrecognised option '{}{name}'",
                if name.starts_with('-') { "" } else { "--" }
            ));
        }
        self.command = names[0];
        self.words.drain(..count);
        for operand in parameters
            .split_whitespace()
            .filter(|it| !it.contains(['.', '[']) && !it.starts_with('-'))
        {
            if !self.words.is_empty() {
                self.options.entry(operand.to_lowercase()).or_insert_with(|| self.words.remove(0));
            }
        }
        if self.words.is_empty() == parameters.contains("...") {
            return refuse(if self.words.is_empty() {
                "too few arguments"
            } else {
                "too many arguments"
            });
        }
        // An unset variable in a script must not select the default namespace.
        if ["pool", "dest-pool"]
            .iter()
            .any(|name| self.get(name).is_some_and(|it| it.ends_with('/')))
        {
            return refuse("the namespace after '/' is empty");
        } else if self.has("order") && self.has("object-size") {
            return refuse("give either --order or --object-size");
        }
        if syntax.starts_with('!') {
            let named = self
                .options
                .iter()
                .map(|(name, value)| format!("{name}={value}").trim_end_matches('=').to_owned());
            let arguments = named.chain(self.words.clone()).collect::<Vec<_>>().join(" ");
            self.report =
                Some(Report { command: format!("{program} {}", self.command), arguments });
        }
        Ok(syntax)
    }

    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub fn need(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| Error::invalid(format!("{name} was not specified")))
    }

    pub fn number(&self, name: &str) -> Result<Option<u64>> {
        self.get(name)
            .map(str::parse)
            .transpose()
            .map_err(|_| misuse(format!("--{name} takes a whole number")))
    }

    /// A number without a unit counts `bare_bytes`.
    pub fn size(&self, name: &str, bare_bytes: u64) -> Result<Option<u64>> {
        self.get(name)
            .map(|text| parse_size(text, bare_bytes))
            .transpose()
            .map_err(|it| misuse(it.message))
    }

    fn format(&self) -> Result<Format> {
        match (Format::parse(self.get("format"))?, self.has("pretty-format")) {
            (Format::Plain, true) => Err(Error::invalid("--pretty-format needs --format json")),
            (_, true) => Ok(Format::PrettyJson),
            (format, false) => Ok(format),
        }
    }

    pub fn show(&self, json: Value, text: String) -> Result<()> {
        print(&self.format()?.render(&json, text))
    }

    /// Prints a JSON list, or one line for each item.
    pub fn show_lines(&self, items: Vec<(Value, String)>) -> Result<()> {
        let (json, text): (Vec<_>, _) =
            items.into_iter().map(|(json, line)| (json, line + "\n")).unzip();
        self.show(json.into(), text)
    }

    pub fn show_names(&self, names: Vec<String>) -> Result<()> {
        self.show_lines(names.into_iter().map(|name| (name.as_str().into(), name)).collect())
    }

    /// Prints a JSON list, or a table. See [`table`].
    pub fn show_table(&self, rows: Vec<Value>, columns: &str) -> Result<()> {
        let text = table(&rows, columns);
        self.show(rows.into(), text)
    }
}

/// `columns` has pairs such as `NAME=name`. A table without rows has no headings either.
pub fn table(rows: &[Value], columns: &str) -> String {
    use nacre_admin::text::{Table, cell, human_bytes};
    let (headings, fields): (Vec<_>, Vec<_>) =
        columns.split(' ').filter_map(|it| it.split_once('=')).unzip();
    let mut table = Table::new(&headings);
    for row in rows {
        table.row(fields.iter().map(|&field| {
            match &row[field] {
                Value::Null => String::new(),
                value if field == "protected" => if value == "true" { "yes" } else { "" }.into(),
                value => value
                    .as_u64()
                    .filter(|_| field.contains("size"))
                    .map_or_else(|| cell(value), human_bytes),
            }
        }));
    }
    if rows.is_empty() { String::new() } else { table.render() }
}
