//! What people type who know Ceph, where this program has another word for it.

use nacre_ceph::equivalents;
use std::ffi::OsString;

/// What to type instead of an unknown command.
pub fn hint(args: &[OsString]) -> Option<String> {
    let typed: Vec<&str> = args.iter().skip(1).filter_map(|word| word.to_str()).collect();
    equivalents::hint(&typed.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn what_is_named_is_there_and_what_ceph_says_is_not() {
        let root = crate::cli::Cli::command();
        let find = |words: &str| {
            words
                .split(' ')
                .try_fold(&root, |command, word| match word.strip_prefix("--") {
                    Some(flag) => command
                        .get_arguments()
                        .any(|arg| arg.get_long() == Some(flag))
                        .then_some(command),
                    None => command.find_subcommand(word),
                })
                .is_some()
        };
        for group in equivalents::SAME {
            assert!(find(group), "there is no 'nacre {group}'");
        }
        for (ceph, ours) in equivalents::RENAMED {
            assert!(find(ours), "there is no 'nacre {ours}'");
            assert!(!find(ceph), "'nacre {ceph}' needs no hint");
        }
    }

    #[test]
    fn arguments_behind_the_words_do_not_matter() {
        let hint = |text: &str| hint(&text.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert!(hint("nacre osd pool create rbd 128").unwrap().contains("'nacre pool'"));
        assert!(hint("nacre osd").is_none() && hint("nacre frob").is_none());
    }
}
