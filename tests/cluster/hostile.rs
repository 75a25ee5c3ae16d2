//! Real daemons, and a client with a valid certificate and rights on nothing that sends what the
//! wire can carry. The simulator has the whole of it (`tests/sim/src/nodes/hostile.rs`); this is what
//! only real connections and real memory show.

use anyhow::{Context as _, ensure};
use nacre_maps::{Incremental, OsdMap};
use nacre_runtime::messenger::{Messenger, MessengerConfig, MessengerEvent};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::sample::{assert_same_file, noise};
use nacre_types::{ClientId, Epoch, ObjectId, PoolId, RequestId};
use nacre_wire::messages::{Command, Maps, Subscribe};
use nacre_wire::op::{Extent, ObjectOp, ObjectOpKind, OsdOp};
use nacre_wire::{Address, Data, Message, ObjectName, Packet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// A daemon of this cluster takes about 150 MiB; a greedy client may add its shares.
const RESIDENT_MIB_MAX: u64 = 900;

/// Attacks until told to stop; how many packets it sent.
fn attack(credentials: Credentials, stop: &AtomicBool) -> anyhow::Result<u64> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let messenger = Messenger::bind(MessengerConfig::new(credentials, None))?;
        messenger.send(Address::AnyMon, Packet::new(Epoch::ZERO, Subscribe::default()));
        let map = loop {
            if let MessengerEvent::Received {
                packet: Packet { message: Message::Maps(maps), .. },
                ..
            } = messenger.next_event().await
                && let Some(map) = maps.osdmap
            {
                break OsdMap::decode(&map)?;
            }
        };
        let pool = map.pools().next().context("a pool")?.0;
        let mut sent = 0;
        // From here on it reads nothing.
        while !stop.load(Relaxed) {
            for (osd, _) in map.osds() {
                let to =
                    Address::Osd { id: osd, address: map.address(osd).context("it is up")?.into() };
                for packet in attacks(&map, pool, sent)? {
                    sent += 1;
                    messenger.send(to.clone(), packet);
                }
            }
            let json = format!(r#"{{"prefix":"{}"}}"#, "x".repeat(8 << 20));
            messenger.send(
                Address::AnyMon,
                Packet::new(Epoch::ZERO, Command { json, ..Command::default() }),
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(sent)
    })
}

fn attacks(map: &OsdMap, pool: PoolId, seq: u64) -> anyhow::Result<Vec<Packet>> {
    let mut step = Incremental::after(map, 1);
    step.pools.insert(pool, None);
    let forged = Maps {
        fsid: map.fsid().into(),
        newest: step.epoch.0,
        oldest: 1,
        incrementals: vec![step.encode()],
        ..Maps::default()
    };
    let object = ObjectId::new(pool, "", "precious")?;
    let op = |kind: ObjectOpKind| OsdOp {
        object: Some(ObjectName::from(&object)),
        ops: vec![ObjectOp::from(kind)],
        ..OsdOp::default()
    };
    let pg = map.object_pg(&object).context("the pool is there")?;
    let request = RequestId { client: ClientId::claimed(1 + seq % 3), seq };
    let ask = |epoch, op: OsdOp| Packet::new(epoch, op).on(pg).request(request);
    let write = ObjectOpKind::WriteFull(Extent { offset: 0, length: 1 << 20 });
    let kind = Message::KINDS[seq as usize % Message::KINDS.len()].0;
    Ok(vec![
        Packet::new(step.epoch, forged),
        ask(Epoch(1 << 40), op(write)).with(Data::checksummed(0, vec![0; 1 << 20].into())),
        ask(map.epoch(), op(ObjectOpKind::Read(Extent { offset: 0, length: 4 << 20 }))),
        ask(map.epoch(), op(ObjectOpKind::Remove(Default::default()))),
        Packet::new(map.epoch(), Message::decode(kind, &[])?).on(pg).request(request),
    ])
}

fn resident_mib(pid: i32) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? / 1024)
}

#[test]
fn a_stranger_with_a_certificate_hurts_nobody() -> anyhow::Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "2G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    std::fs::write(cluster.path("precious"), noise(1, 3 << 20))?;
    cluster.nacre(&["object", "put", "rbd/precious", "precious"])?;
    cluster.nacre(&[
        "auth",
        "get",
        "client.evil",
        "--cap",
        "osd=allow rwx pool=none",
        "-o",
        "evil.nacre",
    ])?;
    let credentials = Credentials::load(&cluster.path("evil.nacre"))?;
    let stop = AtomicBool::new(false);
    let sent = std::thread::scope(|scope| {
        let attacker = scope.spawn(|| attack(credentials, &stop));
        let used = (|| {
            for n in 0..10 {
                cluster.nacre(&["object", "put", &format!("rbd/o{n}"), "precious"])?;
                std::thread::sleep(SECOND / 2);
            }
            // One that starts anew meets it before anybody else.
            cluster.dev("kill", "osd.1")?;
            cluster.dev("start", "osd.1")?;
            cluster.wait_clean(60 * SECOND)
        })();
        stop.store(true, Relaxed);
        used?;
        attacker.join().expect("it does not panic")
    })?;
    ensure!(sent > 300, "only {sent} attacks");
    cluster.assert_alive()?;
    cluster.assert_no_panic()?;
    for name in ["precious", "o3"] {
        cluster.nacre(&["object", "get", &format!("rbd/{name}"), "again"])?;
        assert_same_file(&cluster.path("precious"), &cluster.path("again"))?;
    }
    for daemon in cluster.daemons()? {
        let resident = resident_mib(cluster.pid(&daemon)?)?;
        ensure!(resident < RESIDENT_MIB_MAX, "{daemon} had {resident} MiB in memory");
    }
    cluster.nacre(&["auth", "rm", "client.evil"])?;
    wait_for("its end", 5 * SECOND, || {
        let said =
            fails(&mut cluster.command(&["--cluster", "evil.nacre", "object", "ls", "rbd"]))?;
        Ok(says(&said, &["client.evil is not known"]).is_ok())
    })
}
