//! The upkeep of shards, where a fault costs time or space that the simulator does not judge.
//! Also that the checks of a coded PG notice a broken state.

use super::background::pause;
use crate::objects::stripes::{self, Plan, Pressure, Rules, Sharers, Situation};
use crate::pg::Pg;
use crate::pg::state::coding::{Batch, BatchStage, CallFor, HeldShard, JobStage, Owner, Upload};
use crate::testing::{Cluster, PG, POOL, object};
use nacre_erasure::{Blocks, Shard, Stripe, StripeMap, shard_object};
use nacre_maps::{Flag, Pool, WEIGHT_OUT};
use nacre_types::{EVersion, Instant, PoolId};
use nacre_wire::Data;
use nacre_wire::op::{Empty, ObjectOpKind};

const SHARDS: PoolId = PoolId(2);
const BYTES: usize = 16 << 10;

/// Eight OSDs, with two replicas and the profile 2+1. Its monitor records no marks.
fn coded(pg_num: u32) -> Cluster {
    let mut c = Cluster::new(8, 2, pg_num);
    c.change(|map, step| {
        let mut pool = map.pool(POOL).unwrap().clone();
        let options =
            [(Pool::ERASURE, "2+1"), (Pool::SHARD_POOL, "2"), (Pool::ERASURE_MIN_BYTES, "4096")];
        pool.options.extend(options.map(|(key, value)| (key.into(), value.into())));
        let mut shards = Pool::new("shards", 3, 2, pg_num, 0, step.epoch);
        shards.options.insert(Pool::SHARDS_OF.into(), "1".into());
        step.pools.extend([(POOL, Some(pool)), (SHARDS, Some(shards))]);
    });
    c.wait(2);
    c
}

fn shards(c: &Cluster, name: &str) -> Vec<Shard> {
    let primary = c.primary(c.map.object_pg(&object(name)).unwrap());
    stripes::load(c.osds[&primary].store(), &object(name)).unwrap().shards().copied().collect()
}

#[test]
fn the_primary_keeps_a_data_shard() {
    let mut c = coded(8);
    for name in (0..16).map(|number| format!("o{number}")) {
        c.write(&object(&name), 0, vec![1; BYTES]);
        let primary = c.primary(c.map.object_pg(&object(&name)).unwrap());
        assert!(shards(&c, &name)[..2].iter().any(|shard| shard.holder() == primary), "{name}");
    }
}

#[test]
fn no_shard_is_deleted_before_the_monitors_confirm_the_primary() {
    let mut c = coded(1);
    let stored = |c: &Cluster| {
        let objects = c.osds.values().flat_map(|osd| osd.store().objects.keys());
        objects.filter(|object| object.pool == SHARDS).count()
    };
    c.write(&object("o"), 0, vec![1; BYTES]);
    c.op(&object("o"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    c.wait(10);
    assert_eq!(stored(&c), 3);
    let primary = c.primary(PG);
    let marks = &mut c.osds.get_mut(&primary).unwrap().core.shared.marks;
    marks.confirmed = marks.wanted;
    c.run_until("the shards are deleted", |c| stored(c) == 0);
}

#[test]
fn a_read_that_was_decoded_is_not_sent_to_the_slow_holder_again() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let primary = c.primary(PG);
    c.deaf = shards(&c, "o").iter().map(Shard::holder).find(|&osd| osd != primary);
    assert_eq!(c.read(&object("o")), vec![1; BYTES]);
    let calls = |c: &Cluster| {
        let calls = c.osds[&primary].pg(PG).unwrap().coding.calls.values();
        calls.filter(|call| matches!(call.purpose, CallFor::Fetch { .. })).count()
    };
    assert_eq!(calls(&c), 1);
    c.wait(2);
    assert_eq!(calls(&c), 0);
}

#[test]
fn a_full_target_does_not_delay_the_repair_of_another() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let (old, targets) = (shards(&c, "o"), c.map.pg_members(c.map.shard_pg(PG).unwrap()).to_vec());
    c.disk(targets[2]).total_bytes = 8 << 10;
    for number in 0..20 {
        c.write(&object(&format!("small{number}")), 0, vec![2; BYTES / 2]);
    }
    c.run_until("a recode is refused", |c| {
        c.osds[&c.primary(PG)].pg(PG).unwrap().coding.too_full == Some(targets[2])
    });
    c.disk(targets[1]).objects.retain(|object, _| object.pool != SHARDS);
    c.admin(PG, "scrub");
    c.wait(3);
    assert_ne!(shards(&c, "o"), old);
    assert_eq!(c.read(&object("o")), vec![1; BYTES]);
}

