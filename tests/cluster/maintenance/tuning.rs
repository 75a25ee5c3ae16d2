//! Commands that adjust placement and limits.

use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, says};

#[test]
fn each_command_changes_or_shows_what_it_names() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "4", "--size", "1G"])?;
    let typed = |line: &str| cluster.nacre(&line.split(' ').collect::<Vec<_>>());
    let shown = |line: &str| {
        Ok::<_, anyhow::Error>(cluster.json(&line.split(' ').collect::<Vec<_>>())?.to_string())
    };
    typed("pool create rbd --pg-num 1")?;
    typed("crush create-rule spare")?;
    for (change, question, expected) in [
        ("osd set-full-ratio 0.97", "osd dump", r#""full_ratio":0.97"#),
        ("osd set-backfillfull-ratio 0.93", "osd dump", r#""backfillfull_ratio":0.93"#),
        ("osd set-nearfull-ratio 0.7", "osd dump", r#""nearfull_ratio":0.7"#),
        ("pg upmap 1.0 2 1 0", "osd map rbd o", r#""up":[2,1,0]"#),
        ("pg upmap-items 1.0 0 3", "osd dump", r#""from":0"#),
        ("pg rm-upmap-items 1.0", "osd dump", r#""pg_upmap_items":[]"#),
        ("pg rm-upmap 1.0", "osd dump", r#""pg_upmap":[]"#),
        ("balancer off", "balancer status", r#""active":false"#),
        ("balancer on", "balancer status", r#""active":true"#),
        ("osd primary-affinity 1 0.5", "osd dump", r#""primary_affinity":0.5"#),
        ("crush add-bucket r1 rack root=default", "osd tree", r#""name":"r1""#),
        ("crush move dev-1 rack=r1", "osd find 1", r#""rack":"r1""#),
        ("crush set-device-class nvme 3", "osd tree", r#""device_class":"nvme""#),
        ("crush rm-rule spare", "crush show", r#""replicated_rule"}]"#),
    ] {
        typed(change)?;
        says(&shown(question)?, &[expected])?;
    }
    says(&typed("config describe osd_scrub_auto_repair")?, &["checksums"])
}
