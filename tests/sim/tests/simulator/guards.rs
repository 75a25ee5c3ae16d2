//! The client library refuses to destroy the last copy of data, however the command is sent.

use nacre_admin::plan::Plan;
use nacre_admin::{Command, osd};
use nacre_client::image::CreateOptions;
use nacre_client::{Cluster, ErrorCode, OpError, OpenOptions};
use nacre_sim::Options;
use nacre_sim::cluster::SimCluster;
use nacre_sim::network::NodeId;
use nacre_sim::options::Faults;
use nacre_sim::run::{POOL, admin, ask, start};
use nacre_sim::trace::Trace;
use nacre_types::{OsdId, PgId, PoolId};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const DATA: &[u8] = b"the only copy";

fn call<T: 'static>(
    cluster: &mut SimCluster,
    work: impl AsyncFnOnce(Cluster) -> Result<T, OpError> + 'static,
) -> Result<T, OpError> {
    admin(cluster, LIMIT, "a call", async move |handle| Ok(work(handle).await)).unwrap()
}

/// Long enough for the monitors to notice a change, and for the PG to peer. Restarts nothing.
fn wait(cluster: &mut SimCluster) {
    cluster.world.run_until(cluster.world.now + Duration::from_secs(10));
    assert_eq!(cluster.world.failure, None);
}

fn kill(cluster: &mut SimCluster, osd: OsdId) {
    cluster.crash_osd(osd.0 as usize, false);
    wait(cluster);
}

fn rm(osd: OsdId) -> osd::Rm {
    osd::Rm { ids: vec![osd.into()], force: true }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, OpError>, words: &str) {
    let error = result.unwrap_err();
    assert!(error.code == ErrorCode::Busy && error.message.contains(words), "{error:?}");
}

/// One PG on two OSDs. Both run, but only the first has the object, and recovery is paused.
fn one_complete_replica() -> (SimCluster, [OsdId; 2]) {
    let mut options =
        Options { osds: 2, size: 2, min_size: 1, pg_num: 1, log_entries: 1000, ..Options::draw(1) };
    options.faults = Faults::default();
    options.conditions = options.calm();
    let mut cluster = SimCluster::new(options, Trace::new(false));
    start(&mut cluster).unwrap();
    let map = cluster.newest_map().unwrap();
    let members = map.pg_members(PgId::new(PoolId(1), 0));
    let (complete, behind) = (members[0], members[1]);
    kill(&mut cluster, behind);
    call(&mut cluster, async |handle| {
        handle.pool(POOL).await?.object("o").write_full(DATA.to_vec()).await
    })
    .unwrap();
    ask(&mut cluster, osd::Set { key: "norecover".into() }).unwrap();
    cluster.start_osd(behind.0 as usize);
    wait(&mut cluster);
    (cluster, [complete, behind])
}

