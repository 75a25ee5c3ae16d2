//! Decades pass, for every process of a cluster.

use crate::TIMEOUT;
use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::node::Process;
use nacre_tests::tool::run;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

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
    fs::write(cluster.path("clock.c"), CLOCK)?;
    run(Command::new("cc")
        .args(["-shared", "-fPIC", "-o", "clock.so", "clock.c", "-ldl"])
        .current_dir(cluster.path("")))?;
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
            command.env("LD_PRELOAD", cluster.path("clock.so")).env("DAYS_AHEAD", days.to_string());
            command
        };
        let read =
            || files.iter().map(|file| fs::read(cluster.path(file))).collect::<Result<Vec<_>, _>>();
        let before = read()?;
        run(&mut later("dev up --dir cluster"))?;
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
