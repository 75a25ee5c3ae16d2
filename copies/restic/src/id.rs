//! Blobs and files are named by the SHA-256 of their content.

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
#[serde(into = "String", try_from = "String")]
pub struct Id(pub [u8; 32]);

impl Id {
    pub fn of(content: &[u8]) -> Id {
        Id(digest(&SHA256, content).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    pub fn parse(text: &str) -> Option<Id> {
        let mut id = Id::default();
        let digit = |byte: u8| char::from(byte).to_digit(16).map(|value| value as u8);
        for (byte, [high, low]) in id.0.iter_mut().zip(text.as_bytes().as_chunks::<2>().0) {
            *byte = digit(*high)? << 4 | digit(*low)?;
        }
        (text.len() == 64).then_some(id)
    }

    /// The eight digits that restic shows.
    pub fn short(self) -> String {
        String::from(self)[..8].into()
    }

    /// A number that is spread evenly over all IDs.
    pub fn prefix(self) -> u16 {
        u16::from_be_bytes([self.0[0], self.0[1]])
    }
}

impl From<Id> for String {
    fn from(id: Id) -> String {
        let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
        id.0.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
    }
}

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Id, Self::Error> {
        Id::parse(&text).ok_or("an ID has 64 hexadecimal digits")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from(*self))
    }
}
