//! Decades pass, for every process of a cluster.

use crate::maintenance::TIMEOUT;
use crate::maintenance::interrupted::{is_killed, killer, preload};
use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::node::Process;
use nacre_tests::tool::run;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

const CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
static int (*real)(clockid_t, struct timespec *);
int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, now);
    if (clock == CLOCK_REALTIME) now->tv_sec += 86400 * atol(getenv("DAYS_AHEAD"));
    return result;
}
"#;
const TEN_YEARS: u32 = 3650;

#[test]
fn certificates_renew_themselves_and_a_read_only_one_is_announced() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G", "--fs"])?;
    let clock = preload(&cluster.path(""), "clock", CLOCK)?;
    let both = format!("{}:{}", clock.display(), killer(&cluster.path(""))?.display());
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    for name in ["web", "secret", "revoked"] {
        let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
        cluster.nacre(
            &[&["auth", "get", &format!("client.{name}"), "-o", name][..], &caps].concat(),
        )?;
    }
    fs::write(
        cluster.path("web"),
        format!("# Ours.\n{}", fs::read_to_string(cluster.path("web"))?),
    )?;
    fs::set_permissions(cluster.path("secret"), Permissions::from_mode(0o400))?;
    cluster.nacre(&["auth", "rm", "client.revoked"])?;
    cluster.nacre(&["auth", "get", "client.revoked", "--cap", "mon=allow r", "-o", "again"])?;

    let daemons =
        cluster.daemons()?.into_iter().map(|daemon| format!("cluster/{daemon}/keyring.nacre"));
    let files: Vec<String> = daemons.chain(["web".into(), "cluster/admin.nacre".into()]).collect();
    // Each time a month before the certificates end. The last is after the end of the CA's.
    for days in [1, 2, 3].map(|round| round * (TEN_YEARS - 30)) {
        cluster.kill_everything()?;
        let later = |line: &str| {
            let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
            command.env("LD_PRELOAD", &clock).env("DAYS_AHEAD", days.to_string());
            command
        };
        let read =
            || files.iter().map(|file| fs::read(cluster.path(file))).collect::<Result<Vec<_>, _>>();
        let before = read()?;
        run(&mut later("dev up --dir cluster"))?;
        // A renewal that is killed leaves the old file or the new one.
        let (old, mut step) = (fs::read(cluster.path("web"))?, 1);
        wait_for("a renewal", TIMEOUT, || {
            let mut command = later("--cluster web pool ls");
            command.env("LD_PRELOAD", &both).env("KILL_AT_SYNC", step.to_string());
            step += u32::from(is_killed(&mut command)?);
            Ok(fs::read(cluster.path("web"))? != old)
        })?;
        assert!(step > 3, "it was not killed before and after the rename");
        wait_for("every file to be renewed", TIMEOUT, || {
            run(&mut later("--cluster web object put rbd/o /etc/passwd"))?;
            let health = run(&mut later("health detail"))?;
            Ok(read()?.iter().zip(&before).all(|(new, old)| new != old)
                && !health.contains("CERT_EXPIRES"))
        })?;
        says(&fails(&mut later("--cluster revoked --timeout 5 pool ls"))?, &["certificate"])?;
        if days < TEN_YEARS {
            let warning = later("--cluster secret pool ls").output()?.stderr;
            says(
                &String::from_utf8(warning)?,
                &["expires at", "read-only", "auth get client.secret"],
            )?;
            let _gateway = Process(
                later("--cluster secret nbd serve --unix nbd").stderr(Stdio::null()).spawn()?,
            );
            wait_for("health to name the client", TIMEOUT, || {
                Ok(run(&mut later("health detail"))?
                    .contains("certificate of client.secret expires"))
            })?;
        } else {
            says(&fails(&mut later("--cluster secret --timeout 5 pool ls"))?, &["expired"])?;
        }
    }
    // The clocks were wrong, and are corrected.
    cluster.kill_everything()?;
    cluster.nacre(&["dev", "up", "--dir", "cluster"])?;
    cluster.nacre(&["--cluster", "web", "object", "get", "rbd/o", "copy"])?;
    assert!(fs::read_to_string(cluster.path("web"))?.starts_with("# Ours."));
    cluster.assert_no_panic()
}
