//! The files in `deploy/` and the field reference agree with the code.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nacre_operator::render::csi::Options;
use nacre_operator::resources::{Api, Kind, all_crds};
use serde_json::Value;

fn path(name: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name)
}

fn objects(name: impl AsRef<Path>) -> Vec<Value> {
    serde_saphyr::from_multiple(&fs::read_to_string(path(name)).unwrap()).unwrap()
}

#[test]
fn the_manifests_are_rendered_from_the_current_chart_and_types() {
    assert!(Command::new(path("deploy/render")).arg("--check").status().unwrap().success());
    let shipped = objects("deploy/rook/common.yaml");
    for crd in [Api::Nacre, Api::Rook].into_iter().flat_map(all_crds) {
        assert!(shipped.contains(&crd), "{} changed: run deploy/render", crd["metadata"]["name"]);
    }
}

#[test]
fn the_images_are_those_of_this_version() {
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(objects("deploy/helm/Chart.yaml")[0]["version"], version);
    for file in ["operator/operator", "rook/operator", "rook/toolbox"] {
        let pod = &objects(format!("deploy/{file}.yaml"))[0]["spec"]["template"]["spec"];
        assert_eq!(pod["containers"][0]["image"], format!("nacre:{version}"), "{file}");
    }
    let (values, defaults) = (&objects("deploy/helm/values.yaml")[0]["csi"], Options::default());
    assert_eq!(values["provisionerImage"], defaults.provisioner_image);
    assert_eq!(values["resizerImage"], defaults.resizer_image);
    assert_eq!(values["snapshotterImage"], defaults.snapshotter_image);
}

#[test]
fn helm_uninstall_removes_only_the_operator() {
    for object in objects("deploy/rook/common.yaml") {
        let metadata = &object["metadata"];
        // The namespace is not part of the chart.
        let is_operators = metadata["name"].as_str().unwrap().starts_with("rook-ceph-operator")
            || object["kind"].as_str().unwrap().starts_with("ValidatingAdmissionPolicy");
        if object["kind"] != "Namespace" && !is_operators {
            assert_eq!(metadata["annotations"]["helm.sh/resource-policy"], "keep", "{metadata}");
        }
    }
}

#[test]
fn the_examples_are_valid() {
    for (api, folder, expected) in [(Api::Nacre, "operator", 5), (Api::Rook, "rook", 6)] {
        let files = fs::read_dir(path(format!("deploy/{folder}/examples"))).unwrap();
        let mut checked = 0;
        for object in files.flat_map(|file| objects(file.unwrap().path())) {
            if let Some(kind) = Kind::ALL.into_iter().find(|kind| object["kind"] == kind.name(api))
            {
                crate::resources::check(api, kind, &object["spec"]).unwrap();
                checked += 1;
            }
        }
        assert_eq!(checked, expected);
    }
}

/// The table rows of the fields below `schema`. A mere group of fields gets no row.
fn rows(prefix: &str, schema: &Value) -> String {
    let mut text = String::new();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let kind = match field["type"].as_str().unwrap() {
            "array" => "list",
            "object" => "map",
            other => other,
        };
        if field["properties"].is_null() {
            let meaning = field["description"].as_str().unwrap();
            text += &format!("| `{prefix}{name}` | {kind} | {meaning} |\n");
        }
        text += &rows(&format!("{prefix}{name}."), field);
        text += &rows(&format!("{prefix}{name}[]."), &field["items"]);
    }
    text
}

#[test]
fn the_field_reference_is_current() {
    const MARKER: &str = "<!-- The rest is generated from mgr/operator/src/resources. -->\n";
    let file = path("docs/reference/operator.md");
    let page = fs::read_to_string(&file).unwrap();
    let mut expected = page.split_inclusive(MARKER).next().unwrap().to_owned();
    let crds = all_crds(Api::Nacre);
    let part = |index: usize, part: &str| {
        crds[index]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"][part].clone()
    };
    let kinds = crds.iter().map(|crd| crd["spec"]["names"]["kind"].as_str().unwrap().to_owned());
    let specs = kinds.zip(0..).map(|(kind, at)| (kind, part(at, "spec")));
    let (common, mut cluster) = (part(1, "status"), part(0, "status"));
    let own = cluster["properties"].as_object_mut().unwrap();
    own.retain(|name, _| common["properties"][name].is_null());
    let statuses = [("Status".to_owned(), common), ("Cluster status".to_owned(), cluster)];
    for (title, schema) in specs.chain(statuses) {
        expected += &format!("\n## {title}\n\n{}\n\n", schema["description"].as_str().unwrap());
        expected += "| Field | Type | Meaning |\n|---|---|---|\n";
        expected += &rows("", &schema);
    }
    if std::env::var_os("NACRE_UPDATE_DOCS").is_some() {
        fs::write(file, expected).unwrap();
    } else {
        assert!(page == expected, "operator.md is stale: rerun with NACRE_UPDATE_DOCS=1");
    }
}