#[test]
fn a_pause_holds_coding_back_but_not_the_repair_of_a_shard() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    pause(&mut c, 1, true);
    c.write(&object("small"), 0, vec![2; BYTES / 2]);

    let (old, primary) = (shards(&c, "o"), c.primary(PG));
    let holder = old.iter().map(Shard::holder).find(|&osd| osd != primary).unwrap();
    c.disk(holder).objects.retain(|object, _| object.pool != SHARDS);
    c.admin(PG, "scrub");
    c.wait(5);
    assert_ne!(shards(&c, "o"), old);

    // Recoding also waits while the replaced shard cannot be deleted.
    let marks = &mut c.osds.get_mut(&primary).unwrap().core.shared.marks;
    marks.confirmed = marks.wanted;
    c.wait(100);
    assert_eq!(shards(&c, "small"), []);

    pause(&mut c, 2, false);
    c.run_until("the small object is coded", |c| !shards(c, "small").is_empty());
}

#[test]
fn a_pause_holds_a_deep_survey_back_unless_it_was_ordered() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    pause(&mut c, 1, true);
    // The model of the store has no holes, so the object would be recoded without end.
    c.change(|map, step| step.flags = Some(map.flags().with(Flag::NoRecover)));
    let is_wanted = |c: &Cluster| c.osds[&c.primary(PG)].pg(PG).unwrap().coding.wants_deep_survey;

    c.admin(PG, "deep-scrub");
    c.wait(10);
    assert!(!is_wanted(&c));

    let coding = &mut primary_when(&mut c, "it is active", Pg::is_active).coding;
    (coding.wants_deep_survey, coding.survey_at) = (true, Some(Instant::ZERO));
    coding.wake(Instant(1));
    c.admin(PG, "scrub");
    c.wait(20);
    assert!(is_wanted(&c));
    let progress = |c: &Cluster| c.osds[&c.primary(PG)].pg(PG).unwrap().shard_scrub_progress();
    assert_eq!(progress(&c).map(|(permille, _)| permille), Some(0));

    pause(&mut c, 2, false);
    c.run_until("the shards are read", |c| !is_wanted(c));
    assert_eq!(progress(&c), None);
}

#[test]
fn a_damaged_object_holds_back_only_its_own_coding() {
    let mut c = coded(1);
    c.change(|map, step| step.flags = Some(map.flags().with(Flag::NoRecover)));
    ["good", "bad"].iter().for_each(|name| c.write(&object(name), 0, vec![2; BYTES / 2]));
    let replica = c.map.pg_members(PG)[1];
    c.disk(replica).objects.get_mut(&object("bad")).unwrap().data[0] = 3;
    c.admin(PG, "deep-scrub");
    primary_when(&mut c, "the scrub has ended", |pg| pg.scrub.errors() > 0);

    c.change(|map, step| step.flags = Some(map.flags().without(Flag::NoRecover)));
    c.run_until("the intact object is coded", |c| !shards(c, "good").is_empty());
    c.op(&object("good"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    c.wait(10);
    assert_eq!(shards(&c, "bad"), []);
}

#[test]
fn a_rescue_requests_the_scrub_that_it_waits_for() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let primary = c.primary(PG);
    for shard in shards(&c, "o").iter().filter(|shard| shard.holder() != primary) {
        c.disk(shard.holder()).objects.retain(|object, _| object.pool != SHARDS);
    }

    // A primary that has restarted knows only the counts.
    primary_when(&mut c, "it is active", Pg::is_active).scrub.adopt_errors(u64::MAX, 1, 1);
    c.admin(PG, "scrub");
    primary_when(&mut c, "a deep scrub has ended", |pg| !pg.scrub.has_nameless_errors());
}

#[test]
fn a_survey_leaves_a_few_writes_to_their_batch_unless_the_pool_is_full() {
    let mut c = coded(1);
    c.change(|map, step| step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST)));
    c.write(&object("o"), 0, vec![2; BYTES / 2]);

    // Both surveys come before the object counts as idle.
    let mut is_coded_after_survey_at = |permille: u32| {
        let primary = c.primary(PG);
        c.osds.get_mut(&primary).unwrap().core.shared.fullness.index_permille = permille;
        c.admin(PG, "scrub");
        c.wait(15);
        !shards(&c, "o").is_empty()
    };
    assert!(!is_coded_after_survey_at(910));
    assert!(is_coded_after_survey_at(955));
}

