//! Builds what a run of the tests needs.
//!
//! Every build selects the package `nacre` too. Cargo then enables the same features of each
//! dependency as for `./x up`, and compiles none of them again.

use super::parts::{Kind, OPTIMIZED};
use crate::tidy::root;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const FEATURES: &str = "--features=tokio/test-util";

/// A program with tests.
pub struct Program {
    /// The name of the crate without `nacre-`, or of the end-to-end program.
    pub part: String,
    /// The name that results are printed under.
    pub name: String,
    pub kind: Kind,
    /// The folder of its crate.
    pub folder: PathBuf,
    pub executable: PathBuf,
}

pub struct Builder {
    /// The environment of cargo, also for commands that run it.
    pub environment: Vec<(&'static str, String)>,
    pub target: PathBuf,
    /// The diagnostics of all builds, for `.ci/lint`. Each run has its own, because the gate
    /// starts several in one target directory.
    pub log: tempfile::TempPath,
    /// The compiler wrapper of the test programs.
    pub clippy: PathBuf,
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.current_dir(root()).stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "{command:?} failed");
    Ok(String::from_utf8(output.stdout)?)
}

fn package_of(part: &str) -> String {
    if part == "nacre" { part.to_owned() } else { format!("nacre-{part}") }
}

fn is_end_to_end(part: &str) -> bool {
    root().join("tests").join(part).join("main.rs").exists()
}

/// The arguments of `cargo test` for the programs of a part. There are none if it is only a command.
fn selection(part: &str) -> anyhow::Result<Vec<String>> {
    let metadata =
        output(Command::new("cargo").args(["metadata", "--format-version=1", "--no-deps"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let mut arguments = Vec::new();
    if let Some(package) = packages.find(|package| package["name"] == package_of(part).as_str()) {
        arguments.push(format!("--package={}", package_of(part)));
        for target in package["targets"].as_array().into_iter().flatten() {
            let (kind, name) = (target["kind"][0].as_str(), target["name"].as_str());
            let is_built = target["test"] == true && target["required-features"].is_null();
            match (kind.unwrap_or_default(), name.unwrap_or_default()) {
                ("lib", _) => arguments.push("--lib".to_owned()),
                (kind @ ("bin" | "test"), name) if is_built => {
                    arguments.push(format!("--{kind}={name}"));
                }
                _ => {}
            }
        }
    }
    if is_end_to_end(part) {
        arguments.extend(["--package=nacre-tests".to_owned(), format!("--test={part}")]);
    }
    Ok(arguments)
}

fn program(message: &Value) -> Option<Program> {
    let executable =
        message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    let (target, is_test) =
        (message["target"]["name"].as_str()?, message["target"]["kind"][0] == "test");
    let is_end_to_end = is_test && folder == root().join("tests");
    // An ID ends in `#NAME@VERSION`, or in `/NAME#VERSION` if the folder has the package's name.
    let (path, rest) = message["package_id"].as_str()?.rsplit_once('#')?;
    let package = rest.split_once('@').map(|(name, _)| name).or(path.rsplit('/').next())?;
    let part = if is_end_to_end { target } else { package.trim_start_matches("nacre-") };
    let place = folder.strip_prefix(root()).ok()?.display();
    let name = match (is_end_to_end, is_test) {
        (true, _) => format!("tests/{target}"),
        (false, true) => format!("{place} ({target})"),
        (false, false) => place.to_string(),
    };
    let (folder, executable) = (folder.to_owned(), executable.into());
    let kind = if is_end_to_end { Kind::EndToEnd } else { Kind::Crate };
    Some(Program { part: part.to_owned(), name, kind, folder, executable })
}

fn programs_in(messages: &str) -> Vec<Program> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str(line).ok());
    let mut programs: Vec<Program> = messages.filter_map(|message| program(&message)).collect();
    programs.sort_by(|a, b| a.name.cmp(&b.name));
    programs
}

/// Copies `.ci/clippy` into the target directory. Cargo keeps the crates of each wrapper path apart,
/// so that path depends on the lints' settings, and not on the checkout.
fn install_clippy(target: &Path) -> anyhow::Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    let list = ["ls-files", "--cached", "--others", "--exclude-standard", "*clippy.toml"];
    let settings = output(Command::new("git").args(list))?;
    for file in settings.lines().chain([".ci/clippy"]).collect::<BTreeSet<_>>() {
        (file, std::fs::read(root().join(file)).ok()).hash(&mut hasher);
    }
    let copy = target.join(format!("clippy-{:016x}", hasher.finish()));
    if !copy.exists() {
        std::fs::copy(root().join(".ci/clippy"), &copy)?;
    }
    Ok(copy)
}

