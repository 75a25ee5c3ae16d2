//! Runs the dashboard's tests, which are in `tests/web/`.

use anyhow::Result;
use nacre_tests::cluster::alone;
use nacre_tests::tool::{installed, nacre, run};
use std::process::Command;

fn run_module(module: &str) -> Result<()> {
    let _alone = alone();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/web/run");
    run(Command::new(script).arg(module).env("NACRE_BIN", nacre())).map(drop)
}

#[test]
fn access() -> Result<()> {
    run_module("test_access")
}

#[test]
fn movement() -> Result<()> {
    run_module("test_movement")
}

#[test]
fn browser() -> Result<()> {
    if !installed("chromium") || !installed("chromedriver") {
        return Ok(());
    }
    run_module("test_browser")
}

#[test]
fn console() -> Result<()> {
    if !installed("chromium") || !installed("chromedriver") {
        return Ok(());
    }
    run_module("test_console")
}
