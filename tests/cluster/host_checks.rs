//! Machines as people have them: `nacre check`, a blocked io_uring, new addresses, edited files.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::machines::Machines;
use nacre_tests::sample::{assert_same_file, noise};
use nacre_tests::tool::{nacre, run};
use serde_json::Value;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Has one system call fail with EPERM in a command and all that it starts.
#[allow(unsafe_code)]
fn block(command: &mut Command, call: libc::c_long) -> &mut Command {
    let step = |code: u32, jf: u8, k: u32| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let filter = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, call as u32),
        step(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32),
        step(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let install = move || {
        let program = libc::sock_fprog { len: 4, filter: filter.as_ptr().cast_mut() };
        // SAFETY: the kernel copies the program, which lives until the calls return.
        let failed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64) != 0
                || libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program)
                    != 0
        };
        if failed { Err(std::io::Error::last_os_error()) } else { Ok(()) }
    };
    // SAFETY: the closure makes two system calls and allocates nothing.
    unsafe { command.pre_exec(install) }
}

/// The line of `nacre check --json` whose name begins with `name`, as "verdict: finding; fix".
fn line(command: &mut Command, name: &str) -> Result<String> {
    let output = command.output()?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(output.status.success() == (report["verdict"] != "bad"), "{report}");
    let mut lines = report["checks"].as_array().context("no checks")?.iter();
    ensure!(
        lines.clone().all(|line| (line["verdict"] == "good") == line["fix"].is_null()),
        "{report}"
    );
    let is_wanted = |line: &&Value| line["check"].as_str().is_some_and(|own| own.starts_with(name));
    let line = lines.find(is_wanted).with_context(|| format!("no {name} in {report}"))?;
    Ok(format!("{}: {}; {}", line["verdict"], line["finding"], line["fix"]))
}

#[test]
fn osds_work_where_a_seccomp_filter_blocks_io_uring() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "p", "--pg-num", "8"])?;
    let calls = [libc::SYS_io_uring_setup, libc::SYS_io_uring_register, libc::SYS_io_uring_enter];
    for (osd, call) in calls.into_iter().enumerate() {
        let osd = format!("osd.{osd}");
        cluster.dev("stop", &osd)?;
        run(block(&mut cluster.command(&["dev", "start", &osd, "--dir", "cluster"]), call))?;
        says(&cluster.log(&osd), &["io_uring is not available", "uses threads"])?;
        let mut check = cluster.command(&["check", "--json", "--dir", "none"]);
        says(&line(block(&mut check, call), "io_uring")?, &["doubtful", "threads", "seccomp"])?;
    }
    cluster.wait_clean(TIMEOUT)?;
    // Through the journal, and directly to new blocks.
    let sizes = [1, 5000, 40_000, 9 << 20];
    let read_all = |cluster: &Cluster| {
        sizes.iter().try_for_each(|size| {
            cluster.nacre(&["object", "get", &format!("p/{size}"), "again"])?;
            assert_same_file(&cluster.path(&size.to_string()), &cluster.path("again"))
        })
    };
    for size in sizes {
        std::fs::write(cluster.path(&size.to_string()), noise(size as u64, size))?;
        cluster.nacre(&["object", "put", &format!("p/{size}"), &size.to_string()])?;
    }
    read_all(&cluster)?;
    cluster.dev("stop", "osd.0")?;
    cluster.kill_everything()?;
    for osd in 0..3 {
        cluster.nacre(&["osd", "fsck", &format!("cluster/osd.{osd}")])?;
    }
    cluster.dev_up(&[])?;
    read_all(&cluster)?;
    cluster.assert_no_panic()
}

#[test]
fn bad_input_is_found_by_check_and_refused_before_anything_changes() -> Result<()> {
    let _alone = alone();
    let mut machines = Machines::new(&nacre(), "127.0.27")?;
    let check = |machines: &Machines, options: &str, name: &str| {
        line(&mut machines.shell("1", &format!("nacre check --json --dir h1 {options}")), name)
    };
    machines.types("1", "truncate -s 100M small; cp /etc/passwd full; truncate -s 1G full")?;
    for (options, name, words) in [
        ("--name localhost", "host name", "localhost"),
        ("--name default", "host name", "default"),
        ("--address 0.0.0.0", "address", "wildcard"),
        ("--disk small", "disk", "at least 1 GiB"),
        ("--disk full", "disk", "--disk full=data"),
        ("--disk absent", "disk", "there is no absent"),
        ("--disk h1.disk --index-size 300M", "disk", "needs a block device"),
    ] {
        says(&check(&machines, options, name)?, &["bad", words])?;
        let address = if name == "address" { "" } else { "--address 127.0.27.1" };
        let own = if name == "host name" { "" } else { "--name h1" };
        let init =
            format!("bin1/installed init --dir h1 -o admin1.nacre {address} {own} {options}");
        says(&fails(&mut machines.shell("1", &init))?, &[words])?;
        ensure!(!machines.path("admin1.nacre").exists(), "{options} has made a cluster");
    }
    machines.types("1", "nacre init --disk /dev/nvme1n1")?;
    says(&check(&machines, "", "osd.0")?, &["good"])?;
    says(&check(&machines, "", "monitors")?, &["good", "h1"])?;

    machines.types("1", "nacre host add")?;
    let renamed =
        "bin1/installed join TOKEN --dir h1 --name other --address 127.0.27.1 --disk h2.disk";
    says(&fails(&mut machines.shell("1", renamed))?, &["has joined as 'h1'"])?;
    says(&check(&machines, "", "leftover")?, &["doubtful", "join"])?;
    machines
        .types("1", "cp h1/osd.0/settings.toml kept; echo 'colour = 1' >>h1/osd.0/settings.toml")?;
    says(&check(&machines, "", "osd.0")?, &["bad", "settings.toml", "colour"])?;
    says(&fails(&mut machines.shell("1", "nacre join TOKEN --disk h2.disk"))?, &["colour"])?;
    says(&machines.types("1", "nacre osd dump --json | grep -c '\"uuid\"'")?, &["1"])?;

    // Settings that only a new OSD obeys.
    let edit = "sed 's/\"h1\"/\"elsewhere\"/; s/\"ssd\"/\"fast\"/' kept >h1/osd.0/settings.toml";
    machines.types(
        "1",
        &format!("{edit}; nacre host stop osd.0 --dir h1; nacre host start --dir h1"),
    )?;
    let log = std::fs::read_to_string(machines.path("h1/log/osd.0.log"))?;
    says(
        &log,
        &["nacre crush move osd.0 host=elsewhere", "nacre crush set-device-class fast osd.0"],
    )?;
    says(&fails(&mut machines.shell("1", "nacre host stop osd.7 --dir h1"))?, &["no directory"])?;

    machines.types("1", "nacre osd format --dir by-hand --size 256M --host h9")?;
    says(&machines.types("1", "cat by-hand/settings.toml")?, &["listen = \"127."])
}

