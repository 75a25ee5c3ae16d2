//! `nacre check`: whether this machine and its disks are fit for Nacre. It changes nothing.

mod daemons;
mod system;

use super::disks::is_known;
use super::machine::{self, Disk, IndexPlace};
use super::shared_disk::{SharedDisk, partition_bytes};
use super::{MachineArgs, sharing};
use nacre_admin::text::human_bytes;
use nacre_console::{Context, output};
use nacre_net::host::host_name;
use nacre_process::background::{self, Folder};
use nacre_runtime::disk::{BlockDevice, FileDisk, Label};
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Good,
    /// Nacre works, but slower, less safely, or without one of its features.
    Doubtful,
    /// A daemon or a command would fail.
    Bad,
}

#[derive(Serialize)]
struct Line {
    check: String,
    verdict: Verdict,
    finding: String,
    fix: Option<String>,
}

#[derive(Default)]
struct Report(Vec<Line>);

impl Report {
    fn add(&mut self, check: &str, verdict: Verdict, finding: String, fix: Option<&str>) {
        self.0.push(Line { check: check.into(), verdict, finding, fix: fix.map(String::from) });
    }

    fn good(&mut self, check: &str, finding: impl Into<String>) {
        self.add(check, Verdict::Good, finding.into(), None);
    }

    fn doubtful(&mut self, check: &str, finding: impl Into<String>, fix: &str) {
        self.add(check, Verdict::Doubtful, finding.into(), Some(fix));
    }

    fn bad(&mut self, check: &str, finding: impl Into<String>, fix: &str) {
        self.add(check, Verdict::Bad, finding.into(), Some(fix));
    }

    /// Good if `is_good`, else doubtful.
    fn advise(&mut self, check: &str, is_good: bool, finding: impl Into<String>, fix: &str) {
        if is_good { self.good(check, finding) } else { self.doubtful(check, finding, fix) }
    }

    /// Good with the result's text, or bad with its error.
    fn require(&mut self, check: &str, result: anyhow::Result<String>, fix: &str) {
        match result {
            Ok(finding) => self.good(check, finding),
            Err(error) => self.bad(check, nacre_console::sentence(&error), fix),
        }
    }

    fn text(&self) -> String {
        let line = |line: &Line| {
            let verdict = match line.verdict {
                Verdict::Good => "good",
                Verdict::Doubtful => "doubtful",
                Verdict::Bad => "bad",
            };
            let fix = line.fix.as_ref().map(|fix| format!("{:10}fix: {fix}\n", ""));
            format!("{verdict:10}{}: {}\n{}", line.check, line.finding, fix.unwrap_or_default())
        };
        self.0.iter().map(line).collect()
    }
}

