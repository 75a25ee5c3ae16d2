//! Calls that come more than once, at the same time, or end early.

use super::client::{Driver, files, named, refused};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use nacre_csi::proto::*;
use std::time::{Duration, Instant};
use tonic::Code;

const RWO: Mode = Mode::SingleNodeWriter;

#[tokio::test]
async fn ten_at_once_make_one_volume_and_mount_it_once() {
    let Some(driver) = Driver::mounting().await else { return };
    let made = join_all((0..10).map(|_| driver.create("pvc-1"))).await;
    let volume = made[0].clone();
    assert!(made.iter().all(|other| *other == volume));
    for staged in join_all((0..10).map(|_| driver.stage(&volume, files(RWO)))).await {
        staged.unwrap();
    }
    for shown in join_all((0..10).map(|_| driver.publish(&volume, files(RWO), "pod", false))).await
    {
        shown.unwrap();
    }
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
    for path in ["staged", "pod"] {
        assert_eq!(mounts.matches(&format!(" {} ", driver.text(path))).count(), 1);
    }
    for gone in join_all((0..10).map(|_| driver.unpublish(&volume, "pod"))).await {
        gone.unwrap();
    }
    for gone in join_all((0..10).map(|_| driver.unstage(&volume))).await {
        gone.unwrap();
    }
    for gone in join_all((0..10).map(|_| driver.delete(&volume))).await {
        gone.unwrap();
    }
    driver.stop().await;
}

#[tokio::test]
async fn a_caller_that_hangs_up_finds_the_work_done() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    let mut cut = Box::pin(driver.stage(&volume, files(RWO)));
    // Far enough for the request to have left, wherever that finds the driver.
    for _ in 0..100 {
        assert!((&mut cut).now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    drop(cut);
    driver.stage(&volume, files(RWO)).await.unwrap();
    driver.publish(&volume, files(RWO), "pod", false).await.unwrap();
    driver.unpublish(&volume, "pod").await.unwrap();
    driver.unstage(&volume).await.unwrap();
    driver.delete(&volume).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_keeps_nobody_for_long() {
    let driver = Driver::start().await;
    driver.silence(true);
    let began = Instant::now();
    let list = ListVolumesRequest::default();
    let (made, listed, probed) = tokio::join!(
        driver.make(named("pvc-1")),
        driver.call::<ListVolumesResponse>("Controller/ListVolumes", list),
        driver.call::<ProbeResponse>("Identity/Probe", ProbeRequest {}),
    );
    assert!(began.elapsed() < Duration::from_secs(15), "callers give up after 15 s");
    let message = refused(made, Code::Unavailable);
    assert!(message.contains("creating volume pvc-1"), "{message}");
    refused(listed, Code::Unavailable);
    assert_eq!(probed.unwrap().ready, Some(true));
    driver.silence(false);
    driver.create("pvc-1").await;
    let list = ListVolumesRequest::default();
    let listed: ListVolumesResponse = driver.call("Controller/ListVolumes", list).await.unwrap();
    assert_eq!(listed.entries.len(), 1);
    driver.stop().await;
}