#[test]
fn renumbering_gives_all_machines_new_addresses() -> Result<()> {
    let _alone = alone();
    let mut machines = Machines::new(&nacre(), "127.0.28")?;
    machines.types("1", "nacre init --disk /dev/nvme1n1 && nacre host add --uses 2")?;
    for host in ["2", "3"] {
        machines.types(host, "nacre join TOKEN --disk /dev/nvme1n1")?;
    }
    machines.types("1", "nacre pool create p --pg-num 8 && nacre object put p/o /etc/passwd")?;
    machines.wait_healthy()?;
    let swap = "nacre host renumber 127.0.28.1=127.0.28.2 127.0.28.2=127.0.28.1 --dir h1";
    says(&fails(&mut machines.shell("1", swap))?, &["both an old and a new"])?;
    ["1", "2", "3"].iter().try_for_each(|host| machines.power_off(host))?;
    let pairs = [1, 2, 3].map(|host| format!("127.0.28.{host}=127.0.29.{host}")).join(" ");
    machines.types("1", "chmod 400 admin1.nacre")?;
    // One after the other, without a quorum at first, and one of them twice.
    for host in ["1", "1", "2", "3"] {
        machines.types(host, &format!("nacre host renumber {pairs} --dir h{host}"))?;
    }
    machines.types("1", "test $(stat -c %a admin1.nacre) = 400; grep 127.0.29.1 admin1.nacre")?;
    wait_for("the new addresses", TIMEOUT, || {
        let maps = machines.types("1", "nacre mon dump && nacre osd dump")?;
        Ok(!maps.contains("127.0.28."))
    })?;
    machines.wait_healthy()?;
    machines.types("1", "nacre object get p/o - | cmp - /etc/passwd").map(drop)
}

#[test]
fn renumbering_changes_whole_addresses_and_refuses_unusable_ones() -> Result<()> {
    let _alone = alone();
    let mut machines = Machines::new(&nacre(), "127.0.30")?;
    machines.types("1", "nacre init --disk /dev/nvme1n1 && nacre host stop --dir h1")?;
    let note = r#"# Was 127.0.30.1, beside "127.0.30.10:6789" and '127.0.30.1:1'."#;
    let settings = machines.path("h1/osd.0/settings.toml");
    let before = format!("{note}\n{}", std::fs::read_to_string(&settings)?);
    std::fs::write(&settings, &before)?;
    for (pairs, words) in [
        ("127.0.30.1", "two IP addresses"),
        ("127.0.30.1:6789=127.0.31.1:6789", "two IP addresses"),
        ("127.0.30.1=0.0.0.0", "two IP addresses"),
        ("127.0.30.1=127.0.31.1 127.0.30.1=127.0.31.2", "named twice"),
        ("127.0.30.1=192.0.2.1", "nothing was changed"),
    ] {
        let line = format!("nacre host renumber {pairs} --dir h1");
        says(&fails(&mut machines.shell("1", &line))?, &[words])?;
        ensure!(std::fs::read_to_string(&settings)? == before, "{pairs} has changed a file");
    }

    // A machine that has only a credential file.
    let client = "nacre host renumber 127.0.30.1=127.0.31.9 --cluster copy.nacre";
    machines.types("2", "cp -p admin1.nacre copy.nacre")?;
    says(&fails(&mut machines.shell("2", &format!("{client} --dir typo")))?, &["no daemon has"])?;
    if nacre_tests::mounts::can_mount() {
        let alone = format!("unshare -m sh -ec 'mount -t tmpfs t /var/lib; {client}'");
        machines.types("2", &format!("{alone}; grep 127.0.31.9 copy.nacre"))?;
    }

    std::fs::write(&settings, before.replace("\"127.0.30.1:", "\"192.0.2.1:"))?;
    let mut check = machines.shell("1", "nacre --timeout 1 check --json --dir h1");
    says(&line(&mut check, "osd.0")?, &["bad", "nacre host renumber 192.0.2.1=NEW"])?;
    machines
        .types("1", "nacre host renumber 192.0.2.1=127.0.31.1 127.0.30.1=127.0.31.1 --dir h1")?;
    let note = note.replace("'127.0.30.1:1'", "'127.0.31.1:1'");
    says(&std::fs::read_to_string(&settings)?, &[&note, "listen = \"127.0.31.1:"])?;
    wait_for("the new address", TIMEOUT, || {
        Ok(machines.types("1", "nacre osd dump")?.contains("127.0.31.1:"))
    })
}
