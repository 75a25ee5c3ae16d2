//! What people type who know Ceph, where this program has another word for it.

use std::ffi::OsString;

/// Ceph's words, and those of `nacre` that do the same.
const WORDS: &[(&str, &str)] = &[
    ("-s", "status"),
    ("-w", "log --follow"),
    ("--watch", "log --follow"),
    ("crash archive-all", "crash archive --all"),
    ("crash ls-new", "crash ls --new"),
    ("crash stat", "crash ls"),
    ("report", "support-bundle"),
    ("log last", "log"),
    ("osd pool", "pool"),
    ("osd lspools", "pool ls"),
    ("osd crush", "crush"),
    ("osd getcrushmap", "crush export"),
    ("osd setcrushmap", "crush import"),
    ("osd ls", "osd tree"),
    ("osd stat", "status"),
    ("osd pg-upmap", "pg upmap"),
    ("osd purge", "osd rm"),
    ("osd destroy", "osd rm"),
    ("osd new", "osd format"),
    ("pg stat", "status"),
    ("pg dump", "pg ls"),
    ("auth list", "auth ls"),
    ("auth get-or-create", "auth get"),
    ("auth add", "auth get"),
    ("auth del", "auth rm"),
    ("config show", "config get"),
    ("mon_status", "mon stat"),
    ("quorum_status", "mon stat"),
    ("fs new", "fs create"),
    ("mds stat", "fs status"),
    ("rados", "object"),
    ("rbd", "image"),
];

/// What to type instead of an unknown command.
pub fn hint(args: &[OsString]) -> Option<String> {
    let typed: Vec<&str> = args.iter().skip(1).filter_map(|word| word.to_str()).collect();
    let begins =
        |words: &str| words.split(' ').eq(typed.iter().copied().take(words.split(' ').count()));
    let (ceph, ours) = WORDS.iter().find(|(ceph, _)| begins(ceph))?;
    Some(format!("the equivalent of Ceph's '{ceph}' is 'nacre {ours}'"))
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
        for (ceph, ours) in WORDS {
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
