//! When jobs are due, what health says about them, and who sees the secrets of remotes.

use super::harness::World;
use super::support::ask;
use crate::service::Service;
use nacre_admin::full_status::FullStatus;
use nacre_admin::job::{
    Add, GetRemote, Id, Job, Kind, Ls, LsRemotes, Outcome, Pause, Remote, Rm, RmRemote, Start,
};
use nacre_admin::status::Health;
use nacre_admin::{Answer as _, audit};
use nacre_types::Level;
use serde_json::json;

const ADMIN: &str = "client.admin";
const DAY_MS: u64 = 86_400_000;

fn id(kind: Kind) -> Id {
    Id::new(kind, "a")
}

fn daily(kind: Kind) -> Add {
    Add::new(id(kind), Some(id(kind)), "{}".into(), DAY_MS / 1000)
}

fn world_with(kind: Kind) -> (World, Job) {
    let mut world = World::new(3, 1);
    world.elect();
    ask(&mut world, ADMIN, &Remote::new(id(kind), "/mnt".into(), "hunter2".into())).unwrap();
    ask(&mut world, ADMIN, &daily(kind)).unwrap();
    let job = ask(&mut world, ADMIN, &Ls::default()).unwrap().remove(0);
    (world, job)
}

fn finish(world: &mut World, job: &Job, fill: impl FnOnce(&mut Outcome)) -> Result<(), String> {
    let mut outcome = Outcome::default();
    fill(&mut outcome);
    ask(world, ADMIN, &job.final_report(outcome))
}

fn runners(world: &World, later_ms: u64) -> usize {
    let all = (0..3).flat_map(|at| world.mon(at).runnable_jobs(world.wall_ms() + later_ms));
    all.filter(|job| job.is_due).count()
}

fn warnings(world: &mut World) -> Vec<String> {
    let codes = ask(world, ADMIN, &Health::default()).unwrap().checks.into_keys();
    codes.filter(|code| code.starts_with("BACKUP") || code.starts_with("MIRROR")).collect()
}

#[test]
fn a_job_runs_once_in_each_interval_and_backs_off_after_failures() {
    let (mut world, job) = world_with(Kind::Backup);
    assert_eq!(runners(&world, 0), 1);
    for expected in [[0, 1, 1], [0, 0, 1]] {
        finish(&mut world, &job, |run| run.problems.push("full".into())).unwrap();
        assert_eq!([0, 16_000, 31_000].map(|ms| runners(&world, ms)), expected);
    }
    finish(&mut world, &job, |_| {}).unwrap();
    assert_eq!([0, DAY_MS].map(|ms| runners(&world, ms)), [0, 1]);
    ask(&mut world, ADMIN, &Pause::new(id(Kind::Backup))).unwrap();
    assert_eq!(runners(&world, DAY_MS), 0);

    // A run that began before the request does not satisfy it.
    ask(&mut world, ADMIN, &Start::new(id(Kind::Backup))).unwrap();
    finish(&mut world, &job, |_| {}).unwrap();
    assert_eq!(runners(&world, 0), 1);
}

#[test]
fn a_replaced_job_gets_no_credit_for_earlier_runs() {
    let (mut world, job) = world_with(Kind::Backup);
    finish(&mut world, &job, |run| run.point_ms = Some(job.listed_ms)).unwrap();
    let mut other = daily(Kind::Backup);
    other.spec = "other images".into();
    ask(&mut world, ADMIN, &other).unwrap();
    assert!(finish(&mut world, &job, |run| run.point_ms = Some(job.listed_ms)).is_err());
    let status = ask(&mut world, ADMIN, &FullStatus {}).unwrap().text();
    assert!(status.contains("backup has not completed yet"), "{status}");
}

#[test]
fn failures_and_old_copies_show_in_health() {
    for (kind, codes) in [
        (Kind::Backup, &["BACKUP_FAILED", "BACKUP_LATE"][..]),
        (Kind::Mirror, &["MIRROR_FAILED", "MIRROR_LAGGING", "MIRROR_SPLIT_BRAIN"]),
    ] {
        let (mut world, job) = world_with(kind);
        let old_ms = job.listed_ms - 2 * DAY_MS;
        finish(&mut world, &job, |run| (run.point_ms, run.split_brains) = (Some(old_ms), Some(1)))
            .unwrap();
        finish(&mut world, &job, |run| run.problems.push("unreachable".into())).unwrap();
        assert_eq!(warnings(&mut world), codes);
        assert!(ask(&mut world, ADMIN, &FullStatus {}).unwrap().text().contains("is 2d old"));
        finish(&mut world, &job, |run| {
            (run.point_ms, run.split_brains) = (Some(u64::MAX), Some(0))
        })
        .unwrap();
        assert!(warnings(&mut world).is_empty());
    }
}

#[test]
fn only_an_administrator_gets_the_secret_of_a_remote() {
    let (mut world, _) = world_with(Kind::Backup);
    let (get, rm) = (GetRemote::new(id(Kind::Backup)), RmRemote::new(id(Kind::Backup)));
    world.ok(
        json!({"prefix": "auth get-or-create", "entity": "client.a", "caps": {"mon": "allow rw"}}),
    );
    assert!(ask(&mut world, "client.a", &get).is_err());
    assert!(ask(&mut world, "client.a", &daily(Kind::Backup)).is_err());
    assert_eq!(ask(&mut world, "client.a", &LsRemotes::default()).unwrap()[0].secret, "");
    assert_eq!(ask(&mut world, ADMIN, &get).unwrap().secret, "hunter2");
    let log = json!(ask(&mut world, ADMIN, &audit::Ls::default()).unwrap()).to_string();
    assert!(log.contains("/mnt") && !log.contains("hunter2"), "{log}");

    let state = Service::decode(world.mon(0).state_bytes()).unwrap();
    let on_osds = state.essentials().support;
    assert_eq!((state.support.remotes.len(), on_osds.remotes.len(), on_osds.jobs.len()), (1, 0, 1));

    assert!(ask(&mut world, ADMIN, &rm).unwrap_err().contains("nacre job rm backup/a"));
    ask(&mut world, ADMIN, &Rm::new(id(Kind::Backup))).unwrap();
    ask(&mut world, ADMIN, &rm).unwrap();
    assert!(ask(&mut world, ADMIN, &daily(Kind::Backup)).unwrap_err().contains("add it first"));
}

#[test]
fn jobs_and_remotes_need_level_3() {
    let mut old = World::at_level(1, 1, Level::new(2));
    old.elect();
    let remote = Remote::new(id(Kind::Backup), String::new(), String::new());
    for refused in [ask(&mut old, ADMIN, &remote), ask(&mut old, ADMIN, &daily(Kind::Backup))] {
        assert!(refused.unwrap_err().contains("nacre upgrade finish"));
    }
}