#[test]
fn the_last_copy_stays_until_another_osd_has_the_data() {
    let (mut cluster, [complete, _]) = one_complete_replica();
    let stop = osd::OkToStop { ids: vec![complete.into()] };
    let stoppable = call(&mut cluster, async move |handle| handle.ask(&stop).await);
    assert_refused(stoppable, "no other OSD is known to have all objects");
    kill(&mut cluster, complete);
    ask(&mut cluster, osd::Out { ids: vec![complete.into()] }).unwrap();
    for json in [
        rm(complete).to_json(),
        rm(complete).destroy_last_copy(false).to_json(),
        // The Kubernetes operator sends this one.
        osd::Rm { force: false, ..rm(complete) }.to_json(),
        Plan::of(&rm(complete)).to_json(),
    ] {
        let removed = call(&mut cluster, async move |handle| handle.command(json, "").await);
        assert_refused(removed, "may have the last copy");
    }
    let purge = format!(r#"{{"prefix": "osd purge", "id": {}}}"#, complete.0);
    let purged = call(&mut cluster, async move |handle| handle.ask_monitors(&purge, LIMIT).await);
    assert_refused(purged, "may have the last copy");

    ask(&mut cluster, osd::In { ids: vec![complete.into()] }).unwrap();
    ask(&mut cluster, osd::Unset { key: "norecover".into() }).unwrap();
    cluster.start_osd(complete.0 as usize);
    wait(&mut cluster);
    kill(&mut cluster, complete);
    ask(&mut cluster, rm(complete)).unwrap();
    let read =
        call(&mut cluster, async |handle| handle.pool(POOL).await?.object("o").read(0, 100).await);
    assert_eq!(read.unwrap().to_vec(), DATA);
}

#[test]
fn the_override_destroys_the_last_copy() {
    let (mut cluster, [complete, behind]) = one_complete_replica();
    kill(&mut cluster, complete);
    ask(&mut cluster, rm(complete).destroy_last_copy(true)).unwrap();
    assert_eq!(ask(&mut cluster, osd::Ls {}).unwrap().0, [behind.0]);
}

#[test]
fn the_last_of_many_images_is_seen_in_use_over_a_slow_link() {
    let (mut cluster, [complete, behind]) = one_complete_replica();
    kill(&mut cluster, behind);
    call(&mut cluster, async |handle| {
        let pool = handle.pool(POOL).await?;
        for number in 10..40 {
            pool.create_image(&format!("vm{number}"), CreateOptions::new(4096)).await?;
        }
        Ok(())
    })
    .unwrap();
    cluster.as_client(NodeId::Client(0), async |handle| {
        let pool = handle.pool(POOL).await.unwrap();
        let image = pool.open_image("vm39", OpenOptions::exclusive()).await.unwrap();
        image.follow().await;
    });
    wait(&mut cluster);
    let (from, to) = (cluster.admin(), NodeId::Osd(complete.0 as usize));
    cluster.world.network.slow(from, to, Duration::from_millis(300));
    let checked = call(&mut cluster, async |handle| {
        handle.check_pool_unused(POOL, &|warning| panic!("{warning}")).await
    });
    assert_refused(checked, "vm39 by");
}

#[test]
fn a_reader_that_was_cut_off_gets_an_error_instead_of_other_data() {
    for removes in [true, false] {
        let mut options = Options { faults: Faults::default(), ..Options::draw(1) };
        options.conditions = options.calm();
        let mut cluster = SimCluster::new(options, Trace::new(false));
        start(&mut cluster).unwrap();
        call(&mut cluster, async |handle| {
            let pool = handle.pool(POOL).await?;
            pool.create_image("vm", CreateOptions::new(4096)).await?;
            let image = pool.open_image("vm", OpenOptions::exclusive()).await?;
            image.write(0, DATA).await?;
            image.close().await
        })
        .unwrap();
        let (sender, result) = std::sync::mpsc::channel();
        cluster.as_client(NodeId::Client(0), async move |handle| {
            let pool = handle.pool(POOL).await.unwrap();
            let image = pool.open_image("vm", OpenOptions::read_only()).await.unwrap();
            handle.sleep(LIMIT / 2).await;
            sender.send(image.read(0, DATA.len() as u64).await).unwrap();
        });
        wait(&mut cluster);
        cluster.world.pause(NodeId::Client(0), LIMIT * 2);
        cluster.run_for(LIMIT);
        call(&mut cluster, async move |handle| {
            let pool = handle.pool(POOL).await?;
            if removes {
                return pool.remove_image("vm", &OpenOptions::default(), &|_| ()).await;
            }
            let image = pool.open_image("vm", OpenOptions::exclusive()).await?;
            image.create_snapshot("s").await?;
            image.rollback("s").await?;
            image.close().await
        })
        .unwrap();
        cluster.run_for(LIMIT * 2);
        assert_eq!(result.try_recv().unwrap().unwrap_err().code, ErrorCode::NotFound);
    }
}
