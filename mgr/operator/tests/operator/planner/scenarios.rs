//! What the planner does and reports in particular situations.

use anyhow::Result;
use nacre_operator::planner::{Plan, Progress, Workload};
use nacre_operator::report::DiskState;
use nacre_operator::resources::{Kind, Phase};

use super::events::Event;
use super::world::World;

fn ready(nodes: usize) -> Result<World> {
    let mut world = World::new(1, nodes);
    world.converge()?;
    Ok(world)
}

#[track_caller]
fn assert_status(status: &Progress, phase: Phase, words: &str) {
    assert!(status.phase == phase && status.message.contains(words), "{status:?}");
}

fn running_on(world: &World, node: &str) -> usize {
    world.pods.values().filter(|pod| pod.is_running && pod.node.as_deref() == Some(node)).count()
}

#[test]
fn more_replicas_than_nodes_fail_until_a_node_joins() -> Result<()> {
    let mut world = ready(3)?;
    world.desired.pools.get_mut("rbd").unwrap().spec.as_mut().unwrap().replicated.size = 4;
    let status = &world.run(5)?.resources[&(Kind::BlockPool, "rbd".into())];
    assert_status(status, Phase::Failure, "needs 4 nodes with OSDs, but there are 3");
    assert_eq!(world.storage.pools["rbd"].size, 3);
    world.add_node();
    world.converge()?;
    assert_eq!(world.storage.pools["rbd"].size, 4);
    Ok(())
}

#[test]
fn every_disk_has_an_osd_or_a_reason() -> Result<()> {
    let mut world = ready(3)?;
    world.desired.cluster.storage.device_filter = Some("disk[12]".into());
    for event in [Event::DiskWithData, Event::ForeignOsd, Event::BlankDisk] {
        world.happen(event, 0);
    }
    let disks = world.run(10)?.disks;
    assert_eq!((disks.len(), disks.iter().filter_map(|disk| disk.osd).count()), (6, 3));
    for (disk, words) in disks[1..].iter().zip(["ext4", "another cluster", "does not select"]) {
        assert!(disk.reason.as_ref().unwrap().contains(words), "{disk:?}");
    }
    assert_eq!(world.machines["n0"].contents.disks[3].state, DiskState::Blank);
    Ok(())
}

#[test]
fn the_data_directory_of_another_cluster_prevents_the_bootstrap() -> Result<()> {
    let mut world = World::new(1, 4);
    world.machine("n1").contents.data_dir.fsid = Some("theirs".into());
    assert_status(&world.run(20)?.cluster, Phase::Failure, "on n1 belongs to cluster theirs");
    assert!(world.records.monitors.is_empty());
    Ok(())
}

#[test]
fn a_lost_administrator_secret_does_not_start_a_new_cluster() -> Result<()> {
    let mut world = ready(3)?;
    world.records.fsid = None;
    assert_status(&world.run(5)?.cluster, Phase::Failure, "restore the Secret");
    Ok(())
}

#[test]
fn a_lost_monitor_is_replaced_once_there_is_a_node_for_it() -> Result<()> {
    let mut world = ready(3)?;
    world.happen(Event::NodeStops, 0);
    assert_status(&world.run(20)?.cluster, Phase::Progressing, "add nodes");
    world.add_node();
    world.run(30)?;
    assert!(world.storage.monitors.keys().eq(["b", "c", "d"]) && world.votes("d"));
    Ok(())
}

#[test]
fn nodes_drain_one_at_a_time() -> Result<()> {
    let mut world = ready(3)?;
    world.happen(Event::BlankDisk, 0);
    world.converge()?;
    world.happen(Event::Drain, 0);
    world.run(10)?;
    assert!(world.storage.in_maintenance);
    world.happen(Event::Drain, 1);
    world.run(30)?;
    assert!(!world.storage.in_maintenance, "the maintenance timeout has passed");
    assert_eq!([running_on(&world, "n0"), running_on(&world, "n1")], [0, 2]);
    world.machine("n0").is_cordoned = false;
    world.run(30)?;
    assert_eq!([running_on(&world, "n0"), running_on(&world, "n1")], [3, 0]);
    Ok(())
}

#[test]
fn a_bad_image_stops_one_daemon() -> Result<()> {
    let mut world = ready(4)?;
    world.happen(Event::BadImage, 0);
    assert_status(&world.run(100)?.cluster, Phase::Progressing, "for mon.a to start");
    assert!(world.pods.keys().filter(|it| !world.runs(it)).eq([&Workload::Mon("a".into())]));
    world.repair();
    world.converge()
}

#[test]
fn a_drain_continues_after_a_round_without_a_quorum() -> Result<()> {
    let mut world = ready(3)?;
    world.happen(Event::BlankDisk, 0);
    world.converge()?;
    world.happen(Event::Drain, 0);
    let id = *world.records.osds.iter().find(|(_, osd)| osd.node == "n0").unwrap().0;
    world.pods.get_mut(&Workload::Osd(id)).unwrap().is_running = false;
    world.records.budgets = Some(Default::default());
    world.run(10)?;
    assert_eq!(running_on(&world, "n0"), 0);
    Ok(())
}

