//! How Go writes values in JSON, as modules for `#[serde(with)]`.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serializer};

/// Go writes an empty list as `null`.
pub fn or_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}

pub mod base64 {
    use super::*;
    use base64_simd::STANDARD;

    pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode_to_string(bytes))
    }

    pub fn deserialize<'de, D, T>(from: D) -> Result<T, D::Error>
    where
        D: Deserializer<'de>,
        T: TryFrom<Vec<u8>>,
    {
        let bytes = STANDARD.decode_to_vec(or_default::<_, String>(from)?).ok();
        let value = bytes.and_then(|bytes| bytes.try_into().ok());
        value.ok_or_else(|| D::Error::custom("a value is not base64 of the right length"))
    }
}

/// Nanoseconds since 1970, in RFC 3339.
pub mod nanoseconds {
    use super::*;
    use time::OffsetDateTime;
    use time::format_description::well_known::Rfc3339;

    pub fn serialize<S: Serializer>(ns: &i64, to: S) -> Result<S::Ok, S::Error> {
        let time = OffsetDateTime::UNIX_EPOCH + time::Duration::nanoseconds(*ns);
        to.serialize_str(&time.format(&Rfc3339).map_err(serde::ser::Error::custom)?)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
        let time = OffsetDateTime::parse(&String::deserialize(from)?, &Rfc3339);
        let ns = time.map_err(D::Error::custom)?.unix_timestamp_nanos();
        Ok(ns.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
    }
}

/// Any bytes, as the inside of a Go string literal.
pub mod quoted {
    use super::*;

    pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        let mut text = String::with_capacity(bytes.len());
        for chunk in bytes.utf8_chunks() {
            for letter in chunk.valid().chars() {
                match letter {
                    '"' | '\\' | '\0'..' ' => text += &format!("\\x{:02x}", u32::from(letter)),
                    _ => text.push(letter),
                }
            }
            text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
        }
        to.serialize_str(&text)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let bytes = unquote(&String::deserialize(from)?);
        bytes.ok_or_else(|| D::Error::custom("a name has an invalid escape sequence"))
    }

    fn unquote(mut text: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(text.len());
        while let Some((plain, rest)) = text.split_once('\\') {
            bytes.extend(plain.bytes());
            let (letter, rest) = rest.split_at_checked(1)?;
            let digits = "xuU".find(letter).map_or(0, |at| 2 << at);
            let (number, rest) = rest.split_at_checked(digits)?;
            let number = u32::from_str_radix(number, 16).ok();
            match letter {
                "x" => bytes.push(number? as u8),
                "u" | "U" => bytes.extend(char::from_u32(number?)?.to_string().bytes()),
                _ => bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\\""["abfnrtv\\\"".find(letter)?]),
            }
            text = rest;
        }
        bytes.extend(text.bytes());
        Some(bytes)
    }
}
