//! AWS's query protocol, which IAM and STS speak: a form comes in, and XML goes out.

use crate::{Error, Result, Tags};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) const TAGS_MAX: usize = 50;

/// It notes which parameters were read, so that none is accepted and ignored.
#[derive(Clone, Default)]
pub struct Parameters {
    values: BTreeMap<String, String>,
    read: RefCell<BTreeSet<String>>,
}

impl Parameters {
    pub fn new(pairs: Vec<(String, String)>) -> Result<Parameters> {
        let mut all = Parameters::default();
        for (name, value) in pairs {
            if all.values.insert(name.clone(), value).is_some() {
                return Err(Error::invalid(format!("the parameter '{name:.80}' is given twice")));
            }
        }
        all.get("Action");
        all.get("Version");
        Ok(all)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.read.borrow_mut().insert(name.into());
        self.values.get(name).map(String::as_str)
    }

    pub fn required(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| Error::invalid(format!("the parameter '{name}' is required")))
    }

    /// A name that can be part of an ARN.
    pub fn name(&self, parameter: &str, most: usize) -> Result<&str> {
        let name = self.required(parameter)?;
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
        match (1..=most).contains(&name.len()) && name.chars().all(is_legal) {
            true => Ok(name),
            false => Err(Error::invalid(format!(
                "{parameter} must be 1 to {most} letters, digits or _+=,.@-"
            ))),
        }
    }

    pub fn text(&self, name: &str, most: usize) -> Result<Option<&str>> {
        self.get(name).map(|text| check_text(name, text, most)).transpose()
    }

    pub fn number(&self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>> {
        let wrong =
            || Error::invalid(format!("{name} must be from {} to {}", range.start(), range.end()));
        let parse =
            |text: &str| text.parse().ok().filter(|it| range.contains(it)).ok_or_else(wrong);
        self.get(name).map(parse).transpose()
    }

    /// One of these words. Without the parameter, it is the first.
    pub fn choice<'a>(&'a self, name: &str, words: &[&'a str]) -> Result<&'a str> {
        let word = Some(self.get(name).unwrap_or(words[0])).filter(|word| words.contains(word));
        word.ok_or_else(|| Error::invalid(format!("{name} must be one of {}", words.join(", "))))
    }

    /// The members of a list, or with a `field` such as `.Key` a part of each.
    pub fn list(&self, name: &str, field: &str) -> Vec<&str> {
        // An empty list is sent as its bare name.
        if self.values.get(name).is_some_and(String::is_empty) {
            self.get(name);
        }
        (1..).map_while(|at| self.get(&format!("{name}.member.{at}{field}"))).collect()
    }

    /// Adds the request's tags. Their keys do not differ by case alone.
    pub fn add_tags(&self, tags: &mut Tags) -> Result<()> {
        for (at, key) in self.list("Tags", ".Key").into_iter().enumerate() {
            let value = self.required(&format!("Tags.member.{}.Value", at + 1))?;
            tags.retain(|old, _| !old.eq_ignore_ascii_case(key));
            tags.insert(
                check_text("a tag's key", key, 128)?.into(),
                check_text("a tag's value", value, 256)?.into(),
            );
            Error::limit("tags", tags.len(), TAGS_MAX)?;
        }
        Ok(())
    }

    /// Refuses the parameters that nobody has read.
    pub fn finish(&self) -> Result<()> {
        match self.values.keys().find(|name| !self.read.borrow().contains(*name)) {
            Some(name) => {
                Err(Error::invalid(format!("the parameter '{name:.80}' is not supported")))
            }
            None => Ok(()),
        }
    }
}

pub(crate) fn check_text<'a>(what: &str, text: &'a str, most: usize) -> Result<&'a str> {
    match text.chars().count() <= most
        && !text.contains(|c: char| c.is_control() && !"\t\r\n".contains(c))
    {
        true => Ok(text),
        false => Err(Error::invalid(format!("{what} must be at most {most} printable characters"))),
    }
}

pub fn date(ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp((ms / 1000).cast_signed());
    time.ok().and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}

/// Text for an element of XML or HTML.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn element(name: &str, value: &Value) -> String {
    let content = match value {
        Value::Null => return String::new(),
        Value::String(text) => escape(text),
        Value::Object(fields) => fields.iter().map(|(name, value)| element(name, value)).collect(),
        Value::Array(all) => {
            let member = if name.ends_with("Map") { "entry" } else { "member" };
            all.iter().map(|value| element(member, value)).collect()
        }
        other => other.to_string(),
    };
    format!("<{name}>{content}</{name}>")
}

/// The XML of a successful action.
pub fn response(action: &str, namespace: &str, result: &Value, request_id: &str) -> String {
    format!(
        "<{action}Response xmlns=\"{namespace}\">{}<ResponseMetadata><RequestId>{request_id}\
         </RequestId></ResponseMetadata></{action}Response>",
        element(&format!("{action}Result"), result)
    )
}
