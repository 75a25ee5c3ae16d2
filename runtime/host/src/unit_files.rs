//! The daemons' systemd units. The package installs the files of `deploy/systemd/`. Without it,
//! the same files are written to `/etc`, with the path of this program.

use anyhow::Context as _;
use nacre_os::file::{Access, replace};
use nacre_process::background;
use std::fs;
use std::path::Path;

pub const LOCAL_UNITS: &str = "/etc/systemd/system";
const PACKAGE_UNITS: &str = "/lib/systemd/system";
const PACKAGE_PROGRAM: &str = "/usr/bin/nacre";
/// Orders the units, so that at a shutdown the other daemons can still notify this host's monitor.
const MON_TARGET: &str = "nacre-mon.target";

fn unit(kind: &str, program: &str) -> String {
    let text = match kind {
        "mon" => include_str!("../../../deploy/systemd/nacre-mon@.service"),
        "osd" => include_str!("../../../deploy/systemd/nacre-osd@.service"),
        _ => include_str!("../../../deploy/systemd/nacre-mds@.service"),
    };
    text.replace(PACKAGE_PROGRAM, program)
}

/// The unit as release 0.2.0 wrote it. It restarts an OSD that was removed.
fn unit_without_refusals(kind: &str, program: &str) -> String {
    let added = ["RestartPreventExitStatus=", "Before=docker.service", "OOMPolicy="];
    let is_old = |line: &&str| !added.iter().any(|key| line.starts_with(key));
    unit(kind, program).split_inclusive('\n').filter(is_old).collect()
}

/// The unit as it was written before there were crash reports.
fn unit_without_crash_hook(kind: &str, program: &str) -> String {
    let unit = unit_without_refusals(kind, program);
    let added = ["ExecStopPost=", "ConditionFileIsExecutable="];
    unit.split_inclusive('\n')
        .filter(|line| !added.iter().any(|key| line.starts_with(key)))
        .collect()
}

/// The unit as release 0.1.0 wrote it. It gives up after five quick failures.
fn old_unit(kind: &str, program: &str) -> String {
    let added = ["Before=", "RequiresMountsFor=", "StartLimitIntervalSec=", "RestartSec="];
    let unit = unit_without_crash_hook(kind, program).replace(" remote-fs-pre.target", "");
    let is_old =
        |line: &&str| !line.contains(MON_TARGET) && !added.iter().any(|key| line.starts_with(key));
    unit.split_inclusive('\n').filter(is_old).collect()
}

fn program_of(unit: &str) -> Option<&str> {
    let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart="))?;
    Some(command.split_once(" daemon ")?.0)
}

/// Writes the unit for a kind of daemon if there is none, and updates an unedited one. The packaged
/// program also takes over those of a copied binary. Returns whether systemd must reload.
pub fn install(kind: &str) -> anyhow::Result<bool> {
    let name = format!("nacre-{kind}@.service");
    let path = Path::new(LOCAL_UNITS).join(&name);
    let has_package = Path::new(PACKAGE_UNITS).join(&name).exists();
    let own = background::program()?.display().to_string();
    let text = match path.exists() {
        true => fs::read_to_string(&path).unwrap_or_default(),
        false if has_package => unit(kind, PACKAGE_PROGRAM),
        false => return write(&path, &unit(kind, &own)).map(|()| true),
    };
    let Some(mut program) = program_of(&text) else { return Ok(false) };
    let is_unedited = [unit, unit_without_refusals, unit_without_crash_hook, old_unit]
        .iter()
        .any(|of| text == of(kind, program));
    if is_unedited && has_package && own == PACKAGE_PROGRAM {
        program = PACKAGE_PROGRAM;
    }
    if has_package && program != PACKAGE_PROGRAM {
        eprintln!(
            "warning: {} runs {program}, not the package's {PACKAGE_PROGRAM}",
            path.display()
        );
    } else if has_package && own != program {
        eprintln!("warning: {name} runs the package's {program}, not {own}");
    }
    let is_outdated = is_unedited && text != unit(kind, program);
    if is_outdated {
        write(&path, &unit(kind, program))?;
    }
    Ok(is_outdated)
}

fn write(path: &Path, unit: &str) -> anyhow::Result<()> {
    let target = include_str!("../../../deploy/systemd/nacre-mon.target");
    for (path, text) in [(path.with_file_name(MON_TARGET).as_path(), target), (path, unit)] {
        replace(path, text.as_bytes(), Access::Mode(0o644))
            .with_context(|| path.display().to_string())?;
    }
    Ok(())
}
