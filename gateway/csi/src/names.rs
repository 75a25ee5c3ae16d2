//! What a volume or snapshot is called in the cluster: what its caller called it.
//!
//! So a repeated call finds what the first one made, and no journal can disagree with the cluster.
//! Characters that an image's name cannot have become `%XX`. Names that are too long then keep
//! their beginning and get a hash, after a character that no other name has. Different names stay
//! different.

use crate::refused::Refused;
use ring::digest::{SHA256, digest};
use std::fmt::Write as _;

/// Room is left below what an image's name may have, 255 bytes.
const NAME_BYTES_MAX: usize = 200;
const HASH_BYTES: usize = 16;

/// Refuses control characters, as the protocol does, and what is empty or too long.
pub(crate) fn mapped(field: &str, name: &str) -> Result<String, Refused> {
    crate::check::text(field, name)?;
    if name.chars().any(|c| c.is_control() && !matches!(c, '\t' | '\n' | '\r')) {
        return Err(Refused::invalid(format!("{field} has control characters in it")));
    }
    let mut mapped = String::with_capacity(name.len());
    for (i, byte) in name.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => mapped.push(byte.into()),
            // A name of dots alone would lead elsewhere, where names become paths.
            b'.' if i > 0 => mapped.push('.'),
            _ => push_hex(&mut mapped, '%', &[byte]),
        }
    }
    if mapped.len() > NAME_BYTES_MAX {
        mapped.truncate(NAME_BYTES_MAX - 1 - 2 * HASH_BYTES);
        push_hex(&mut mapped, '~', &digest(&SHA256, name.as_bytes()).as_ref()[..HASH_BYTES]);
    }
    Ok(mapped)
}

/// The id of a group of snapshots. It is a hash, as a name may be as long as an id.
pub(crate) fn group_id(name: &str) -> Result<String, Refused> {
    let (name, mut id) = (mapped("name", name)?, String::from("group"));
    push_hex(&mut id, '-', &digest(&SHA256, name.as_bytes()).as_ref()[..HASH_BYTES]);
    Ok(id)
}

fn push_hex(text: &mut String, mark: char, bytes: &[u8]) {
    text.push(mark);
    for byte in bytes {
        write!(text, "{byte:02X}").expect("writing to a string does not fail");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn what_kubernetes_calls_a_volume_stays() {
        let name = "pvc-8f1ff0a1-60a5-4a0f-9b7e-3a0c9a3b7f10";
        assert_eq!(mapped("name", name).unwrap(), name);
    }

    #[test]
    fn other_characters_are_written_as_numbers() {
        assert_eq!(mapped("name", "a/b@c é").unwrap(), "a%2Fb%40c%20%C3%A9");
        assert_eq!(mapped("name", "..").unwrap(), "%2E.");
    }

    #[test]
    fn long_names_keep_their_beginning() {
        let long = "é".repeat(64);
        let one = mapped("name", &long).unwrap();
        assert!(one.starts_with("%C3%A9%C3%A9") && one.len() <= NAME_BYTES_MAX, "{one}");
        assert_ne!(one, mapped("name", &format!("{}e", "é".repeat(63))).unwrap());
    }

    #[test]
    fn nonsense_is_refused() {
        for name in ["", "a\0b", "a\u{7f}b", &"x".repeat(129)] {
            assert_eq!(mapped("name", name).unwrap_err().code, tonic::Code::InvalidArgument);
        }
    }

    proptest! {
        #[test]
        fn different_names_stay_different(a in "[ -~é]{1,64}", b in "[ -~é]{1,64}") {
            let (one, other) = (mapped("name", &a), mapped("name", &b));
            prop_assert_eq!(a == b, one.unwrap() == other.unwrap());
        }
    }
}
