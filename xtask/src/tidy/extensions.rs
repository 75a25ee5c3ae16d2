//! Only the `legacy.rs` files know how release 0.3.0 encodes its extensions. Other code that reads
//! such bytes itself skips the check of their sender, and code that writes them starts another
//! encoding.

use super::{code, shown};
use std::path::Path;

/// The crate of the extensions, the part of it that has to lie in the index, the form that the
/// carrier has in memory, and a released constant.
const EXEMPT: &[&str] = &[
    "protocol/extension/",
    "protocol/index/src/legacy.rs",
    "protocol/wire/src/packet.rs",
    "protocol/wire/src/messages/monitor.rs",
];
/// Pieces of the encodings, and the ways to take them apart by hand.
const WORDS: &[&str] = &[
    "envelope::",
    "TCP_ONLY",
    "\"tcp-only",
    "(\"seal\")",
    "(\"links\")",
    "\"history offer\"",
    "\"history rejoin\"",
    "from: u32::MAX",
    "ShardMessage::decode",
];

pub(super) fn check(path: &Path, problems: &mut Vec<String>) -> anyhow::Result<()> {
    let file = shown(path);
    if file == file!() || EXEMPT.iter().any(|exempt| file.starts_with(exempt)) {
        return Ok(());
    }
    for (place, _) in code(path)?.iter().filter(|(_, line)| knows_encoding(line)) {
        problems.push(format!("{place}: an extension's encoding: use `nacre_extension`"));
    }
    Ok(())
}

fn knows_encoding(line: &str) -> bool {
    let decodes_payload = line.contains("::decode(") && line.contains("data.bytes");
    let encodes_payload = line.contains("Data::plain(") && line.contains("encode_to_vec()");
    decodes_payload || encodes_payload || WORDS.iter().any(|word| line.contains(word))
}

#[cfg(test)]
mod tests {
    use super::knows_encoding;

    #[test]
    fn only_handmade_encodings_are_found() {
        for line in [
            "let report = Report::decode(packet.data.bytes.clone());",
            "packet.with(Data::plain(report.encode_to_vec().into()))",
            "host.unreachable.get(\"seal\")",
            "let pong = Pong { from: u32::MAX, ..Pong::default() };",
        ] {
            assert!(knows_encoding(line), "{line}");
        }
        for line in ["extensions.get::<Report>()", "Seal::read(host)", "Data::plain(listing)"] {
            assert!(!knows_encoding(line), "{line}");
        }
    }
}
