//! A bundle of a cluster that fails step by step, with secrets planted wherever text gets in.

use crate::diagnostics::crashes::crash;
use crate::diagnostics::{TIMEOUT, nacre};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::{Command as MonCommand, audit, crash::Report, s3, status};
use nacre_mon::RecoveryKey;
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone, says};
use nacre_tests::tool::run;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

fn ask<C: MonCommand>(cluster: &Cluster, command: &C) -> Result<C::Answer> {
    let credentials = Credentials::load(&cluster.dir().join("admin.nacre"))?;
    block_on(async {
        let connection = connect(credentials, TIMEOUT).await?;
        let reply = connection.cluster().ask(command).await;
        connection.shutdown().await;
        Ok(reply?)
    })?
}

/// Returns the strings that must not be in a bundle.
fn plant(cluster: &Cluster) -> Result<Vec<String>> {
    let account = cluster.json(&["s3", "user", "create", "alice"])?;
    nacre(cluster, "s3 kms create backups")?;
    let root_key = ask(cluster, &s3::GetRootKey { pool: "s3".into() })?.key;
    let invitation = nacre(cluster, "host add")?;
    let token = invitation
        .split_whitespace()
        .find(|word| word.starts_with("nacre1."))
        .context("no token")?;
    let (mut texts, mut secrets) = (Vec::new(), Vec::new());
    for (label, secret) in [
        ("", account["secret_key"].as_str().context("no key")?.to_owned()),
        ("", root_key.map(|byte| format!("{byte:02x}")).concat()),
        ("root_key: ", format!("{root_key:?}")),
        ("", token.into()),
        ("", RecoveryKey::of("planted").to_string()),
        ("https://127.0.0.1:6789/login#", "first-link-code".into()),
        ("https://127.0.0.1:6789/login?code=", "second-link-code".into()),
        ("Authorization: Bearer ", "a.short.bearer-1".into()),
    ] {
        texts.push(format!("planted {label}{secret}"));
        secrets.push(secret[secret.len() - 15..].to_owned());
    }
    for file in ["admin.nacre", "mon.a/keyring.nacre", "osd.0/keyring.nacre"] {
        let key = Credentials::load(&cluster.dir().join(file))?.key_pem;
        secrets.extend(
            key.lines().filter(|line| !line.starts_with('-') && line.len() > 8).map(String::from),
        );
        texts.push(format!("planted {key}"));
    }
    for text in &texts {
        ask(cluster, &status::Log { text: text.clone() })?;
        ask(cluster, &audit::Report { command: "image rm".into(), arguments: text.clone() })?;
        for file in ["log/osd.0.log", "osd.0/settings.toml"] {
            writeln!(
                File::options().append(true).open(cluster.dir().join(file))?,
                "# {}",
                text.replace('\n', "\n# ")
            )?;
        }
    }
    let report = Report {
        crash_id: "planted".into(),
        message: texts.join(" "),
        log: texts,
        ..Report::default()
    };
    ask(cluster, &report)?;
    fs::create_dir(cluster.dir().join("osd.2/crash"))?;
    fs::write(cluster.dir().join("osd.2/crash/planted.posted"), serde_json::to_vec(&report)?)?;
    Ok(secrets)
}

/// The files of a new bundle, as GNU tar extracts them.
fn bundle(cluster: &Cluster, name: &str, secrets: &[String]) -> Result<BTreeMap<String, String>> {
    nacre(cluster, &format!("support-bundle -o {name}"))?;
    assert_eq!(fs::metadata(cluster.path(name))?.permissions().mode() & 0o777, 0o600);
    let mut files = BTreeMap::new();
    for path in
        run(Command::new("tar").args(["-xvzf", name]).current_dir(cluster.path("")))?.lines()
    {
        let text = fs::read_to_string(cluster.path(path))?;
        for secret in secrets {
            ensure!(!text.contains(secret), "{path} contains {secret}");
        }
        if path.ends_with(".json") {
            serde_json::from_str::<serde_json::Value>(&text).context(path.to_owned())?;
        }
        files.insert(path.split_once('/').context("no top directory")?.1.into(), text);
    }
    Ok(files)
}

fn expect(files: &BTreeMap<String, String>, contents: &[(&str, &str)]) -> Result<()> {
    contents.iter().try_for_each(|(name, text)| {
        says(
            files.get(*name).with_context(|| format!("no {name}:\n{}", files["README.txt"]))?,
            &[text],
        )
        .context(name.to_string())
    })
}

#[test]
fn a_bundle_has_what_can_be_reached_and_no_secret() -> Result<()> {
    const PLANTED: &str = "planted [redacted]";
    let local = [
        ("host/daemons/osd.0.log", PLANTED),
        ("host/daemons/osd.0.toml", PLANTED),
        ("host/crashes/planted.txt", PLANTED),
        ("host/kernel.txt", "Linux"),
    ];
    let remote = [
        ("cluster/log.txt", PLANTED),
        ("cluster/audit.txt", PLANTED),
        ("cluster/crashes/planted.txt", PLANTED),
        ("cluster/health.txt", "RECENT_CRASH"),
        ("cluster/osdmap.json", "\"s3\""),
        ("cluster/crush.txt", "osd.2"),
        ("cluster/metrics.txt", "# TYPE"),
        ("cluster/top.txt", "WRITES/S"),
        ("daemons/osd.0.json", "dump_ops"),
        ("explain/osd.2.txt", "down"),
        ("README.txt", "missing: daemons/osd.2.json"),
    ];
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G", "--mons", "3"])?;
    let secrets = plant(&cluster)?;
    cluster.signal("osd.2", libc::SIGSTOP)?;
    nacre(&cluster, "osd down osd.2")?;
    let files = bundle(&cluster, "quorum", &secrets)?;
    expect(&files, &[&local[..], &remote, &[("cluster/source.txt", "leading")]].concat())?;

    ["mon.a", "mon.b"].iter().try_for_each(|mon| cluster.dev("kill", mon))?;
    let files = bundle(&cluster, "minority", &secrets)?;
    let minority =
        [("cluster/source.txt", "no quorum"), ("README.txt", "missing: daemons/mon.b.json")];
    expect(&files, &[&local[..], &remote, &minority].concat())?;

    crash(cluster.pid("mon.c")?, libc::SIGABRT)?;
    let files = bundle(&cluster, "local", &secrets)?;
    expect(&files, &[&local[..], &[("README.txt", "no monitor replied")]].concat())?;
    ensure!(files.values().any(|text| text.contains("message: fatal signal SIGABRT")));

    // Opening a pipe blocks, as a dead disk does.
    let settings = cluster.dir().join("osd.2/settings.toml");
    fs::remove_file(&settings)?;
    run(Command::new("mkfifo").arg(settings))?;
    says(&nacre(&cluster, "support-bundle --timeout 1")?, &["host/daemons: not finished in time"])
}
