//! Stand-ins that bring a three-OSD cluster to 1,000 OSDs. Each has its own certificate and QUIC
//! endpoint, boots, reports its PGs as clean, and repeats a real OSD's replies. None stores data.

use super::TIMEOUT;
use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_admin::{auth, crush, osd, pool};
use nacre_client::Cluster;
use nacre_net::messenger::{Messenger, MessengerConfig, MessengerEvent};
use nacre_net::tls::{Credentials, Identity};
use nacre_types::{EntityName, Epoch, Level, OsdId};
use nacre_wire::messages::{OsdBoot, OsdStats, PgAdminReply, PgStat};
use nacre_wire::{Address, Message, Packet};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const IDS: std::ops::Range<u32> = 3..1000;
const PER_HOST: u32 = 12;
/// About 100 replicas for each OSD.
const PGS: u32 = 32_768;
const CAPACITY_BYTES: u64 = 4 << 40;
/// The default of real OSDs.
const REPORT_PERIOD: Duration = Duration::from_millis(1500);
const ROOT: &str = "fleet";

type Replies = Rc<BTreeMap<&'static str, PgAdminReply>>;

/// Returns once all are up. They run on a thread until the process ends.
pub fn start(admin: Credentials) -> anyhow::Result<()> {
    let (sender, started) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        nacre_net::reactor::block_on(async {
            let _ = sender.send(populate(admin).await);
            std::future::pending::<()>().await;
        })
    });
    started.recv()?.context("cannot start the stand-in OSDs (they need `ulimit -n 4096`)")
}

async fn populate(admin: Credentials) -> anyhow::Result<()> {
    let connection = nacre_net::client::connect(admin.clone(), TIMEOUT).await?;
    let cluster = connection.cluster();
    // Stand-ins answer no heartbeats.
    cluster.ask(&osd::Set { key: "nodown".into() }).await?;
    let mut replies = BTreeMap::new();
    for (command, arguments) in [("top", "{}"), ("stages", r#"{"pool": 999}"#)] {
        replies.insert(command, cluster.osd_admin(OsdId(0), command, arguments).await?);
    }
    let booted = stream::iter(IDS).map(|id| boot(&cluster, &admin, OsdId(id))).buffered(50);
    let fleet: Vec<Messenger> = booted.try_collect().await?;
    let (name, root) = (ROOT.to_owned(), Some(ROOT.to_owned()));
    let failure_domain = Some("host".into());
    cluster
        .ask(&crush::RuleCreate { name, root: root.clone(), failure_domain, class: None })
        .await?;
    let create =
        pool::Create { pool: ROOT.into(), pg_num: Some(PGS), rule: root, ..Default::default() };
    cluster.ask(&pool::Create { application: Some(ROOT.into()), ..create }).await?;

    let (map, mut pgs) = (cluster.osdmap().await?, BTreeMap::<_, Vec<PgStat>>::new());
    for (pg, place) in map.pgs().filter_map(|pg| Some((pg, map.pg(pg)?))) {
        let acting: Vec<u32> = place.acting.iter().map(|osd| osd.0).collect();
        pgs.entry(place.primary()).or_default().push(PgStat {
            pg: pg.as_u64(),
            state: "active+clean".into(),
            reported_epoch: map.epoch().0,
            up: acting.clone(),
            acting,
            objects: 4000,
            bytes: 16 << 30,
            ..PgStat::default()
        });
    }
    let replies = Rc::new(replies);
    for (osd, messenger) in IDS.zip(fleet) {
        let stats = OsdStats {
            osd,
            instance: 1,
            total_bytes: CAPACITY_BYTES,
            used_bytes: CAPACITY_BYTES / 100 * u64::from(30 + osd % 20),
            pgs: pgs.remove(&Some(OsdId(osd))).unwrap_or_default(),
            pg_count: 100,
            ..OsdStats::default()
        };
        tokio::task::spawn_local(serve(messenger, map.epoch(), stats, replies.clone()));
    }
    Ok(())
}

async fn boot(cluster: &Cluster, admin: &Credentials, id: OsdId) -> anyhow::Result<Messenger> {
    let uuid = format!("00000000-0000-4000-8000-{:012}", id.0);
    cluster.ask(&osd::New { uuid: uuid.clone(), id: Some(id.into()) }).await?;
    let (entity, identity) = (EntityName::Osd(id), Identity::generate()?);
    let csr = Some(identity.signing_request(&entity)?);
    let issued =
        cluster.ask(&auth::GetOrCreate { entity: entity.clone().into(), caps: None, csr }).await?;
    let cert_pem = issued.cert.context("no certificate")?;
    let credentials =
        Credentials { entity, cert_pem, key_pem: identity.key_pem(), ..admin.clone() };
    let messenger =
        Messenger::bind(MessengerConfig::new(credentials, Some("127.0.0.1:0".parse()?)))?;
    let host = format!("host-{}", id.0 / PER_HOST);
    let boot = OsdBoot {
        osd: id.0,
        uuid,
        instance: 1,
        address: messenger.local_addr().to_string(),
        location: [("root".into(), ROOT.into()), ("host".into(), host.clone())].into(),
        host,
        device_class: "ssd".into(),
        capacity_bytes: CAPACITY_BYTES,
        version: Level::NEWEST.tag_version(env!("CARGO_PKG_VERSION")),
        ..OsdBoot::default()
    };
    while !cluster.osdmap().await?.is_up(id) {
        messenger.send(Address::AnyMon, Packet::new(Epoch::ZERO, boot.clone()));
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    Ok(messenger)
}

async fn serve(messenger: Messenger, epoch: Epoch, stats: OsdStats, replies: Replies) {
    tokio::time::sleep(REPORT_PERIOD * stats.osd / IDS.end).await;
    let mut reports = tokio::time::interval(REPORT_PERIOD);
    loop {
        tokio::select! {
            _ = reports.tick() => messenger.send(Address::AnyMon, Packet::new(epoch, stats.clone())),
            event = messenger.next_event() => {
                if let MessengerEvent::Received { from, packet } = event
                    && let Message::PgAdmin(request) = &packet.message
                    && let Some(reply) = replies.get(request.command.as_str())
                {
                    let reply = Packet::new(epoch, reply.clone()).request(packet.request);
                    messenger.send(Address::Session(from.session), reply);
                }
            }
        }
    }
}
