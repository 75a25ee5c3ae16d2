//! Rendered objects: valid for Kubernetes, consistent with each other, and least privileged.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use nacre_operator::render::{self, Context};
use nacre_operator::resources::{ClusterSpec, GatewaySpec};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn spec() -> ClusterSpec {
    let spec = json!({
        "network": {"hostNetwork": true},
        "placement": {
            "nodeSelector": {"role": "storage"},
            "tolerations": [{"key": "storage", "operator": "Exists"}],
        },
        "annotations": {"all": {"team": "all"}, "osd": {"team": "disks"}},
        "resources": {"osd": {"limits": {"memory": "4Gi"}}},
    });
    serde_json::from_value(spec).unwrap()
}

fn context(spec: &ClusterSpec) -> Context<'_> {
    Context { namespace: "storage", rook: false, spec }
}

fn gateway() -> GatewaySpec {
    GatewaySpec { secure_port: Some(443), ..GatewaySpec::default() }
}

fn long_name(end: &str) -> String {
    "node.".repeat(20) + end
}

fn workloads(context: &Context<'_>) -> Vec<Value> {
    vec![
        render::agent(context, "image", None),
        render::mon(context, "image", "a", "one"),
        render::mon(context, "image", "b", "two"),
        render::osd(context, "image", 0, "u0", &long_name("one"), "/dev/sdb"),
        render::osd(context, "image", 1, "u1", &long_name("two"), "/dev/sdb"),
        render::mds(context, "image", "fs", "fs-a", None),
        render::mds(context, "image", "other", "other-a", None),
        render::s3(context, "image", "store", "pool", &gateway()),
        render::dashboard(context, "image"),
        render::toolbox(context, "image"),
    ]
}

/// The short names of the workloads whose pod template satisfies `test`.
fn names(context: &Context<'_>, test: impl Fn(&Value) -> bool) -> String {
    let all = workloads(context);
    let found = all.iter().filter(|one| test(&one["spec"]["template"]));
    let names: Vec<_> = found.map(|one| one["metadata"]["name"].as_str().unwrap()).collect();
    names.join(" ").replace("nacre-", "")
}

fn has_labels(pod: &Value, labels: &Value) -> bool {
    labels.as_object().unwrap().iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value)
}

/// Kubernetes's own types drop unknown fields, so a misspelled one makes a difference.
fn assert_valid<T: Serialize + DeserializeOwned>(object: &Value) {
    assert_eq!(json!(serde_json::from_value::<T>(object.clone()).unwrap()), *object);
}

#[test]
fn each_workload_is_valid_and_selects_only_its_own_pods() {
    for spec in [spec(), ClusterSpec::default()] {
        let context = context(&spec);
        for object in workloads(&context) {
            match object["kind"].as_str() {
                Some("DaemonSet") => assert_valid::<DaemonSet>(&object),
                _ => assert_valid::<Deployment>(&object),
            }
            let labels = &object["spec"]["selector"]["matchLabels"];
            let selected = names(&context, |pod| has_labels(pod, labels));
            assert_eq!(object["metadata"]["name"], context.name(&selected));
        }
    }
}