impl Builder {
    pub fn new() -> anyhow::Result<Builder> {
        let target = std::env::var_os("CARGO_TARGET_DIR").context("run the tests with ./x test")?;
        let target = PathBuf::from(target);
        let log = tempfile::NamedTempFile::new_in(&target)?.into_temp_path();
        Ok(Builder { environment: Vec::new(), clippy: install_clippy(&target)?, target, log })
    }

    fn rocksdb(&mut self) -> anyhow::Result<()> {
        if self.environment.is_empty() && std::env::var_os("ROCKSDB_LIB_DIR").is_none() {
            let folder = output(&mut Command::new(root().join("runtime/rocksdb/build")))?;
            self.environment =
                vec![("ROCKSDB_LIB_DIR", folder.trim().into()), ("ROCKSDB_STATIC", "1".into())];
        }
        Ok(())
    }

    /// Returns cargo's messages. Its diagnostics are shown only if the build fails.
    fn cargo(&self, command: &mut Command) -> anyhow::Result<String> {
        let output = command
            .args(["--quiet", "--color=never"])
            .arg("--message-format=json-render-diagnostics,json-diagnostic-short")
            .envs(self.environment.clone())
            .current_dir(root())
            .output()
            .context("cannot run cargo")?;
        let diagnostics = String::from_utf8_lossy(&output.stderr);
        let errors: Vec<&str> =
            diagnostics.lines().filter(|line| !line.contains("warning: ")).collect();
        ensure!(output.status.success(), "the build failed:\n{}", errors.join("\n"));
        std::fs::write(&self.log, std::fs::read_to_string(&self.log)? + &diagnostics)?;
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Builds the binary of `./x up`, which the end-to-end tests run.
    pub fn binary(&mut self) -> anyhow::Result<()> {
        self.rocksdb()?;
        let packages = ["--package=nacre", "--package=nacre-libceph"];
        self.cargo(Command::new("cargo").args(["build", FEATURES]).args(packages))?;
        let paths =
            ["libnacre_libceph.so", "nacre", "ceph"].map(|it| self.target.join("debug").join(it));
        output(Command::new(root().join("gateway/libceph/link")).args(paths)).map(drop)
    }

    /// Builds and lints the test programs of one part, or of all.
    pub fn programs(&mut self, part: Option<&str>) -> anyhow::Result<Vec<Program>> {
        let mut command = Command::new("cargo");
        command.env("RUSTC_WORKSPACE_WRAPPER", &self.clippy);
        if let Some(part) = part {
            let arguments = selection(part)?;
            if arguments.is_empty() {
                return Ok(Vec::new());
            }
            let packages = arguments.iter().filter(|argument| argument.starts_with("--package="));
            let tree =
                output(Command::new("cargo").args(["tree", "--prefix=none"]).args(packages))?;
            if tree.lines().any(|line| line.starts_with("librocksdb-sys ")) {
                self.rocksdb()?;
            }
            command.args(["test", "--no-run", "--package=nacre"]).args(arguments);
        } else {
            self.rocksdb()?;
            command.args(["build", "--profile=test", "--workspace", "--tests", "--examples"]);
        }
        let mut programs = programs_in(&self.cargo(command.arg(FEATURES))?);
        programs.retain(|program| part.is_none_or(|part| program.part == part));
        Ok(programs)
    }

    /// Builds the simulator and the optimized test programs, at a low priority.
    pub fn optimized(&self) -> anyhow::Result<Vec<Program>> {
        let mut command = Command::new("nice");
        command.args(["-n19", "cargo", "build", "--profile=sim", "--tests"]);
        command.args(OPTIMIZED.iter().map(|part| format!("--package={}", package_of(part))));
        let programs = programs_in(&self.cargo(command.arg("--features=nacre-sim/mutants"))?);
        Ok(programs
            .into_iter()
            .map(|program| Program { kind: Kind::Optimized, ..program })
            .collect())
    }
}