#[test]
fn two_replicas_block_a_drain_and_need_consent_for_an_upgrade() -> Result<()> {
    let mut world = ready(3)?;
    world.desired.pools.get_mut("rbd").unwrap().spec.as_mut().unwrap().replicated.size = 2;
    world.image += 1;
    assert_status(&world.run(40)?.cluster, Phase::Progressing, "would pause I/O in rbd");
    world.desired.cluster.skip_upgrade_checks = true;
    assert!(world.run(60)?.is_rolled_out);
    world.happen(Event::Drain, 0);
    world.run(10)?;
    assert!(world.records.osds.keys().all(|id| world.runs(&Workload::Osd(*id))));
    Ok(())
}

#[test]
fn an_upgrade_stops_no_daemon_that_could_not_be_scheduled_again() -> Result<()> {
    let mut world = ready(3)?;
    world.happen(Event::Taint, 0);
    world.image += 1;
    assert_status(&world.run(20)?.cluster, Phase::Progressing, "the taint reserved of n0");
    assert_eq!(running_on(&world, "n0"), 2);
    Ok(())
}

#[test]
fn restarts_of_the_operator_do_not_undo_the_replacement_of_a_monitor() -> Result<()> {
    let mut world = ready(4)?;
    world.happen(Event::NodeStops, 1);
    for _ in 0..30 {
        world.run(1)?;
        if world.records.monitors.contains_key("d") {
            world.happen(Event::OperatorRestarts, 0);
        }
    }
    assert!(world.storage.monitors.keys().eq(["a", "c", "d"]) && world.votes("d"));
    assert_eq!(world.history.iter().filter(|step| step.starts_with("AddMon")).count(), 1);
    Ok(())
}

/// Attaches a copy of the disk of `n0` to a node. Returns the id of its OSD.
fn copy_disk(world: &mut World, node: &str) -> u32 {
    let state = world.machines["n0"].contents.disks[0].state.clone();
    world.add_disk(node, state);
    *world.records.osds.iter().find(|(_, osd)| osd.node == "n0").unwrap().0
}

/// Adds a blank disk to `n0`, after which the operator must mark the old OSD out.
fn replace_disk(world: &mut World, id: u32) -> Result<()> {
    world.happen(Event::BlankDisk, 0);
    // In the model, a restart also resets the timeout after which the monitors mark it out.
    for _ in 0..10 {
        world.happen(Event::OperatorRestarts, 0);
        world.run(5)?;
    }
    assert!(world.history.iter().any(|step| step.starts_with(&format!("MarkOut({id})"))));
    world.converge()
}

#[track_caller]
fn assert_last_disk_is_unused(plan: &Plan, node: &str, words: &str) {
    let disk = plan.disks.iter().rfind(|disk| disk.node == node).unwrap();
    assert!(disk.osd.is_none() && disk.reason.as_ref().unwrap().contains(words), "{disk:?}");
}

#[test]
fn a_failed_disk_is_replaced_although_a_copy_of_it_is_attached() -> Result<()> {
    let mut world = ready(3)?;
    let id = copy_disk(&mut world, "n1");
    assert_last_disk_is_unused(&world.run(3)?, "n1", "outdated copy");
    world.machine("n0").contents.disks.clear();
    world.happen(Event::OperatorRestarts, 0);
    let plan = world.run(6)?;
    assert_last_disk_is_unused(&plan, "n1", "outdated copy");
    assert_status(&plan.cluster, Phase::Progressing, "is missing on n0");
    replace_disk(&mut world, id)?;
    assert_last_disk_is_unused(&world.run(1)?, "n1", "which was removed");
    assert!(!world.history.iter().any(|step| step.starts_with("AdoptOsd")));
    Ok(())
}

#[test]
fn a_disk_can_move_to_a_node_from_which_its_copy_was_removed() -> Result<()> {
    let mut world = ready(4)?;
    let id = copy_disk(&mut world, "n1");
    world.run(3)?;
    world.machine("n1").contents.disks.pop();
    world.run(3)?;
    copy_disk(&mut world, "n1");
    world.machine("n0").contents.disks.clear();
    world.run(10)?;
    assert_eq!(world.records.osds[&id].node, "n1");
    world.converge()
}

#[test]
fn an_osd_is_not_moved_to_one_of_several_disks_with_its_label() -> Result<()> {
    let mut world = ready(3)?;
    let id = copy_disk(&mut world, "n0");
    assert_last_disk_is_unused(&world.run(3)?, "n0", "also has osd");
    copy_disk(&mut world, "n1");
    copy_disk(&mut world, "n2");
    world.machine("n0").contents.disks.clear();
    assert_last_disk_is_unused(&world.run(10)?, "n1", "several disks");
    assert_eq!(world.records.osds[&id].node, "n0");
    Ok(())
}

