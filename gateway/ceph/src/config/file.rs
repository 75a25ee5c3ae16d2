//! Ceph's dialect of INI files, in which both `ceph.conf` and keyrings are written.

use super::normalized;
use crate::{Error, Result};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read as _};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// The path and text of the first file of a list that exists.
pub fn read_first(paths: &str) -> Result<Option<(String, String)>> {
    for path in paths.split([',', ';']).map(str::trim) {
        let read = File::open(path).and_then(|file| {
            let mut limited = file.take(FILE_BYTES_MAX);
            let text = nacre_os::text::read(&mut limited)?;
            if limited.limit() == 0 { Err(ErrorKind::FileTooLarge.into()) } else { Ok(text) }
        });
        match read.map_err(Error::from) {
            Ok(text) => return Ok(Some((path.into(), text))),
            Err(error) if error.errno == libc::ENOENT => {}
            Err(error) => {
                return Err(Error::new(error.errno, format!("cannot read {path}: {error}")));
            }
        }
    }
    Ok(None)
}

/// Whether a file is one of Nacre's credential files.
pub fn is_credential(text: &str) -> bool {
    text.contains("-----BEGIN CERTIFICATE-----")
}

/// The settings in these sections, of which a later one takes precedence.
pub fn parse(text: &str, sections: &[&str]) -> Result<BTreeMap<String, String>> {
    let (mut found, mut section) = (Vec::new(), String::from("global"));
    for (index, line) in text.replace("\\\n", "").lines().enumerate() {
        let line = without_comment(line);
        let line = line.trim();
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = name.trim().into();
        } else if let Some((name, value)) = line.split_once('=') {
            let rank = sections.iter().position(|wanted| *wanted == section);
            found.extend(rank.map(|rank| (rank, (normalized(name), value.trim().to_owned()))));
        } else if !line.is_empty() {
            let text = format!("line {} is neither [SECTION] nor NAME = VALUE", index + 1);
            return Err(Error::invalid(text));
        }
    }
    found.sort_by_key(|(rank, _)| *rank);
    Ok(found.into_iter().map(|(_, setting)| setting).collect())
}

/// Also resolves escapes, and the quotes around a value.
fn without_comment(line: &str) -> String {
    let (mut plain, mut quote, mut letters) = (String::new(), None, line.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => plain.extend(letters.next()),
            '#' | ';' if quote.is_none() => break,
            '"' | '\'' if quote.is_none() && plain.trim_end().ends_with('=') => {
                quote = Some(letter)
            }
            _ if quote == Some(letter) => quote = None,
            _ => plain.push(letter),
        }
    }
    plain
}

#[test]
fn the_most_specific_section_wins() {
    let text = "[client.a]\n\trbd cache = false ; why\n[client.b]\nkey=b\n[global] # all\n\
                rbd-cache=true\nkeyring = \"/a#b\"\nmon_host = x,\\\ny\n";
    let found = parse(text, &["global", "client.a"]).unwrap();
    let found: Vec<_> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(found, ["keyring=/a#b", "mon_host=x,y", "rbd_cache=false"]);
    assert!(parse("[global]\nkey", &[]).unwrap_err().message.contains("line 2"));
}