/// The jobs that the primary would plan for these objects.
fn planned(
    c: &Cluster,
    (rules, sharers): (&Rules, &Sharers),
    lost: &[u64],
    pressure: Pressure,
) -> Vec<Plan> {
    let situation = Situation {
        lost,
        tried: &[],
        members: c.map.pg_members(PG),
        pressure,
        may_share: true,
        defragment_before_ms: None,
    };
    stripes::plans(c.osds[&c.primary(PG)].store(), &c.map, rules, sharers, &situation).unwrap()
}

#[test]
fn a_damaged_stripe_does_not_wait_for_a_holder_that_is_out() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let sharers = Sharers::load(c.osds[&c.primary(PG)].store(), POOL, object("o").hash).unwrap();
    let all = shards(&c, "o");
    let is_rescued = |c: &Cluster, lost: &[u64], pressure| {
        let plans = planned(c, (&Rules::of(&c.map, PG).unwrap(), &sharers), lost, pressure);
        plans.iter().any(|plan| matches!(plan, Plan::Recode(recode) if recode.is_rescue))
    };

    let (damaged, dead) = ([all[0].id], all[2].holder());
    c.kill(dead);
    assert!(!is_rescued(&c, &damaged, Pressure::default()));

    c.change(|map, step| step.osd_mut(map, dead).unwrap().weight = WEIGHT_OUT);
    assert!(is_rescued(&c, &damaged, Pressure::default()));
    assert!(!is_rescued(&c, &damaged, Pressure::MAX));

    // An outage of two holders would have it copy a part of every stripe.
    c.kill(all[1].holder());
    c.change(|map, step| step.osd_mut(map, all[1].holder()).unwrap().weight = WEIGHT_OUT);
    assert!(!is_rescued(&c, &[], Pressure::default()));
}

#[test]
fn a_full_pool_frees_a_dead_stripe_beside_one_that_would_grow_as_replicas() {
    let c = coded(1);
    let rules = Rules { profile: None, ..Rules::of(&c.map, PG).unwrap() };
    let stripe = |first_id: u64, blocks: Blocks, used: Blocks| {
        let shards = (first_id..).zip(&rules.targets);
        let shards = shards.map(|(id, osd)| Shard { id, osd: osd.0, digest: 0 }).collect();
        Stripe { window: 0, k: 2, blocks, used, shards }
    };
    let dead = stripe(10, Blocks::of(0..100), Blocks::of(0..10));
    let live = stripe(20, Blocks::of(100..1000), Blocks::of(100..1000));
    let sharers = Sharers(vec![(object("o"), StripeMap { stripes: vec![dead, live] })]);

    let plans = planned(&c, (&rules, &sharers), &[], Pressure::MAX);
    assert!(plans.iter().any(|plan| plan.gain_bytes() > 0), "{plans:?}");
}

/// Runs until the primary of the only PG is in some state, and returns that PG.
fn primary_when<'a>(c: &'a mut Cluster, what: &str, is_so: impl Fn(&Pg) -> bool) -> &'a mut Pg {
    let primary = c.primary(PG);
    c.run_until(what, |c| is_so(c.osds[&primary].pg(PG).unwrap()));
    c.osds.get_mut(&primary).unwrap().pgs.get_mut(&PG).unwrap()
}

/// A primary whose job has sent the shards of a stripe, and has no reply yet.
fn uploading(c: &mut Cluster) -> &mut Pg {
    // This is too little to be coded at once, and enough to make a job pressing.
    c.write(&object("o"), 0, vec![1; BYTES * 3 / 4]);
    primary_when(c, "a job uploads", |pg| pg.coding.uploads.contains_key(&Owner::Job))
}

