//! A pool's `recovery_priority` decides which PGs recover first.

use bytes::Bytes;
use nacre_admin::pool;
use nacre_sim::Options;
use nacre_sim::cluster::SimCluster;
use nacre_sim::options::Faults;
use nacre_sim::run::{POOL, admin, ask, command, start};
use nacre_sim::trace::Trace;
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::BTreeMap;
use std::time::Duration;

const PGS: u32 = 32;
const LIMIT: Duration = Duration::from_secs(120);
const OTHER: &str = "other";

/// For each primary, its PGs in the order in which they recover.
fn orders(favoured: &str) -> BTreeMap<OsdId, Vec<PgId>> {
    let mut options =
        Options { mons: 1, osds: 3, size: 3, min_size: 2, pg_num: PGS, ..Options::draw(1) };
    (options.faults, options.conditions, options.log_entries) =
        (Faults::default(), options.calm(), 100);
    // A PG that lags more is backfilled, which comes after all recovery.
    options.lag_max = 1000;
    let mut cluster = SimCluster::new(options, Trace::new(false));
    start(&mut cluster).unwrap();
    ask(
        &mut cluster,
        pool::Create { pool: OTHER.into(), pg_num: Some(PGS), ..pool::Create::default() },
    )
    .unwrap();
    let (pool, var) = (favoured.into(), "recovery_priority".into());
    ask(&mut cluster, pool::Set { pool, var, val: "5".to_string().into(), yes: false }).unwrap();
    assert!(cluster.run_while(LIMIT, |cluster| !cluster.is_clean()));

    cluster.crash_osd(0, false);
    let write = admin(&mut cluster, LIMIT, "writes", async |handle| {
        for name in [POOL, OTHER] {
            let pool = handle.pool(name).await.map_err(|error| error.to_string())?;
            for number in 0..12 * PGS {
                let written = pool.object(format!("o{number}")).write_full(vec![1; 20_000]).await;
                written.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    });
    write.unwrap();
    // So that all PGs ask for the one slot at the same time.
    for json in [
        r#"{"prefix": "config set", "who": "osd", "name": "osd_max_backfills", "value": 1}"#,
        r#"{"prefix": "osd set", "key": "norecover"}"#,
    ] {
        command(&mut cluster, json.into()).unwrap();
    }
    cluster.start_osd(0);
    cluster.run_for(Duration::from_secs(10));
    let unset = r#"{"prefix": "osd unset", "key": "norecover"}"#;
    cluster
        .as_admin(async move |handle| drop(handle.command(unset.to_string(), Bytes::new()).await));
    let (mut orders, deadline) = (BTreeMap::<_, Vec<_>>::new(), cluster.world.now + LIMIT);
    while !cluster.is_clean() {
        assert!(cluster.world.now < deadline && cluster.world.failure.is_none());
        cluster.world.run_until(cluster.world.now + Duration::from_millis(1));
        for osd in cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
            let order = orders.entry(osd.osd().config().id).or_default();
            for pg in osd.osd().pgs().filter(|pg| pg.is_primary() && pg.is_active() && pg.clean) {
                if !order.contains(&pg.id) {
                    order.push(pg.id);
                }
            }
        }
    }
    orders
}

#[test]
fn each_osd_recovers_the_pool_with_the_higher_priority_first() {
    for (name, id) in [(POOL, PoolId(1)), (OTHER, PoolId(2))] {
        let orders = orders(name);
        assert_eq!(orders.values().map(Vec::len).sum::<usize>(), 2 * PGS as usize);
        for order in orders.values() {
            // The first PG to ask finds the slot free.
            assert!(order[1..].is_sorted_by_key(|pg| pg.pool != id), "{name}: {order:?}");
        }
    }
}
