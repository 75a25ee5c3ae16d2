//! `cargo xtask doc-blocks`: lists the command blocks of the quick start, the guides and the
//! operations pages that no test runs.

use crate::tidy::root;
use anyhow::{Context as _, ensure};
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};
use std::process::ExitCode;

/// Which fenced blocks of a page a test runs.
enum Runs {
    /// Those without a language.
    Plain,
    /// Those without a language below this second-level heading.
    Section(&'static str),
    Language(&'static str),
    /// Those that start with a prompt such as `h1# `.
    HostPrompts,
    /// By position among the fenced blocks, from 1.
    Numbers(&'static [usize]),
}

/// Pages below `docs/`, with the tests that read them.
const TESTS: &[(&str, &str, Runs)] = &[
    ("quickstart.md", "tests/cluster/quickstart.rs", Runs::Plain),
    ("guide/filesystem.md", "tests/files/acls.rs", Runs::Section("Access control lists")),
    ("guide/block.md", "tests/block/devices.rs", Runs::Plain),
    ("guide/block.md", "tests/systemd", Runs::Language("sh")),
    ("guide/docker.md", "tests/docker/page", Runs::Numbers(&[1, 2, 3])),
    ("guide/filesystem.md", "tests/files/two_mounts.rs", Runs::Section("Try it")),
    ("guide/nfs-smb.md", "tests/ceph/file_servers.py", Runs::Numbers(&[1, 2])),
    ("guide/nfs-smb.md", "tests/ceph/file_servers.py", Runs::Numbers(&[3, 4, 5])),
    ("guide/kubernetes-volumes.md", "tests/kubernetes/life", Runs::Numbers(&[1, 2, 3, 4])),
    ("guide/kubernetes-buckets.md", "tests/kubernetes/scenarios/buckets", Runs::Numbers(&[1, 2])),
    ("guide/kubernetes-clouds.md", "tests/kubernetes/zones", Runs::Numbers(&[1])),
    ("guide/kubernetes-nfs.md", "tests/kubernetes/nfs", Runs::Plain),
    ("guide/kubernetes-rook.md", "tests/kubernetes/rook", Runs::Numbers(&[1, 2, 3, 4, 5])),
    ("guide/kubernetes.md", "tests/kubernetes/guide", Runs::Numbers(&[1, 2, 3, 4, 5, 6, 7, 8])),
    (
        "guide/filesystem.md",
        "tests/files/mounts.rs",
        Runs::Section("Mount a subvolume or a directory"),
    ),
    ("guide/filesystem.md", "tests/files/quotas.rs", Runs::Section("Directory quotas")),
    ("guide/python.md", "tests/ceph/python-guide", Runs::Numbers(&[1, 2, 3, 4, 5])),
    ("guide/openstack-proxmox.md", "tests/ceph/openstack", Runs::Language("sh")),
    ("guide/rust.md", "tests/outside-crate", Runs::Numbers(&[1, 2, 3])),
    ("guide/rust.md", "tests/sdk/examples.rs", Runs::Language("rust")),
    ("guide/s3.md", "tests/s3/main.rs", Runs::Plain),
    ("guide/s3-console.md", "tests/web/test_console.py", Runs::Plain),
    ("guide/s3-events.md", "tests/s3/api/guides.py", Runs::Plain),
    ("guide/s3-sso.md", "tests/s3/api/guides.py", Runs::Numbers(&[1, 2])),
    ("guide/s3-sso.md", "tests/web/test_console.py", Runs::Section("People")),
    ("guide/s3-users.md", "tests/s3/main.rs", Runs::Plain),
    ("guide/s3-websites.md", "tests/s3/api/guides.py", Runs::Plain),
    ("guide/snapshots.md", "tests/files/schedules.rs", Runs::Section("Schedules")),
    ("guide/shared-volumes.md", "tests/kubernetes/shared", Runs::Numbers(&[1, 2])),
    ("guide/shared-volumes.md", "tests/docker/shared", Runs::Numbers(&[3, 4])),
    ("guide/snapshots.md", "tests/files/snapshots.rs", Runs::Section("File system snapshots")),
    ("guide/subvolumes.md", "tests/files/subvolumes.rs", Runs::Plain),
    ("guide/encrypted-volumes.md", "tests/kubernetes/guide", Runs::Numbers(&[1, 2])),
    ("guide/iscsi.md", "tests/ceph/iscsi", Runs::Language("sh")),
    ("guide/virtual-machines.md", "tests/ceph/libvirt", Runs::Numbers(&[1, 2, 3, 4, 5])),
    ("guide/moving-in.md", "tests/ceph/streams", Runs::Language("sh")),
    ("operations/kubernetes-copies.md", "tests/kubernetes/copies", Runs::Plain),
    ("operations/images.md", "tests/block/tls.rs", Runs::Language("sh")),
    ("operations/background.md", "tests/cluster/maintenance/background.rs", Runs::Plain),
    ("operations/compression.md", "tests/cluster/maintenance/compression.rs", Runs::Plain),
    ("operations/backup.md", "tests/copies/backup/drill.rs", Runs::Plain),
    ("operations/mirroring.md", "tests/copies/mirror.rs", Runs::Plain),
    ("operations/s3-import.md", "tests/copies/buckets.rs", Runs::Plain),
    ("operations/s3-replication.md", "tests/copies/buckets.rs", Runs::Plain),
    ("operations/filesystem-snapshots.md", "tests/files/snapshot_control.rs", Runs::Plain),
    ("operations/dashboard.md", "tests/web/test_access.py", Runs::Plain),
    ("operations/disks.md", "tests/cluster/whole_disks/converting.rs", Runs::Plain),
    ("operations/filesystem-clients.md", "tests/cluster/manual.rs", Runs::Language("console")),
    ("operations/filesystem-clients.md", "tests/files/diagnosis.rs", Runs::Plain),
    ("operations/encryption.md", "tests/cluster/whole_disks/encrypted.rs", Runs::Numbers(&[1])),
    ("operations/encryption.md", "tests/cluster/keys/seals.rs", Runs::Section("Seal the monitors")),
    ("operations/keys.md", "tests/cluster/keys.rs", Runs::Plain),
    ("operations/qos.md", "tests/cluster/qos.rs", Runs::Plain),
    ("operations/erasure.md", "tests/cluster/erasure.rs", Runs::Plain),
    ("operations/filesystem-scrub.md", "tests/files/scrub.rs", Runs::Plain),
    ("operations/restored-machines.md", "tests/cluster/restores.rs", Runs::Plain),
    ("operations/growing.md", "tests/cluster/growth/manual.rs", Runs::Plain),
    (
        "operations/placement.md",
        "tests/cluster/growth/manual.rs",
        Runs::Section("Placement groups"),
    ),
    (
        "operations/placement.md",
        "tests/cluster/growth/manual.rs",
        Runs::Section("Plan and revert a change"),
    ),
    ("operations/images.md", "tests/cluster/manual.rs", Runs::Plain),
    ("operations/install-manual.md", "tests/cluster/manual.rs", Runs::Plain),
    (
        "operations/kubernetes.md",
        "tests/kubernetes/guide",
        Runs::Numbers(&[1, 2, 3, 4, 5, 6, 7, 9]),
    ),
    ("operations/kubernetes.md", "tests/kubernetes/scenarios/all-monitors", Runs::Numbers(&[8])),
    ("operations/maintenance.md", "tests/cluster/manual.rs", Runs::Plain),
    ("operations/monitoring.md", "tests/metrics/run", Runs::Plain),
    ("operations/s3.md", "tests/cluster/manual.rs", Runs::Plain),
    ("operations/support.md", "tests/cluster/diagnostics.rs", Runs::Plain),
    ("operations/troubleshooting.md", "tests/cluster/manual.rs", Runs::Plain),
    ("operations/install.md", "tests/cluster/hosts.rs", Runs::HostPrompts),
    ("operations/install.md", "tests/package/run", Runs::Numbers(&[1, 2])),
    ("operations/two-sites.md", "tests/cluster/sites.rs", Runs::HostPrompts),
    ("operations/upgrade.md", "tests/upgrade/rolling.rs", Runs::HostPrompts),
];
/// Languages of blocks that show output or the content of a file.
const NOT_COMMANDS: &[&str] = &["text", "ini", "json", "toml", "yaml"];

struct Block {
    line: usize,
    /// The position and language of a fenced block. No test runs an indented one.
    fence: Option<(usize, String)>,
    /// The last second-level heading before it.
    section: String,
    first_line: String,
}

impl Runs {
    fn covers(&self, block: &Block) -> bool {
        let Some((number, language)) = &block.fence else { return false };
        match self {
            Runs::Plain => language.is_empty(),
            Runs::Section(heading) => language.is_empty() && block.section == *heading,
            Runs::Language(wanted) => language == wanted,
            Runs::HostPrompts => {
                ["h1# ", "h2# ", "h3# "].iter().any(|host| block.first_line.starts_with(host))
            }
            Runs::Numbers(numbers) => numbers.contains(number),
        }
    }
}

fn command_blocks(text: &str) -> Vec<Block> {
    let (mut blocks, mut fences) = (Vec::new(), 0);
    for (event, range) in Parser::new(text).into_offset_iter() {
        let Event::Start(Tag::CodeBlock(kind)) = event else { continue };
        let fence = match kind {
            CodeBlockKind::Indented => None,
            CodeBlockKind::Fenced(language) => {
                fences += 1;
                Some((fences, language.into_string()))
            }
        };
        if fence.as_ref().is_some_and(|(_, language)| NOT_COMMANDS.contains(&language.as_str())) {
            continue;
        }
        let line = text[..range.start].matches('\n').count() + 1;
        let heading = text[..range.start].lines().rev().find_map(|line| line.strip_prefix("## "));
        let section = heading.unwrap_or_default().into();
        let first_line = text[range].lines().nth(fence.is_some().into()).unwrap_or_default().into();
        blocks.push(Block { line, fence, section, first_line });
    }
    blocks
}

fn read(path: &str) -> anyhow::Result<String> {
    std::fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {path}"))
}

/// The blocks that no test runs, each with its page.
fn untested() -> anyhow::Result<Vec<(String, Block)>> {
    let mut pages = vec!["quickstart.md".to_owned()];
    for folder in ["guide", "operations"] {
        for entry in std::fs::read_dir(root().join("docs").join(folder))? {
            pages.push(format!("{folder}/{}", entry?.file_name().display()));
        }
    }
    pages.retain(|page| page.ends_with(".md"));
    pages.sort();
    let mut untested = Vec::new();
    for page in pages {
        let mut blocks = command_blocks(&read(&format!("docs/{page}"))?);
        for (_, test, runs) in TESTS.iter().filter(|(tested, ..)| *tested == page) {
            ensure!(read(test)?.contains(&page), "{test} no longer reads docs/{page}");
            blocks.retain(|block| !runs.covers(block));
        }
        untested.extend(blocks.into_iter().map(|block| (page.clone(), block)));
    }
    Ok(untested)
}

pub fn main() -> anyhow::Result<ExitCode> {
    let untested = untested()?;
    for (page, Block { line, first_line, .. }) in &untested {
        println!("docs/{page}:{line}: {first_line}");
    }
    println!("{} command blocks are not run by a test", untested.len());
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_command_block_has_a_test() {
        let untested = super::untested().unwrap().into_iter();
        let places: Vec<_> =
            untested.map(|(page, block)| format!("{page}:{}", block.line)).collect();
        assert!(places.is_empty(), "no test runs {places:?}");
    }
}
