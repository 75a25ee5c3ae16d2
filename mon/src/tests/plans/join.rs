//! What `host plan` predicts, compared with what new OSDs then receive.

use super::fleet::Fleet;
use nacre_admin::plan::Forecast;
use serde_json::{Value, json};

const TIB: u64 = 1 << 40;

fn host_plan(names: &[&str], disk_bytes: &[u64]) -> Value {
    json!({"prefix": "host plan", "names": names, "disk_bytes": disk_bytes, "device_class": "ssd"})
}

#[test]
fn new_hosts_and_disks_move_what_was_predicted() {
    let cases: [(u32, u32, &[&str], usize); 4] =
        [(5, 1, &["new"], 1), (4, 2, &["new"], 2), (3, 2, &["h0"], 1), (1, 3, &["h1", "h2"], 1)];
    for (hosts, osds, names, disks) in cases {
        let mut fleet = Fleet::new(hosts, osds, &[(128, 2 << 30)]);
        fleet.usable_bytes = TIB / 10 * 9;
        fleet.step();
        let before = fleet.world.mon(0).state_bytes();
        let reply = fleet.world.ok(host_plan(names, &vec![fleet.usable_bytes; disks]));
        let plan: Forecast = serde_json::from_value(reply).unwrap();
        assert!(fleet.world.mon(0).state_bytes() == before);
        assert_eq!(plan.warnings.concat().contains("one replica per host"), hosts == 1);
        for name in names.repeat(disks) {
            fleet.world.add_osd(name);
        }
        let moved: u64 = fleet.settle().values().sum();
        println!("{hosts} x {osds}: predicted {}, moved {moved}", plan.bytes);
        assert!(moved > 0 && plan.bytes.abs_diff(moved) <= moved / 50);
    }
}

#[test]
fn disks_that_cannot_join_are_refused() {
    let mut fleet = super::fleet();
    fleet.refuses(host_plan(&["new"], &[4]), "such as 4T");
    fleet.refuses(host_plan(&["new"], &[TIB; 257]), "1 to 256 disks");
    fleet.refuses(host_plan(&["default"], &[TIB]), "cannot add a disk to 'default'");
}