/// Exits with 1 if a line is bad. `init` and `join` make the same checks that can be bad.
pub fn run(context: &Context, args: &MachineArgs) -> ExitCode {
    let folder = Folder(args.dir.canonicalize().unwrap_or_else(|_| args.dir.clone()));
    let own = background::daemons(&folder).unwrap_or_default();
    let mut report = Report::default();
    let name = args.name.clone().unwrap_or_else(host_name);
    let is_named = machine::check_name(&name).map(|()| name);
    report.require("host name", is_named, "set it with `hostnamectl hostname NAME`");
    if own.is_empty() || args.address.is_some() {
        system::address(&mut report, args.address, own.is_empty());
    }
    if args.place != Default::default() {
        let finding = "the class, the location and the cluster address are not checked here";
        report.doubtful("placement", finding, "`nacre init` and `nacre join` check them first");
    }
    let count = args.osds_per_disk.unwrap_or(1);
    let added: usize = args.disks.iter().map(|disk| added_osds(&folder, disk, count)).sum();
    let osds = own.iter().filter(|daemon| daemon.kind() == "osd").count() + added;
    system::all(&mut report, &folder, osds.max(1));
    let fix = "run as root, install e2fsprogs, and load the module loop";
    match machine::check_whole_disk_support() {
        Ok(()) => report.good("whole disks", "loop devices and mkfs.ext4 are available"),
        Err(error) => report.doubtful("whole disks", nacre_console::sentence(&error), fix),
    }
    if args.encrypt == Some(true) {
        let finding =
            crate::encryption::check(&args.disks, args.index()).map(|()| "dm-crypt works".into());
        report.require(
            "encryption",
            finding,
            "install cryptsetup-bin, and load the module dm_crypt",
        );
    }
    for disk in &args.disks {
        match SharedDisk::of(&disk.device) {
            Ok(Some(shared)) => check_shared_disk(&mut report, &folder, &shared, args),
            _ => check_disk(&mut report, &folder, disk, args.index(), count),
        }
    }
    daemons::all(&mut report, context, &folder, &own);
    let worst = report.0.iter().map(|line| line.verdict).max().unwrap_or(Verdict::Good);
    let json = json!({"verdict": worst, "checks": report.0});
    output::print(context.format, &json, |_| report.text());
    if worst == Verdict::Bad { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// How many OSDs the host gains with this disk.
fn added_osds(folder: &Folder, disk: &Disk, per_new_disk: u8) -> usize {
    if let Ok(Some(shared)) = SharedDisk::of(&disk.device) {
        let labels = shared.labels();
        let known = labels.iter().filter(|(_, label)| is_known(folder, label.osd, &label.uuid));
        return shared.count() - known.count();
    }
    if matches!(disk.user_in(folder), Ok(None)) { per_new_disk.into() } else { 0 }
}

fn check_shared_disk(
    report: &mut Report,
    folder: &Folder,
    shared: &SharedDisk,
    args: &MachineArgs,
) {
    let check = format!("disk {}", shared.device.path().display());
    let finding = sharing::check_count(shared, args.osds_per_disk)
        .map(|()| format!("partitioned for {} OSDs", shared.count()));
    report.require(&check, finding, "leave out --osds-per-disk");
    for device in shared.partitions() {
        check_disk(report, folder, &Disk { device, holds: None }, args.index(), 1);
    }
}

fn check_disk(report: &mut Report, folder: &Folder, disk: &Disk, index: IndexPlace, count: u8) {
    let check = format!("disk {}", disk.device.display());
    if let Ok(Some(own)) = disk.user_in(folder) {
        return report.good(&check, format!("used by osd.{} of this host", own.osd));
    }
    if let Some(found) =
        nacre_keys::disk::Encrypted::at(&disk.device).filter(|_| disk.holds.is_none())
    {
        let finding =
            format!("holds the encrypted osd.{} of cluster {}", found.label.osd, found.label.fsid);
        return report.doubtful(&check, finding, "`nacre join` takes it over if it is a member");
    }
    if let Some(label) = Label::of_ready(&disk.device).filter(|_| !disk.is_to_be_wiped()) {
        let finding = format!("holds osd.{} of cluster {}", label.osd, label.fsid);
        let fix = "`nacre join` with a token of that cluster takes it over; any other refuses it";
        return report.doubtful(&check, finding, fix);
    }
    let usable = disk.check().and_then(|()| sharing::check_disk(disk, count, index));
    let usable = usable.and_then(|_| index.bytes_on(disk)).and_then(|index| {
        if count > 1 {
            let each = human_bytes(partition_bytes(disk.size_bytes(), count));
            return Ok(format!("{count} OSDs of {each}"));
        }
        let geometry = FileDisk::look(&disk.device)?.geometry().clone();
        let index = index.map_or("in the OSD's directory".into(), human_bytes);
        let cache = geometry.write_cache.as_deref().unwrap_or("unknown");
        Ok(format!("{}, index {index}, cache: {cache}", human_bytes(geometry.capacity_bytes)))
    });
    let is_usable = usable.is_ok();
    report.require(&check, usable, "`nacre device ls` lists the free disks");
    match BlockDevice::at(&disk.device) {
        None if is_usable => report.doubtful(
            &check,
            "it is a file, so the OSD depends on its directory",
            "use a block device for data that matters",
        ),
        Some(device)
            if is_usable
                && device.is_rotational()
                && matches!(index.bytes_on(disk), Ok(Some(_))) =>
        {
            let fix = "if the system disk is a reliable SSD, --index-in-dir is faster";
            report.doubtful(&check, "it reports that it spins, and the index will be on it", fix);
        }
        _ => {}
    }
}
