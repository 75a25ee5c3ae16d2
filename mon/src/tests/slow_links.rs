//! Which links count as slow or lossy, and whose OSDs are isolated for them.

use super::harness::World;
use super::pg_counts::{reports, send, send_packet};
use super::risks::check;
use super::slow_disks::{boot_of, down};
use nacre_extension::{LinkReport, LinkSample, carrier};
use nacre_types::{Epoch, Level};
use nacre_wire::Packet;
use serde_json::json;
use std::time::Duration;

/// OSD N is on host `h(N / 2)`.
const HOSTS: [&str; 8] = ["h0", "h0", "h1", "h1", "h2", "h2", "h3", "h3"];

const SOUND: LinkSample = LinkSample {
    osd: 0,
    is_cluster_network: false,
    probes: 50,
    losses: 0,
    rtt_us: Some(200),
    speed_mbit: Some(900),
};
const LOSSY: LinkSample = LinkSample { losses: 1, ..SOUND };
const SLOW: LinkSample = LinkSample { speed_mbit: Some(20), ..SOUND };
const DELAYED: LinkSample = LinkSample { rtt_us: Some(50_000), ..SOUND };

fn world(hosts: &[&str]) -> World {
    let mut world = World::at_level(1, 1, Level::NEWEST);
    world.elect();
    for host in hosts {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 16}));
    world
}

/// Gives every link of one host this sample.
fn port(host: u32, sample: LinkSample) -> impl Fn(u32, u32) -> LinkSample {
    move |a, b| if [a, b].contains(&host) { sample } else { SOUND }
}

fn run(world: &mut World, seconds: u32, link: impl Fn(u32, u32) -> LinkSample) -> Vec<u32> {
    run_busy(world, seconds, 0, link)
}

/// For so many seconds, OSDs report what `link` says of two hosts, the lower first. OSDs that are
/// down ask to boot. Returns those that are down at the end.
fn run_busy(
    world: &mut World,
    seconds: u32,
    traffic_mbit: u32,
    link: impl Fn(u32, u32) -> LinkSample,
) -> Vec<u32> {
    for _ in 0..seconds {
        for osd in down(world) {
            let boot = boot_of(world, osd);
            send(world, osd, boot);
        }
        let all = reports(world, |_, _, _| {});
        let count = all.len() as u32;
        for stats in all {
            let own = stats.osd;
            let sample = |osd: u32| LinkSample { osd, ..link(own.min(osd) / 2, own.max(osd) / 2) };
            let report = LinkReport { samples: (0..count).map(sample).collect(), traffic_mbit };
            let packet = carrier::attach(Packet::new(Epoch(0), stats), report, Level::NEWEST);
            send_packet(world, own, packet.unwrap());
        }
        world.run(Duration::from_secs(1));
    }
    down(world)
}

#[track_caller]
fn assert_reported(world: &mut World, words: &str) {
    let details = check(world, "LINK_SLOW");
    assert!(details.contains(words), "{details}");
}

#[test]
fn a_host_with_a_bad_port_is_isolated_until_it_has_been_sound_for_a_minute() {
    for (sample, words) in [
        (LOSSY, "loses 2.0 % of its probes"),
        (SLOW, "carries 20 Mbit/s"),
        (DELAYED, "has a round trip of 50 ms"),
    ] {
        let world = &mut world(&HOSTS);
        assert!(run(world, 4, port(1, sample)).is_empty());
        assert_eq!(check(world, "LINK_SLOW"), "");
        assert_eq!(run(world, 20, port(1, sample)), [2, 3]);
        assert_reported(world, &format!("host h1: the link between h0 and h1 {words}. Its OSDs"));
        assert_reported(world, &format!("the link between h1 and h3 {words}"));
        assert_eq!(check(world, "OSD_SLOW"), "");

        assert_eq!(run(world, 70, port(1, sample)), [2, 3]);
        assert_eq!(run(world, 50, port(1, SOUND)), [2, 3]);
        assert!(run(world, 45, port(1, SOUND)).is_empty());
        assert_eq!(check(world, "LINK_SLOW"), "");
    }
}