#[test]
fn a_separate_probe_leaves_the_daemon_its_port() {
    let spec = spec();
    let mut osd = render::osd(&context(&spec), "image", 1, "u1", "one", "/dev/sdb");
    render::separate_probe(&mut osd);
    assert_valid::<Deployment>(&osd);

    let container = &osd["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["readinessProbe"]["tcpSocket"]["port"], 21801);
    for argument in ["--port=6801", "--probe-port=21801"] {
        assert!(container["args"].as_array().unwrap().contains(&argument.into()), "{container}");
    }
}

#[test]
fn each_service_leads_to_the_port_of_its_pods() {
    for ssl in [false, true] {
        let mut spec = spec();
        spec.dashboard.ssl = ssl;
        let context = context(&spec);
        for (service, expected, number) in [
            (render::mon_service(&context, "a"), "mon-a", 6789),
            (render::metrics_service(&context), "mon-a mon-b", 6789),
            (render::s3_service(&context, "store", &gateway()), "s3-store", 443),
            (render::dashboard_service(&context), "dashboard", if ssl { 8443 } else { 7000 }),
        ] {
            assert_valid::<Service>(&service);
            let port = &service["spec"]["ports"][0];
            assert_eq!(port["port"], number);
            let option =
                json!(format!("--port={}", port.get("targetPort").unwrap_or(&port["port"])));
            let selected = names(&context, |pod| {
                let arguments = pod["spec"]["containers"][0]["args"].as_array().unwrap();
                has_labels(pod, &service["spec"]["selector"]) && arguments.contains(&option)
            });
            assert_eq!(selected, expected);
        }
    }
}

#[test]
fn a_budget_exempts_exactly_one_node() {
    let spec = spec();
    let context = context(&spec);
    assert_eq!(render::node_label(&long_name("one")).len(), 63);
    for (budget, expected) in [
        (render::mon_budget(&context, 1), "mon-a mon-b"),
        (render::s3_budget(&context, "store"), "s3-store"),
        (render::mds_budget(&context, "fs"), "mds-fs-a"),
        (render::osd_budget(&context, None, 1), "osd-0 osd-1"),
        (render::osd_budget(&context, Some(&long_name("one")), 0), "osd-1"),
    ] {
        assert_valid::<PodDisruptionBudget>(&budget);
        let selector = &budget["spec"]["selector"];
        let exempt = json!({render::NODE_LABEL: selector["matchExpressions"][0]["values"][0]});
        let selected = names(&context, |pod| {
            let is_exempt = selector.get("matchExpressions").is_some() && has_labels(pod, &exempt);
            has_labels(pod, &selector["matchLabels"]) && !is_exempt
        });
        assert_eq!(selected, expected);
    }
}

#[test]
fn pods_get_their_settings_and_no_more_privileges_than_they_need() {
    let spec = spec();
    let with = |text: &str| names(&context(&spec), |pod| pod.to_string().contains(text));
    let (all, daemons) = (with(""), "mon-a mon-b osd-0 osd-1 mds-fs-a mds-other-a");
    for (text, expected) in [
        (r#""privileged":true"#, "agent osd-0 osd-1"),
        ("Unconfined", "agent osd-0 osd-1"),
        ("hostPath", "agent mon-a mon-b osd-0 osd-1"),
        (r#""runAsUser":0"#, "agent mon-a mon-b osd-0 osd-1"),
        (r#""automountServiceAccountToken":false"#, &all),
        ("nacre-admin", "tools"),
        ("--destroy", ""),
        (r#""hostNetwork":true"#, daemons),
        (r#""key":"storage""#, &all),
        (r#""role":"storage""#, "agent mds-fs-a mds-other-a s3-store dashboard tools"),
        ("tolerationSeconds", "mds-fs-a mds-other-a s3-store dashboard tools"),
        (r#""team":"#, &all),
        (r#""team":"disks""#, "osd-0 osd-1"),
        ("nacre.io/lost", "agent mon-a mon-b osd-0 osd-1"),
        ("4Gi", "osd-0 osd-1"),
    ] {
        assert_eq!(with(text), expected, "{text}");
    }
}

#[test]
fn the_alert_rules_select_the_job_of_the_service_monitor() {
    let spec = spec();
    let monitor = render::service_monitor(&context(&spec), "fsid");
    let job = monitor["spec"]["endpoints"][0]["relabelings"][0]["replacement"].as_str().unwrap();
    let rules = render::prometheus_rule(&context(&spec));
    let mut alerts = rules["spec"]["groups"][1]["rules"].as_array().unwrap().iter();
    let alert = alerts.find(|rule| rule["alert"] == "NacreUnreachable").unwrap();
    assert!(alert["expr"].as_str().unwrap().contains(&format!("job=~\"{job}.*\"")));
}

#[test]
fn prometheus_can_select_by_the_labels_of_the_spec() {
    let mut spec = spec();
    spec.monitoring.labels =
        ["role", render::MANAGED_BY_LABEL].map(|key| (key.into(), "own".into())).into();
    let rule = render::prometheus_rule(&Context { rook: true, ..context(&spec) });
    let expected = json!({"role": "own", "prometheus": "rook-prometheus", render::MANAGED_BY_LABEL: render::MANAGER});
    assert!(has_labels(&rule, &expected), "{}", rule["metadata"]);
}
