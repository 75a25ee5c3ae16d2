//! Reading the arguments of a command. Numbers and lists may come as JSON numbers and arrays or as
//! text, as they come from a command line; what is wrong is told by the argument's name.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Map, Value};
use std::fmt;
use std::str::FromStr;

/// Characters of somebody else's text in an error.
const SHOWN_MAX: usize = 60;

/// Why a command cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Misread(pub(crate) String);

impl de::Error for Misread {
    fn custom<T: fmt::Display>(message: T) -> Misread {
        Misread(message.to_string())
    }

    fn missing_field(name: &'static str) -> Misread {
        Misread(format!("the argument '{name}' is missing"))
    }

    fn duplicate_field(name: &'static str) -> Misread {
        Misread(format!("the argument '{name}' is given twice"))
    }
}

pub(crate) fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).collect()
}

/// What came with a command; the source of its type. Those that are null were not given.
#[derive(Clone, Copy)]
pub(crate) struct Arguments<'a> {
    pub words: &'a str,
    pub given: &'a Map<String, Value>,
}

impl<'de> Deserializer<'de> for Arguments<'_> {
    type Error = Misread;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Misread> {
        Err(Misread("a command's arguments are a struct".into()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Misread> {
        if let Some(stranger) = self.given.keys().find(|name| !known.contains(&name.as_str())) {
            let known = if known.is_empty() { "none".into() } else { known.join(", ") };
            let text =
                format!("'{}' has no argument '{}'; it takes {known}", self.words, shown(stranger));
            return Err(Misread(text));
        }
        let given = self.given.iter().filter(|(_, value)| !value.is_null());
        let named =
            given.map(|(name, value)| (name.as_str(), Argument { name, value: value.clone() }));
        visitor.visit_map(MapDeserializer::new(named))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

struct Argument<'a> {
    name: &'a str,
    value: Value,
}

impl<'a> Argument<'a> {
    fn must_be(&self, what: &str) -> Misread {
        Misread(format!("the argument '{}' must be {what}", self.name))
    }

    fn number<T: FromStr>(&self, wanted: &str) -> Result<T, Misread> {
        let text = scalar(&self.value).ok_or_else(|| self.must_be("one value"))?;
        let wrong =
            |_| Misread(format!("'{}' given for '{}' is not {wanted}", shown(&text), self.name));
        text.trim().parse().map_err(wrong)
    }

    fn item(&self, value: Value) -> Argument<'a> {
        Argument { name: self.name, value }
    }

    /// An array, or text with spaces or commas between.
    fn items(&mut self) -> Result<Vec<Value>, Misread> {
        if let Value::Array(values) = &mut self.value {
            return Ok(std::mem::take(values));
        }
        let text = scalar(&self.value).ok_or_else(|| self.must_be("a list"))?;
        let words =
            text.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty());
        Ok(words.map(Value::from).collect())
    }

    /// An object, or words `key=value`.
    fn pairs(&mut self) -> Result<Vec<(String, Value)>, Misread> {
        let pairs: Option<Vec<(String, Value)>> = match &mut self.value {
            Value::Object(object) => object
                .iter()
                .map(|(key, value)| Some((key.clone(), scalar(value)?.into())))
                .collect(),
            _ => {
                let pair = |word: &Value| {
                    let (key, value) = word.as_str()?.split_once('=')?;
                    Some((key.into(), value.into()))
                };
                self.items()?.iter().map(pair).collect()
            }
        };
        pairs.ok_or_else(|| self.must_be("pairs like root=default"))
    }

    fn flag(&self) -> Option<bool> {
        match &self.value {
            Value::Bool(value) => Some(*value),
            Value::String(text) => match text.as_str() {
                "true" | "yes" | "1" | "detail" => Some(true),
                "false" | "no" | "0" | "" => Some(false),
                // The long flags of old: --yes-i-really-really-mean-it.
                text => text.trim_start_matches('-').starts_with("yes-i-really").then_some(true),
            },
            _ => None,
        }
    }
}

/// Text, or a number or bool as text.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

impl<'de> IntoDeserializer<'de, Misread> for Argument<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Argument<'_> {
    type Error = Misread;

    /// One value as text.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_string(scalar(&self.value).ok_or_else(|| self.must_be("one value"))?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        match self.value {
            Value::String(text) => visitor.visit_string(text),
            _ => Err(self.must_be("text")),
        }
    }

    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_u8(self.number("a whole number below 256")?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_u32(self.number("a whole number below 2^32")?)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_u64(self.number("a whole number below 2^64")?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_f64(self.number("a number")?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_bool(self.flag().ok_or_else(|| self.must_be("true or false"))?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misread> {
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Misread> {
        let items = self.items()?;
        visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(|value| self.item(value))))
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Misread> {
        let pairs = self.pairs()?;
        visitor.visit_map(MapDeserializer::new(
            pairs.into_iter().map(|(key, value)| (key, self.item(value))),
        ))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u16 u128 f32 char str bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct
        struct enum identifier ignored_any
    }
}