#[test]
fn an_osd_that_was_moved_to_an_outdated_copy_is_replaced_on_its_former_node() -> Result<()> {
    let mut world = ready(3)?;
    let id = copy_disk(&mut world, "n1");
    world.machine("n0").contents.disks.clear();
    world.outdated_osd = Some(world.records.osds[&id].uuid.clone());
    assert_status(&world.run(10)?.cluster, Phase::Progressing, "has not started on n1");
    world.machine("n1").contents.disks.pop();
    world.happen(Event::OperatorRestarts, 0);
    assert_status(&world.run(4)?.cluster, Phase::Progressing, "is missing on n0");
    replace_disk(&mut world, id)
}

#[test]
fn osds_with_the_last_copies_stay_although_they_are_out_and_replaced() -> Result<()> {
    let mut world = ready(4)?;
    world.desired.cluster.remove_osds_if_out_and_safe_to_remove = true;
    let holders = world.copies[0].clone();
    for id in &holders {
        let node = world.records.osds[id].node.clone();
        world.machine(&node).contents.disks.clear();
        world.add_disk(&node, DiskState::Blank);
    }
    world.run(60)?;
    assert!(holders.iter().all(|id| !world.storage.osds[id].is_in), "{}", world.summary());
    assert_eq!(world.copies[0], holders);
    Ok(())
}

/// Connects a blank disk with this name to `n0` and `n1`. Returns the plan of the next round.
fn share_disk(world: &mut World, name: &str) -> Result<Plan> {
    for node in ["n0", "n1"] {
        world.add_disk(node, DiskState::Blank);
        let disk = world.machine(node).contents.disks.last_mut().unwrap();
        disk.id = format!("/dev/disk/by-id/{name}");
    }
    world.run(1)
}

#[test]
fn a_blank_disk_counts_once_by_its_wwn_but_not_by_another_name() -> Result<()> {
    let mut world = ready(3)?;
    assert_last_disk_is_unused(&share_disk(&mut world, "wwn-0x5000")?, "n1", "same WWN");
    // In the model, n1 goes on reporting it as blank, as an agent does for up to a minute.
    assert_last_disk_is_unused(&world.run(10)?, "n1", "same WWN");
    world.happen(Event::NodeStops, 0);
    assert_last_disk_is_unused(&world.run(3)?, "n1", "same WWN");
    assert_eq!(world.records.osds.len(), 4);
    world.happen(Event::NodesReturn, 0);
    share_disk(&mut world, "scsi-0QEMU_QEMU_HARDDISK_drive-scsi1")?;
    world.run(10)?;
    assert_eq!(world.records.osds.len(), 6);
    Ok(())
}

#[test]
fn an_osd_leaves_a_silent_node_only_once_that_is_deleted() -> Result<()> {
    let mut world = ready(4)?;
    let id = copy_disk(&mut world, "n1");
    copy_disk(&mut world, "n2");
    for node in ["n0", "n1", "n2"] {
        let disk = world.machine(node).contents.disks.last_mut().unwrap();
        disk.id = "/dev/disk/by-id/nvme-Linux_1".into();
        disk.links = vec![disk.id.clone(), "/dev/disk/by-id/nvme-uuid.5000".into()];
    }
    assert_last_disk_is_unused(&world.run(3)?, "n1", "reaches the same disk");
    world.happen(Event::NodeStops, 0);
    assert_status(&world.run(8)?.cluster, Phase::Progressing, "may still run on n0");
    assert_eq!(world.records.osds[&id].node, "n0");
    world.machine("n0").is_deleted = true;
    world.run(10)?;
    assert!(world.records.osds[&id].node == "n1" && world.runs(&Workload::Osd(id)));
    assert_eq!(world.history.iter().filter(|step| step.starts_with("AdoptOsd")).count(), 1);
    Ok(())
}

fn monitor_zones(world: &World) -> String {
    let zones = world.records.monitors.values().map(|it| world.layout.zones[&it.node].as_str());
    let mut zones = Vec::from_iter(zones);
    zones.sort_unstable();
    zones.concat()
}

#[test]
fn monitors_get_a_zone_each_also_if_the_labels_come_late() -> Result<()> {
    for mut world in [World::new(1, 5), ready(5)?] {
        world.set_zones("aaabc");
        world.run(100)?;
        world.converge()?;
        assert_eq!(monitor_zones(&world), "abc");
    }
    Ok(())
}

#[test]
fn placement_keeps_monitors_and_osds_off_a_node() -> Result<()> {
    let mut world = World::new(1, 4);
    world.layout.no_monitors.insert("n0".into());
    world.layout.no_osds.insert("n3".into());
    world.run(60)?;
    assert!(world.records.monitors.values().map(|it| &it.node).eq(["n1", "n2", "n3"]));
    let mut osds = Vec::from_iter(world.records.osds.values().map(|it| it.node.as_str()));
    osds.sort_unstable();
    assert_eq!(osds, ["n0", "n1", "n2"]);
    Ok(())
}
