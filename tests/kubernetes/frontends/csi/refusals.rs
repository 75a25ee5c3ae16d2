//! What is refused, and whether the refusal helps. None of this needs root.

use super::client::{BYTES, Driver, NODE, VOLUMES_MAX, files, named, raw, refused};
use nacre_csi::proto::*;
use tonic::{Code, Status};

fn words(words: &[(&str, &str)]) -> Map {
    words.iter().map(|(word, value)| (word.to_string(), value.to_string())).collect()
}

#[tokio::test]
async fn volumes_that_cannot_be() {
    let driver = Driver::start().await;
    let refuse = async |request, code| refused(driver.make(request).await, code);
    let request = CreateVolumeRequest { parameters: words(&[("pol", "x")]), ..named("a") };
    let message = refuse(request, Code::InvalidArgument).await;
    assert!(message.contains(r#"did you mean "pool""#), "{message}");
    let shared = vec![files(Mode::MultiNodeMultiWriter)];
    let request = CreateVolumeRequest { volume_capabilities: shared, ..named("a") };
    let message = refuse(request, Code::InvalidArgument).await;
    assert!(message.contains("volumeMode: Block"), "{message}");
    let read = vec![files(Mode::MultiNodeReaderOnly)];
    let request = CreateVolumeRequest { volume_capabilities: read, ..named("a") };
    refuse(request, Code::InvalidArgument).await;
    refuse(named(""), Code::InvalidArgument).await;
    refuse(named(&"x".repeat(129)), Code::InvalidArgument).await;
    let range = Some(CapacityRange { required_bytes: 2, limit_bytes: 1 });
    refuse(CreateVolumeRequest { capacity_range: range, ..named("a") }, Code::OutOfRange).await;
    let snapshot = ContentSource::Snapshot(SnapshotSource { snapshot_id: "none".into() });
    let source = Some(VolumeContentSource { r#type: Some(snapshot) });
    let request = CreateVolumeRequest { volume_content_source: source, ..named("a") };
    refuse(request, Code::NotFound).await;
    let large = words(&[("pool", &"x".repeat(4096))]);
    refuse(CreateVolumeRequest { parameters: large, ..named("a") }, Code::InvalidArgument).await;
    driver.stop().await;
}

#[tokio::test]
async fn a_name_that_means_something_else_already() {
    let driver = Driver::start().await;
    let volume = driver.create("a").await;
    let range = Some(CapacityRange { required_bytes: 2 * BYTES, limit_bytes: 0 });
    let request = CreateVolumeRequest { capacity_range: range, ..named("a") };
    let message = refused(driver.make(request).await, Code::AlreadyExists);
    assert!(message.contains(&BYTES.to_string()), "{message}");
    assert_eq!(driver.create("a").await, volume);
    driver.stop().await;
}

#[tokio::test]
async fn volumes_that_a_node_cannot_have() {
    let driver = Driver::start().await;
    let publish = async |volume: &Volume, node: &str, readonly| {
        let request = ControllerPublishVolumeRequest {
            volume_id: volume.volume_id.clone(),
            node_id: node.into(),
            volume_capability: Some(raw(Mode::SingleNodeWriter)),
            readonly,
        };
        let done: Result<ControllerPublishVolumeResponse, Status> =
            driver.call("Controller/ControllerPublishVolume", request).await;
        done.map(|published| published.publish_context)
    };
    let volume = driver.create("a").await;
    for _ in 0..2 {
        assert!(publish(&volume, NODE, false).await.unwrap().is_empty());
    }
    let message = refused(publish(&volume, "n2", false).await, Code::NotFound);
    assert!(message.contains("n2"), "{message}");
    let message = refused(publish(&volume, NODE, true).await, Code::AlreadyExists);
    assert!(message.contains("for writing"), "{message}");
    // As many as the node can have, and one more.
    let (second, third) = (driver.create("b").await, driver.create("c").await);
    assert_eq!(VOLUMES_MAX, 2);
    assert_eq!(publish(&second, NODE, true).await.unwrap(), words(&[("readOnly", "true")]));
    refused(publish(&third, NODE, false).await, Code::ResourceExhausted);
    // From one node, and from all.
    for (volume, node) in [(volume, NODE), (second, "")] {
        let request =
            ControllerUnpublishVolumeRequest { volume_id: volume.volume_id, node_id: node.into() };
        let gone: ControllerUnpublishVolumeResponse =
            driver.call("Controller/ControllerUnpublishVolume", request).await.unwrap();
        assert_eq!(gone, ControllerUnpublishVolumeResponse {});
    }
    publish(&third, NODE, false).await.unwrap();
    publish(&driver.create("d").await, NODE, false).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn what_may_be_changed_is_no_difference() {
    let driver = Driver::start().await;
    let request = CreateVolumeRequest { parameters: words(&[("deletion", "now")]), ..named("a") };
    let volume = driver.make(request.clone()).await.unwrap();
    let modify = async |mutable_parameters| {
        let volume_id = volume.volume_id.clone();
        let request = ControllerModifyVolumeRequest { volume_id, mutable_parameters };
        let done: Result<ControllerModifyVolumeResponse, Status> =
            driver.call("Controller/ControllerModifyVolume", request).await;
        done
    };
    modify(words(&[("deletion", "trash")])).await.unwrap();
    assert_eq!(driver.make(request).await.unwrap(), volume);
    let message = refused(modify(words(&[("pool", "ssd")])).await, Code::InvalidArgument);
    assert!(message.contains("deletion"), "{message}");
    driver.stop().await;
}

#[tokio::test]
async fn secrets_are_in_no_answer() {
    /// `CreateVolumeRequest` as the orchestrator sends it, and `DeleteVolumeRequest` likewise.
    #[derive(Clone, PartialEq, prost::Message)]
    struct WithSecrets {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(btree_map = "string, string", tag = "2")]
        secrets_of_removal: Map,
        #[prost(btree_map = "string, string", tag = "5")]
        secrets: Map,
    }
    let driver = Driver::start().await;
    let secret = words(&[("key", "hunter2")]);
    let request = WithSecrets {
        name: "x".repeat(500),
        secrets_of_removal: Map::new(),
        secrets: secret.clone(),
    };
    let answer = driver.call::<CreateVolumeResponse>("Controller/CreateVolume", request).await;
    assert!(!refused(answer, Code::InvalidArgument).contains("hunter2"));
    let request = WithSecrets { name: "a".into(), secrets_of_removal: secret, secrets: Map::new() };
    driver.call::<DeleteVolumeResponse>("Controller/DeleteVolume", request).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn lists_come_in_pages() {
    let driver = Driver::start().await;
    for name in ["a", "b", "c"] {
        driver.create(name).await;
    }
    let list = async |max_entries, token: &str| {
        let request = ListVolumesRequest { max_entries, starting_token: token.into() };
        driver.call::<ListVolumesResponse>("Controller/ListVolumes", request).await
    };
    let first = list(2, "").await.unwrap();
    assert_eq!(first.entries.len(), 2);
    let rest = list(0, &first.next_token).await.unwrap();
    assert_eq!((rest.entries.len(), rest.next_token.as_str()), (1, ""));
    assert!(!first.entries.contains(&rest.entries[0]));
    refused(list(0, "anything").await, Code::Aborted);
    refused(list(0, ">nowhere").await, Code::Aborted);
    refused(list(-1, "").await, Code::InvalidArgument);
    driver.stop().await;
}

#[tokio::test]
async fn calls_that_are_not_there_and_requests_that_are_too_large() {
    let driver = Driver::start().await;
    let answer = driver.call::<ProbeResponse>("Controller/Conjure", ProbeRequest {}).await;
    refused(answer, Code::Unimplemented);
    let answer = driver.make(named(&"x".repeat(1 << 20))).await;
    refused(answer, Code::OutOfRange);
    driver.create("still here").await;
    driver.stop().await;
}