#[test]
fn saturation_a_slow_network_and_rare_loss_are_no_faults() {
    let congested = LinkSample { losses: 3, rtt_us: Some(80_000), ..SLOW };
    let world = &mut world(&HOSTS);
    run(world, 15, |_, _| SOUND);
    run_busy(world, 20, 200, port(1, DELAYED));
    assert_eq!(check(world, "LINK_SLOW"), "");
    run_busy(world, 30, 800, port(1, congested));
    assert_eq!(check(world, "LINK_SLOW"), "");

    run(world, 30, |_, _| LinkSample { losses: 0, ..congested });
    assert_eq!(check(world, "LINK_SLOW"), "");
    run(world, 30, port(1, LinkSample { probes: 500, ..LOSSY }));
    assert_eq!(check(world, "LINK_SLOW"), "");
}

#[test]
fn slow_probes_between_bursts_of_traffic_do_not_add_up() {
    let queued = LinkSample { rtt_us: Some(80_000), ..SLOW };
    let world = &mut world(&HOSTS);
    for _ in 0..5 {
        run_busy(world, 6, 100, port(1, queued));
        assert_eq!(check(world, "LINK_SLOW"), "");
        run_busy(world, 2, 250, port(1, queued));
    }
}

#[test]
fn loss_counts_under_traffic_that_is_far_below_the_speed_of_the_link() {
    let world = &mut world(&HOSTS);
    assert_eq!(run_busy(world, 20, 200, port(1, LOSSY)), [2, 3]);
    assert_eq!(run_busy(world, 120, 800, port(1, LOSSY)), [2, 3], "more traffic is no repair");
}

#[test]
fn a_fault_that_no_single_host_explains_is_only_reported() {
    let world = &mut world(&HOSTS);
    assert!(run(world, 30, |a, b| if a < 2 && b >= 2 { LOSSY } else { SOUND }).is_empty());
    assert_reported(world, "the link between h1 and h2 loses");
    assert!(!check(world, "LINK_SLOW").contains("host "));
}

#[test]
fn a_rack_behind_a_bad_uplink_stays_in_service_but_one_of_two_bad_ports_does_not() {
    let hosts = ["h0", "h0", "h1", "h1", "h2", "h2", "h3", "h3", "h4", "h4"];
    let world = &mut world(&hosts);
    assert_eq!(run(world, 20, |a, b| if (a, b) == (1, 4) { LOSSY } else { SOUND }), [8, 9]);
    assert!(run(world, 25, |a, b| if a < 2 && b >= 2 { LOSSY } else { SOUND }).is_empty());
    assert_eq!(run(world, 25, |a, _| if a < 2 { LOSSY } else { SOUND }), [2, 3]);
}

#[test]
fn the_wrong_end_of_a_link_is_released_when_the_fault_spreads() {
    let world = &mut world(&HOSTS);
    assert_eq!(run(world, 20, |a, b| if (a, b) == (0, 2) { SLOW } else { SOUND }), [4, 5]);
    assert_eq!(run(world, 25, port(0, SLOW)), [0, 1]);
}

#[test]
fn a_host_stays_in_service_if_its_replicas_are_needed_or_the_operator_says_so() {
    for (command, why) in [
        (
            json!({"prefix": "osd pool create", "pool": "q", "size": 2, "min_size": 1, "pg_num": 32}),
            "would have fewer than 2 replicas",
        ),
        (
            json!({"prefix": "config set", "who": "mon", "name": "mon_link_slow_isolate", "value": "false"}),
            "mon_link_slow_isolate is false",
        ),
    ] {
        let world = &mut world(&HOSTS);
        world.ok(command);
        assert!(run(world, 25, port(1, LOSSY)).is_empty());
        assert_reported(world, "host h1 is the likely cause. It stays in service because");
        assert_reported(world, why);
    }
}