fn upload(pg: &mut Pg) -> &mut Upload {
    pg.coding.uploads.get_mut(&Owner::Job).unwrap()
}

/// A primary that has asked its replica to confirm a deletion, and has no reply yet.
fn confirming(c: &mut Cluster) -> &mut Pg {
    c.write(&object("o"), 0, vec![1; BYTES]);
    c.op(&object("o"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    primary_when(c, "the replica is asked", |pg| {
        let stage = pg.coding.garbage.batch.as_ref().map(Batch::stage);
        stage == Some(BatchStage::Confirming { replicas_left: 1 })
    })
}

fn replica(c: &mut Cluster) -> &mut Pg {
    let replica = c.map.pg_members(PG)[1];
    c.osds.get_mut(&replica).unwrap().pgs.get_mut(&PG).unwrap()
}

#[test]
#[should_panic(expected = "puts two shards on one OSD")]
fn check_finds_a_stripe_with_two_shards_on_one_osd() {
    let mut c = coded(1);
    let pg = uploading(&mut c);
    let shards = &mut upload(pg).stripes[0].shards;
    shards[1].osd = shards[0].osd;
    pg.check();
}

#[test]
#[should_panic(expected = "must await every shard")]
fn check_finds_a_shard_that_counts_as_durable_without_a_reply() {
    let mut c = coded(1);
    let pg = uploading(&mut c);
    upload(pg).pending.pop();
    pg.check();
}

#[test]
#[should_panic(expected = "is Uploaded, but its requests differ")]
fn check_finds_a_job_that_would_switch_before_its_upload_is_durable() {
    let mut c = coded(1);
    let pg = uploading(&mut c);
    pg.coding.job.as_mut().unwrap().enter(JobStage::Uploaded);
    pg.check();
}

#[test]
#[should_panic(expected = "has pins for Job, which has ended")]
fn check_finds_a_pin_without_an_owner() {
    let mut c = coded(1);
    let pg = uploading(&mut c);
    pg.coding.job = None;
    pg.check();
}

#[test]
#[should_panic(expected = "is deleting a pinned shard")]
fn check_finds_the_deletion_of_a_pinned_shard() {
    let mut c = coded(1);
    let pg = uploading(&mut c);
    let shard = upload(pg).stripes[0].shards[0];
    let object = shard_object(&object("o"), SHARDS, shard.id);
    let mut batch = Batch::checked(vec![HeldShard { object, holder: shard.holder() }]);
    batch.enter(BatchStage::Logged { entry: pg.log.head() });
    pg.coding.garbage.batch = Some(batch);
    pg.check();
}

#[test]
#[should_panic(expected = "must await every replica")]
fn check_finds_a_confirmation_that_no_replica_gave() {
    let mut c = coded(1);
    let pg = confirming(&mut c);
    pg.coding.garbage.batch.as_mut().unwrap().enter(BatchStage::Confirming { replicas_left: 0 });
    pg.check();
}

#[test]
#[should_panic(expected = "is deleting shards, but is not active")]
fn check_finds_a_deletion_on_a_replica() {
    let mut c = coded(1);
    let batch = confirming(&mut c).coding.garbage.batch.take();
    let pg = replica(&mut c);
    pg.coding.garbage.batch = batch;
    pg.check();
}

#[test]
fn garbage_cannot_skip_a_stage() {
    let stages = [
        BatchStage::Logged { entry: EVersion::ZERO },
        BatchStage::Confirming { replicas_left: 2 },
        BatchStage::Confirming { replicas_left: 1 },
        BatchStage::Confirming { replicas_left: 0 },
        BatchStage::Condemned { mark: 2 },
    ];
    let pass = |stages: Vec<BatchStage>| {
        std::panic::catch_unwind(|| {
            let mut batch = Batch::checked(Vec::new());
            stages.into_iter().for_each(|stage| batch.enter(stage));
            batch
        })
    };

    let batch = pass(stages.to_vec()).unwrap();
    assert!(!batch.is_deletable(1) && batch.is_deletable(2));

    // Without the second stage, this is the legal path of a PG with one replica.
    for skipped in [0, 2, 3] {
        let mut stages = stages.to_vec();
        stages.remove(skipped);
        assert!(pass(stages).is_err(), "without stage {skipped}");
    }
}
