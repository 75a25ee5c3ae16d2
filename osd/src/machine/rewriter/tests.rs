//! The order in which PGs are walked.

use crate::Osd;
use crate::objects::ops::testing::ModelStore;
use crate::testing::{Cluster, PG, object};
use nacre_types::OsdId;

const OSD: OsdId = OsdId(0);

/// One OSD with 2,000 bytes, in so many objects that each PG takes several units.
fn cluster(pg_num: u32) -> Cluster {
    let mut c = Cluster::new(1, 1, pg_num);
    for n in 0..200 {
        c.write(&object(&format!("o{n}")), 0, vec![1; 10]);
    }
    c.settle();
    c
}

fn osd(c: &mut Cluster) -> &mut Osd<ModelStore> {
    c.osds.get_mut(&OSD).unwrap()
}

#[test]
fn a_pg_that_is_nominated_again_does_not_keep_the_others_back() {
    let mut c = cluster(4);
    let all = Vec::from_iter(c.map.pgs());
    osd(&mut c).core.shared.fragmented.extend(all);

    for _ in 0..1000 {
        osd(&mut c).core.shared.fragmented.insert(PG);
        c.turn();
    }
    assert!(osd(&mut c).core.shared.fragmented.iter().all(|&id| id == PG));
}
