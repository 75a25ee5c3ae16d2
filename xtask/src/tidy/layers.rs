//! The top-level folders are layers, and the binary holds little more than the command line.

use super::{root, sources};
use serde_json::Value;
use std::path::Path;

/// The layers from the bottom up. A crate may use its own folder and those in earlier rows.
const LAYERS: &[&[&str]] = &[
    &["common"],
    &["crush"],
    &["protocol"],
    &["mon", "osd"],
    &["client"],
    &["mds"],
    &["mgr"],
    &["runtime", "gateway"],
    &["copies"],
    &["tools"],
    &["nacre"],
    &["tests"],
    &["benches"],
    &["xtask"],
];
const BINARY_LINES_MAX: usize = 10_000;

fn top_folder(path: &Value) -> Option<&str> {
    Path::new(path.as_str()?).strip_prefix(root()).ok()?.iter().next()?.to_str()
}

fn layer(folder: &str) -> Option<usize> {
    LAYERS.iter().position(|folders| folders.contains(&folder))
}

/// Checks a package of `cargo metadata`. Any crate's tests may use the harness in `tests/`.
pub fn check_package(package: &Value, problems: &mut Vec<String>) {
    let name = package["name"].as_str().unwrap_or_default();
    let own = top_folder(&package["manifest_path"]).unwrap_or_default();
    if layer(own).is_none() {
        return problems.push(format!("{name}: {own}/ is no layer in {}", file!()));
    }
    for dependency in package["dependencies"].as_array().into_iter().flatten() {
        let Some(other) = top_folder(&dependency["path"]) else { continue };
        let is_harness = other == "tests" && dependency["kind"] == "dev";
        if other != own && layer(other) >= layer(own) && !is_harness {
            problems.push(format!("{name} depends on {other}/, which is not below {own}/"));
        }
    }
}

pub fn check_binary(problems: &mut Vec<String>) -> anyhow::Result<()> {
    let mut lines = 0;
    for file in sources(&root().join("nacre"))? {
        lines += std::fs::read_to_string(file)?.lines().count();
    }
    if lines >= BINARY_LINES_MAX {
        problems.push(format!(
            "nacre/ has {lines} lines, and must stay under {BINARY_LINES_MAX}: move logic into a library"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn is_allowed(from: &str, to: &str, kind: Option<&str>) -> bool {
        let package = json!({
            "manifest_path": root().join(from).join("Cargo.toml"),
            "dependencies": [{ "path": root().join(to), "kind": kind }],
        });
        let mut problems = Vec::new();
        check_package(&package, &mut problems);
        problems.is_empty()
    }

    #[test]
    fn dependencies_run_downwards_only() {
        assert!(is_allowed("client/sdk", "protocol/wire", None));
        assert!(is_allowed("client/sdk", "client/net", None));
        assert!(is_allowed("gateway/node", "tests", Some("dev")));
        assert!(!is_allowed("gateway/node", "tests", None));
        assert!(!is_allowed("client/sdk", "mgr/explain", Some("dev")));
        assert!(!is_allowed("gateway/s3", "runtime", None));
        assert!(!is_allowed("gateway/s3", "copies/replication", None));
        assert!(!is_allowed("mon", "osd/store", None));
        assert!(!is_allowed("helpers", "common/types", None));
    }
}
