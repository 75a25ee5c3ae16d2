//! What `docker volume create -o` takes.

use nacre_gateway::{lacks_unit, parse_size};
use nacre_node::mounts::FileSystem;
use nacre_node::{Kind, NewVolume, Refusal};
use std::collections::BTreeMap;

const KNOWN: [&str; 9] =
    ["size", "fstype", "pool", "from", "encrypted", "fs", "uid", "gid", "mode"];
/// Of the root directory of a new shared volume.
const ROOT_OPTIONS: [&str; 3] = ["uid", "gid", "mode"];
/// The cluster rounds sizes up to this.
const UNIT_BYTES: u64 = 1 << 20;
/// Words that differ in more letters are not meant.
const TYPOS_MAX: usize = 2;

/// A volume to be made, and the name of what it is to be made from.
pub struct Wishes {
    pub volume: NewVolume,
    pub from: Option<Origin>,
}

/// `VOLUME` or `VOLUME@SNAPSHOT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Origin {
    pub volume: String,
    pub snapshot: Option<String>,
}

/// Reads the options for the volume `name`. An unknown option is `Invalid`, with the known one that
/// may have been meant.
pub fn parse(name: &str, options: BTreeMap<String, String>) -> Result<Wishes, Refusal> {
    let mut volume = NewVolume { name: name.to_owned(), ..NewVolume::default() };
    let mut from = None;
    for (option, value) in options {
        match option.as_str() {
            "size" => {
                let bytes = parse_size(&value).map_err(invalid)?;
                if bytes == 0 {
                    return Err(invalid("the size of a volume must not be 0".to_owned()));
                }
                if lacks_unit(&value) {
                    let text = format!(
                        "the size {value} has no unit, so it means bytes: write {value}M for MiB, \
                         or {value}B for bytes"
                    );
                    // Docker shows its user errors, but no warnings.
                    if bytes < UNIT_BYTES {
                        return Err(invalid(text));
                    }
                    tracing::warn!(volume = name, "{text}");
                }
                // Another size than that of a volume which is there is another wish.
                volume.bytes_min = bytes;
                volume.bytes_max = bytes.checked_next_multiple_of(UNIT_BYTES);
            }
            "from" => {
                let (volume, snapshot) = match value.split_once('@') {
                    Some((volume, snapshot)) => (volume, Some(snapshot.to_owned())),
                    None => (value.as_str(), None),
                };
                from = Some(Origin { volume: volume.to_owned(), snapshot });
            }
            "fstype" => {
                value.parse::<FileSystem>()?;
                volume.parameters.insert(option, value);
            }
            "encrypted" => {
                return Err(invalid(
                    "only Kubernetes volumes can be encrypted: Docker passes no secret".into(),
                ));
            }
            "pool" => drop(volume.parameters.insert(option, value)),
            "fs" => drop(volume.parameters.insert(NewVolume::FS_NAME.into(), value)),
            root if ROOT_OPTIONS.contains(&root) => drop(volume.parameters.insert(option, value)),
            _ => return Err(invalid(unknown(&option))),
        }
    }
    let has = |option: &str| volume.parameters.contains_key(option);
    if let Some(option) = ROOT_OPTIONS.into_iter().find(|option| has(option))
        && (from.is_some() || !has(NewVolume::FS_NAME))
    {
        let text = format!("'{option}' is for empty shared volumes: it needs 'fs', and no 'from'");
        return Err(invalid(text));
    }
    if let (Some(kind), Some(bytes), None) =
        (volume.parameters.get("fstype"), volume.bytes_max, &from)
    {
        kind.parse::<FileSystem>()?.check_size(bytes)?;
    }
    Ok(Wishes { volume, from })
}

fn invalid(message: String) -> Refusal {
    Refusal::new(Kind::Invalid, message)
}

fn unknown(option: &str) -> String {
    let near = KNOWN.into_iter().map(|known| (strsim::levenshtein(option, known), known)).min();
    match near {
        Some((distance, known)) if distance <= TYPOS_MAX => {
            format!("there is no option '{option}': did you mean '{known}'?")
        }
        _ => format!("there is no option '{option}'; the options are {}", KNOWN.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(options: &[(&str, &str)]) -> Result<Wishes, String> {
        let options = options.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        parse("db", options.collect()).map_err(|refusal| refusal.message)
    }

    #[test]
    fn options_become_wishes() {
        let wishes = of(&[("size", "10G"), ("fstype", "xfs"), ("from", "old@monday")]).unwrap();
        let volume = wishes.volume;
        assert_eq!((volume.bytes_min, volume.bytes_max), (10 << 30, Some(10 << 30)));
        assert_eq!(volume.parameters, [("fstype".into(), "xfs".into())].into());
        let from = Origin { volume: "old".into(), snapshot: Some("monday".into()) };
        assert_eq!(wishes.from, Some(from));
        assert_eq!(of(&[]).unwrap().volume.bytes_min, 0);
        assert_eq!(of(&[("size", "1073741824")]).unwrap().volume.bytes_min, 1 << 30);
    }

    #[test]
    fn a_size_that_cannot_be_formatted_is_refused() {
        let refusal: Option<String> = of(&[("size", "100M"), ("fstype", "xfs")]).err();
        assert!(refusal.unwrap().contains("at least 300 MiB"));
        assert!(of(&[("size", "300M"), ("fstype", "xfs")]).is_ok());
    }

    #[test]
    fn what_is_not_understood_is_an_error_that_helps() {
        for (option, value, said) in [
            ("sise", "10G", "did you mean 'size'?"),
            ("fs-type", "xfs", "did you mean 'fstype'?"),
            ("colour", "red", "size, fstype, pool, from, encrypted"),
            ("uid", "1000", "it needs 'fs'"),
            ("size", "much", "'much' is not a size"),
            ("size", "0", "must not be 0"),
            ("size", "20", "write 20M for MiB"),
            ("fstype", "ntfs", "ext4, xfs or btrfs"),
        ] {
            let Err(message) = of(&[(option, value)]) else { panic!("{option}={value} is taken") };
            assert!(message.contains(said), "{message}");
        }
    }
}
