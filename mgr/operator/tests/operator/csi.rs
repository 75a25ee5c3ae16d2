//! The rendered CSI driver: sidecars that fit the installed CRDs, and node pods that stay in place.

use nacre_operator::render::Context;
use nacre_operator::render::csi::{Options, objects};
use serde_json::{Value, json};

fn rendered(component: &str, spec: Value, options: &Options) -> Value {
    let spec = &serde_json::from_value(spec).unwrap();
    let context = Context { namespace: "storage", rook: true, spec };
    let mut all = objects(&context, "image", options).into_iter();
    all.find(|object| object["metadata"]["name"] == context.name(component)).unwrap()
}

#[test]
fn each_driver_name_gets_only_the_sidecars_whose_crds_exist() {
    for (snapshots, group_snapshots, expected) in
        [(false, false, [3, 0, 0]), (true, false, [3, 3, 0]), (true, true, [3, 3, 3])]
    {
        let options = Options { snapshots, group_snapshots, ..Options::default() };
        let controller = rendered("csi-controller", json!({}), &options).to_string();
        let words = ["/csi-provisioner:", "/csi-snapshotter:", "CSIVolumeGroupSnapshot=true"];
        assert_eq!(words.map(|word| controller.matches(word).count()), expected);
    }
}

#[test]
fn placement_evicts_no_node_pod_and_keepers_are_never_rolled() {
    let options = Options::default();
    let placed = json!({"placement": {"nodeSelector": {"a": "b"}, "tolerations": [{"key": "c"}]}});
    for component in ["csi-node", "csi-keeper"] {
        let plain = rendered(component, json!({}), &options);
        assert_eq!(rendered(component, placed.clone(), &options), plain);
    }
    let keeper = rendered("csi-keeper", placed, &options);
    assert_eq!(keeper["spec"]["updateStrategy"]["type"], "OnDelete");
}
