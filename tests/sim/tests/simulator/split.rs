//! PGs split under load: with faults, and what a client notices without any.

use nacre_admin::pool;
use nacre_client::{Cluster, ListCursor, Notice, ObjectRequest, OpError};
use nacre_sim::checkers::splits;
use nacre_sim::cluster::SimCluster;
use nacre_sim::network::NodeId;
use nacre_sim::run::{POOL, admin, ask, start};
use nacre_sim::trace::Trace;
use nacre_sim::{Options, run};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

fn options(seed: u64, settings: &str) -> Options {
    let mut options = Options::draw(seed);
    settings.split(' ').for_each(|setting| options.set(setting).unwrap());
    options
}

fn calm(settings: &str) -> SimCluster {
    let common = "faults=none mons=3 size=3 min_size=2 osds=3 loss=0 reset=0";
    let mut cluster =
        SimCluster::new(options(1, &format!("{common} {settings}")), Trace::new(false));
    start(&mut cluster).unwrap();
    cluster
}

fn set_pg_num(pg_num: u32) -> pool::Set {
    pool::Set { pool: POOL.into(), var: "pg_num".into(), val: pg_num.to_string().into(), yes: true }
}

fn as_admin(
    cluster: &mut SimCluster,
    work: impl AsyncFnOnce(Cluster) -> Result<(), OpError> + 'static,
) {
    admin(cluster, LIMIT, "the test", async |handle| work(handle).await.map_err(|e| e.to_string()))
        .unwrap();
}

#[test]
fn all_guarantees_hold_while_pgs_split_beside_faults() {
    let settings = "faults=split,crash,power,partition,reweight,buggify fault_interval=3000 \
                    work=registers,snapshots,listings,locks,watches pg_num=1 safety=20 images=0";
    let mut marks = BTreeSet::new();
    for seed in 1..=16 {
        let outcome = run(options(seed, settings), false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
        marks.extend(outcome.marks.into_keys());
    }
    for mark in
        ["fault: power during a split", "split: a request moves to the child", "split: a stray"]
    {
        assert!(marks.contains(mark), "no run has '{mark}'");
    }
}

#[test]
fn no_request_waits_for_more_than_200_ms_of_simulated_time() {
    let mut cluster = calm("pg_num=8 log_entries=100 disk_us=1000 network_us=500");
    let (longest, requests) = (Rc::new(Cell::new(Duration::ZERO)), Rc::new(Cell::new(0)));
    let node = cluster.world.nodes.get_mut(&NodeId::Client(0)).unwrap();
    let clock = node.node.client().unwrap().clock.clone();
    for task in 0..16 {
        let (clock, longest, requests) = (clock.clone(), longest.clone(), requests.clone());
        cluster.as_client(NodeId::Client(0), async move |handle| {
            let object = handle.pool(POOL).await.unwrap().object(format!("o{task}"));
            for round in 0.. {
                let began = clock.now();
                match round % 2 {
                    0 => object.write_full("x").await.unwrap(),
                    _ => assert_eq!(object.read(0, 1).await.unwrap(), "x"),
                }
                longest.set(longest.get().max(clock.now().since(began)));
                requests.set(requests.get() + 1);
            }
        });
    }
    cluster.run_for(Duration::from_secs(2));
    let before = longest.take();
    ask(&mut cluster, set_pg_num(64)).unwrap();
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.run_while(LIMIT, |cluster| !(splits::are_done(cluster) && cluster.is_clean())));
    cluster.run_for(Duration::from_secs(6));
    println!(
        "{} requests, longest {:?}; before the splits {before:?}",
        requests.get(),
        longest.get()
    );
    assert_eq!(cluster.newest_map().unwrap().pgs().count(), 64);
    assert!(longest.get() > before && longest.get() <= Duration::from_millis(200));
}

#[test]
fn watchers_in_the_parent_and_in_the_child_register_again() {
    as_admin(&mut calm("pg_num=1"), async |handle| {
        let (pool, mut watched) = (handle.pool(POOL).await?, Vec::new());
        for number in 0..8 {
            let object = pool.object(format!("o{number}"));
            object.create(false).await?;
            watched.push((object.watch().await?, object));
        }
        // A watch knows its route only after its first renewal.
        handle.sleep(Duration::from_secs(30)).await;
        for (watch, _) in &watched {
            while watch.try_next().is_some() {}
        }
        handle.ask(&set_pg_num(2)).await?;
        handle.sleep(Duration::from_secs(2)).await;
        for (watch, object) in watched {
            object.notify("news", Duration::from_millis(50)).await?;
            let notices: Vec<Notice> = std::iter::from_fn(|| watch.try_next()).collect();
            assert!(
                matches!(notices[..], [Notice::Reconnected, .., Notice::Notified { .. }]),
                "{notices:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn storing_its_watchers_changes_nothing_that_clients_see_of_an_object() {
    as_admin(&mut calm("pg_num=1"), async |handle| {
        let object = handle.pool(POOL).await?.object("o");
        let version = ObjectRequest::new().write_full("x").run(&object).await?.version();
        let stat = object.stat().await?;
        let watch = object.watch().await?;
        assert_eq!(object.stat().await?, stat);
        watch.close().await?;
        let write = || ObjectRequest::new().assert_version(version).write_full("y").run(&object);
        write().await?;
        assert!(write().await.is_err());
        Ok(())
    });
}

#[test]
fn a_cursor_outlasts_any_number_of_splits() {
    as_admin(&mut calm("pg_num=1"), async |handle| {
        let pool = handle.pool(POOL).await?;
        for number in 0..60 {
            pool.object(format!("o{number}")).create(false).await?;
        }
        let expected = pool.list("").await?;
        let (mut listed, mut cursor, mut pg_num) = (Vec::new(), Some(ListCursor::default()), 1);
        while let Some(at) = cursor {
            let (page, next) = pool.list_page(at, 7, false).await?;
            listed.extend(page);
            (cursor, pg_num) = (next, (pg_num + 3).min(40));
            handle.ask(&set_pg_num(pg_num)).await?;
            handle.sleep(Duration::from_secs(1)).await;
        }
        assert_eq!((listed.len(), listed), (60, expected));
        Ok(())
    });
}
