//! Block images beside Ceph: through each system's own library and over NBD, in alternating rounds.
//!
//! The result is a JSON file, from which `cargo xtask plot` prints a table and draws the charts.

use super::buckets::write_stores;
use super::meter::{DiskCounters, Meter};
use super::side::{Ceph, IMAGE, Load, Nacre, Sample, Side as _, run_fio};
use super::{Args, number};
use anyhow::Context as _;
use nacre_tests::cluster::wait_for;
use nacre_tests::node::Process;
use serde_json::{Map, Value, json};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const NATIVE_DEPTHS: [u32; 5] = [1, 4, 16, 32, 128];
const NBD_DEPTHS: [u32; 2] = [1, 32];
const SEQUENTIAL: [(&str, Load); 2] = [
    ("sw1m", Load { rw: "write", block: 1 << 20, depth: 16 }),
    ("sr1m", Load { rw: "read", block: 1 << 20, depth: 16 }),
];

type Client<'a> = &'a dyn Fn(&Load) -> anyhow::Result<Sample>;

pub fn run(args: &Args) -> anyhow::Result<()> {
    let conf = Path::new(args.peer.as_ref().context("--peer must name the peer's ceph.conf")?);
    let ceph = Ceph::at(conf)?;
    let mut nacre = Nacre::up(&args.size, "3G", &args.set)?;
    write_stores(&mut nacre.0)?;
    nacre.0.wait_clean(Duration::from_secs(60))?;

    let native = compare(
        args,
        [&|load| nacre.load(load, args.seconds), &|load| ceph.load(load, args.seconds)],
        random_loads(&NATIVE_DEPTHS).chain(SEQUENTIAL),
    )?;

    nacre.0.serve_nbd()?;
    let socket = nacre.0.path("ceph.sock");
    let _server = serve_ceph(conf, &socket)?;
    let peer_uri = format!("nbd+unix:///?socket={}", socket.display());
    let over_nbd = |uri: &str, load: &Load| {
        let mut fio = Command::new("fio");
        fio.args(["--name=perf", "--ioengine=nbd", &format!("--uri={uri}")]);
        run_fio(fio, load, args.seconds)
    };
    let nbd = compare(
        args,
        [&|load| over_nbd(&nacre.0.uri(IMAGE), load), &|load| over_nbd(&peer_uri, load)],
        random_loads(&NBD_DEPTHS),
    )?;
    println!("{:#}", json!({ "pairs": { "native": native, "nbd": nbd } }));
    Ok(())
}

/// Each load with the name that `plot` knows it by.
fn random_loads(depths: &[u32]) -> impl Iterator<Item = (&'static str, Load)> {
    [("w4k", "randwrite"), ("r4k", "randread")].into_iter().flat_map(move |(name, rw)| {
        depths.iter().map(move |&depth| (name, Load { rw, block: 4096, depth }))
    })
}

fn serve_ceph(conf: &Path, socket: &Path) -> anyhow::Result<Process> {
    let mut command = Command::new("qemu-nbd");
    command.env("CEPH_CONF", conf);
    command.args(["--persistent", "--shared=8", "--cache=none", "--format=raw", "--socket"]);
    command.arg(socket).arg(format!("rbd:{IMAGE}"));
    let server = Process::start(&mut command, &socket.with_extension("log"))?;
    wait_for("qemu-nbd with its rbd driver", Duration::from_secs(30), || Ok(socket.exists()))?;
    Ok(server)
}

/// `clients` are Nacre's and the peer's.
fn compare(
    args: &Args,
    clients: [Client<'_>; 2],
    loads: impl Iterator<Item = (&'static str, Load)>,
) -> anyhow::Result<Map<String, Value>> {
    let mut cells = Map::new();
    for (name, load) in loads {
        let (mut runs, mut ratios) = ([Vec::new(), Vec::new()], Vec::new());
        for round in 0..args.rounds {
            for side in [round % 2, 1 - round % 2] {
                runs[side].push(measure(clients[side], &load)?);
            }
            ratios.push(number(&runs[0][round], "/iops")? / number(&runs[1][round], "/iops")?);
        }
        ratios.sort_by(f64::total_cmp);
        let middle = f64::midpoint(ratios[(args.rounds - 1) / 2], ratios[args.rounds / 2]);
        eprintln!("{}: {middle:.2} times the peer", load.name());
        let ratio = json!({ "min": ratios.first(), "median": middle, "max": ratios.last() });
        let cell = json!({
            "runs": { "ours": runs[0], "peer": runs[1] },
            "summary": { "ratio": { "iops": ratio } },
        });
        cells.insert(format!("{name}-q{}", load.depth), cell);
    }
    Ok(cells)
}

fn measure(client: Client<'_>, load: &Load) -> anyhow::Result<Value> {
    let stores = std::env::temp_dir();
    let (meter, before) = (Meter::start(Vec::new())?, DiskCounters::read(&stores)?);
    let sample = client(load)?;
    let after = DiskCounters::read(&stores)?;
    Ok(json!({
        "iops": sample.per_second,
        "lat_us": { "p50": sample.p50_us, "p99": sample.p99_us },
        "per_op": {
            "cpu_us": meter.cpu_seconds()? * 1e6 / sample.ops,
            "flushes": (after.flushes - before.flushes) as f64 / sample.ops,
            "written_bytes": (after.written_bytes - before.written_bytes) as f64 / sample.ops,
        },
    }))
}
