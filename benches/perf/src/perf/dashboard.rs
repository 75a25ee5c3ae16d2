//! The dashboard of a monitor with 1,000 OSDs and 10,000 images: page times, the monitor's command
//! latency beside 64 viewers, and its memory after many page views.

mod fleet;
mod viewer;

use super::meter::resident_mib;
use super::versus::mean_ratio;
use super::{Args, median};
use nacre_admin::osd::Stat;
use nacre_client::image::CreateOptions;
use nacre_net::client::connect;
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use nacre_tests::cluster::{Cluster, wait_for};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use viewer::Viewer;

const IMAGES: usize = 10_000;
const VIEWERS: u32 = 64;
/// As the dashboard's script has it.
const REFRESH: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(120);
const PAGES: [&str; 10] =
    ["", "hosts", "pools", "images", "filesystems", "buckets", "pgs", "latency", "access", "log"];

pub fn run(args: &Args) -> anyhow::Result<()> {
    let cluster = Cluster::up(&["--size", "2G", "--fs"])?;
    let admin = Credentials::load(&cluster.dir().join("admin.nacre"))?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    cluster.nacre(&["s3", "user", "create", "bench"])?;
    block_on(create_images(admin.clone()))??;
    fleet::start(admin.clone())?;
    wait_for("reports of all PGs", TIMEOUT, || {
        let pgs = cluster.json(&["status"])?["pgmap"].take();
        Ok(pgs["pgs_by_state"][0]["count"] == pgs["num_pgs"])
    })?;
    print!("{}", cluster.nacre(&["status"])?);

    let memory = || resident_mib(cluster.pid("mon.a")?);
    let unwatched = memory()?;
    let mut viewer = Viewer::login(&cluster, &admin)?;
    page_times(&mut viewer)?;
    beside_viewers(args, &cluster, &admin)?;
    let watched = memory()?;
    println!("the monitor has {unwatched:.0} MiB before the first login, and {watched:.0} MiB now");
    for (done, page) in (1..=args.views).zip(PAGES.iter().cycle()) {
        viewer.get(page)?;
        if done % args.views.div_ceil(10) == 0 {
            println!("{:+.1} MiB after {done} more page views", memory()? - watched);
        }
    }
    Ok(())
}

async fn create_images(admin: Credentials) -> anyhow::Result<()> {
    let connection = connect(admin, TIMEOUT).await?;
    let pool = connection.cluster().pool("rbd").await?;
    for number in 0..IMAGES {
        pool.create_image(&format!("vm-{number}"), CreateOptions::new(10 << 30)).await?;
    }
    Ok(())
}

fn millis_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1e3
}

fn p99(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() * 99 / 100]
}

/// The views are spread over several refreshes of the cache.
fn page_times(viewer: &mut Viewer) -> anyhow::Result<()> {
    let mut results = PAGES.map(|page| (page, Vec::new(), 0));
    for _ in 0..40 {
        for (page, times, bytes) in &mut results {
            let began = Instant::now();
            *bytes = viewer.get(page)?.len();
            times.push(millis_since(began));
            sleep(Duration::from_millis(40));
        }
    }
    for (page, mut times, bytes) in results {
        let first = times.remove(0);
        let slowest = times.iter().copied().fold(0.0, f64::max);
        let median = median(times);
        println!(
            "/{page:12} first {first:6.1} ms, then median {median:5.1}, slowest {slowest:6.1}; {bytes} bytes"
        );
    }
    viewer.expect("hosts", "1,000 OSDs")?;
    viewer.expect("images", "10,000 images")
}

fn beside_viewers(args: &Args, cluster: &Cluster, admin: &Credentials) -> anyhow::Result<()> {
    let viewers = (0..VIEWERS).map(|_| Viewer::login(cluster, admin));
    let mut viewers = viewers.collect::<anyhow::Result<Vec<Viewer>>>()?;
    let (mut all, mut pairs) = ([Vec::new(), Vec::new()], Vec::new());
    let commands = || block_on(command_times(admin.clone(), args.seconds))?;
    for _ in 0..args.rounds {
        let is_over = &AtomicBool::new(false);
        let with = thread::scope(|scope| {
            let views = viewers
                .iter_mut()
                .zip(0..)
                .map(|(viewer, number)| scope.spawn(move || watch(viewer, number, is_over)));
            let (views, times) = (views.collect::<Vec<_>>(), commands());
            is_over.store(true, Relaxed);
            views
                .into_iter()
                .try_for_each(|view| view.join().expect("a viewer panicked"))
                .and(times)
        })?;
        let round = [with, commands()?];
        pairs.push(round.clone().map(median));
        all.iter_mut().zip(round).for_each(|(all, times)| all.extend(times));
    }
    for (count, times) in [VIEWERS, 0].into_iter().zip(all) {
        let (p50, p99) = (median(times.clone()), p99(times));
        println!("a command beside {count:2} viewers: p50 {p50:.2} ms, p99 {p99:.2} ms");
    }
    let (ratio, error) = mean_ratio(&pairs);
    println!("ratio of the medians, with standard error: {ratio:.2} +- {error:.2}");
    Ok(())
}

fn watch(viewer: &mut Viewer, number: u32, is_over: &AtomicBool) -> anyhow::Result<()> {
    sleep(REFRESH * number / VIEWERS);
    while !is_over.load(Relaxed) {
        viewer.get(PAGES[number as usize % PAGES.len()])?;
        sleep(REFRESH);
    }
    Ok(())
}

async fn command_times(admin: Credentials, seconds: f64) -> anyhow::Result<Vec<f64>> {
    let connection = connect(admin, TIMEOUT).await?;
    connection.cluster().ask(&Stat {}).await?;
    let (end, mut times) = (Instant::now() + Duration::from_secs_f64(seconds), Vec::new());
    while Instant::now() < end {
        let began = Instant::now();
        connection.cluster().ask(&Stat {}).await?;
        times.push(millis_since(began));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    connection.shutdown().await;
    Ok(times)
}
