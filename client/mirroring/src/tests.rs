//! Two namespaces of the client's fake cluster stand for two sites.

#[allow(dead_code, reason = "it is the client's, whose tests use all of it")]
#[path = "../../src/tests/fake.rs"]
mod fake;
mod interrupted;
mod moves;
mod sources;

use crate::*;
use fake::Fake;
use nacre_client::image::CreateOptions;
use nacre_client::{ErrorCode, Image, OpenOptions, Result};
use nacre_types::Level;
use prost::Message as _;

const BLOCK: u64 = 4096;
const BLOCKS: u64 = 16;

/// `a` is the primary of the image `i`, which is full of ones. Nothing is copied yet.
struct Pair {
    a: Site,
    b: Site,
    id: String,
}

fn pair() -> (Fake, Pair) {
    let mut fake = Fake::new(1);
    fake.change_map(|step, map| step.flags = Some(map.flags().with_level(Level::NEWEST)));
    let cluster = fake.cluster();
    let pair = fake.run(async {
        let pool = cluster.pool("rbd").await.unwrap();
        let [a, b] =
            ["a", "b"].map(|it| Site::images(&pool.with_namespace(it), Default::default()));
        create(&a, "i").await;
        Pair { id: enable(&a, Kind::Image, "i").await, a, b }
    });
    (fake, pair)
}

/// Runs a test once `b` has its first copy.
fn mirrored(test: impl AsyncFnOnce(&Site, &Site, &str) -> Result<()>) {
    let (mut fake, Pair { a, b, id }) = pair();
    assert_eq!(fake.run(round(&a, &b, &id)), BLOCKS);
    fake.run(Box::pin(test(&a, &b, &id))).unwrap();
}

async fn create(site: &Site, name: &str) {
    site.pool.create_image(name, CreateOptions { size: BLOCKS * BLOCK, order: 14 }).await.unwrap();
    write(site, name, 0..BLOCKS, 1).await;
}

async fn enable(site: &Site, kind: Kind, name: &str) -> String {
    site.enable(kind, name).await.unwrap();
    site.find(kind, name).await.unwrap().unwrap().id
}

async fn owning<T>(site: &Site, name: &str, work: impl AsyncFnOnce(&Image) -> Result<T>) {
    let image = Box::pin(site.pool.open_image(name, OpenOptions::exclusive())).await.unwrap();
    Box::pin(work(&image)).await.unwrap();
    image.close().await.unwrap();
}

async fn write(site: &Site, name: &str, blocks: std::ops::Range<u64>, byte: u8) {
    let bytes = vec![byte; ((blocks.end - blocks.start) * BLOCK) as usize];
    owning(site, name, async |image| image.write(blocks.start * BLOCK, bytes).await).await;
}

/// The byte of each block of `IMAGE` or `IMAGE@SNAPSHOT`.
async fn content(site: &Site, name: &str) -> Result<Vec<u8>> {
    let at = name.split_once('@').map(|(name, snapshot)| (name, OpenOptions::at(snapshot)));
    let (name, options) = at.unwrap_or((name, OpenOptions::read_only()));
    let image = Box::pin(site.pool.open_image(name, options)).await?;
    let bytes = image.read(0, image.size()).await?;
    assert!(bytes.chunks(BLOCK as usize).all(|block| block[1..] == block[..block.len() - 1]));
    image.close().await.map(|()| bytes.iter().step_by(BLOCK as usize).copied().collect())
}

async fn assert_same(a: &Site, b: &Site, name: &str) {
    assert_eq!(content(a, name).await.unwrap(), content(b, name).await.unwrap(), "{name}");
}

/// Returns the blocks that were transferred.
async fn sync(site: &Site, peer: &Site, id: &str) -> Result<u64> {
    let link = Link::new(None);
    Box::pin(site.sync(id, peer, &link)).await.map(|()| link.total_bytes() / BLOCK)
}

/// One interval of both jobs.
async fn round(from: &Site, to: &Site, id: &str) -> u64 {
    from.advance(id).await.unwrap();
    sync(to, from, id).await.unwrap() + sync(from, to, id).await.unwrap()
}

async fn states(a: &Site, b: &Site, id: &str) -> [State; 2] {
    [a.get(id).await.unwrap().state(), b.get(id).await.unwrap().state()]
}

fn code<T>(result: Result<T>) -> ErrorCode {
    result.map_or_else(|error| error.code, |_| ErrorCode::Ok)
}

#[test]
fn no_record_of_a_peer_moves_a_primary_or_panics() {
    mirrored(async |a, b, id| {
        let (primary, copy) = (a.get(id).await?, b.get(id).await?);
        let (mut rng, mut accepted) = (nacre_types::Rng::new(1), 0);
        for _ in 0..20_000 {
            let mut bytes = primary.encode_to_vec();
            for _ in 0..2 {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] = rng.below(256) as u8;
            }
            let Ok(claim) = Record::parse(id.as_bytes(), &bytes) else { continue };
            let after = primary.compared(Some(&claim));
            assert!(
                after.is_primary() && after.points == primary.points && !after.is_behind(&claim)
            );
            Record::parse(id.as_bytes(), &copy.compared(Some(&claim)).encode_to_vec())?;
            accepted += 1;
        }
        assert!(accepted > 1_000);
        Ok(())
    });
}

#[test]
fn a_change_of_role_without_an_arrow_is_not_stored() {
    mirrored(async |a, b, id| {
        for (site, role) in [(a, Role::Copy), (a, Role::Discarded), (b, Role::Primary)] {
            let before = site.get(id).await?;
            let change = async |turn: &mut turn::Turn| {
                turn.record.set_role(role);
                turn.commit().await
            };
            let result = site.in_turn(id, turn::Priority::Command, change).await;
            assert_eq!(code(result), ErrorCode::Internal, "{role:?}");
            assert_eq!(site.get(id).await?, before);
        }
        Ok(())
    });
}

#[test]
fn a_peer_of_a_newer_release_is_refused_and_the_copy_stays() {
    mirrored(async |a, b, id| {
        let newer = Record { format: 1, ..a.get(id).await? };
        a.registry().omap_set([(id, newer.encode_to_vec())]).await?;
        assert_eq!(code(sync(b, a, id).await), ErrorCode::NotSupported);
        assert_same(a, b, "i").await;
        Ok(())
    });
}

#[test]
fn mirroring_needs_a_finished_upgrade() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let site = Site::images(&cluster.pool("rbd").await.unwrap(), OpenOptions::default());
        create(&site, "i").await;
        assert_eq!(code(site.enable(Kind::Image, "i").await), ErrorCode::NotSupported);
    });
}

#[test]
fn a_record_has_its_golden_bytes() {
    let bytes = b"\x12\x01a\x18\x01\x22\x01g\x2a\x01b\x30\x02\x38\x04\x42\x04\x08\x02\x18\x06\
                  \x4a\x0d\x09\x05\0\0\0\0\0\0\0\x18\x07\x20\x09";
    let record = Record::parse(b"a", bytes).unwrap();
    assert_eq!((record.kind(), &*record.name, &*record.members[0]), (Kind::Group, "g", "b"));
    assert_eq!((record.role(), record.state()), (Role::Demoted, State::Promotable));
    assert_eq!((record.term().number, record.term().after), (2, 6));
    assert_eq!(record.points, [Point { id: 5, term: 0, number: 7, as_of_ms: 9 }]);
    assert_eq!(record.encode_to_vec(), bytes);
}

#[test]
fn points_are_due_at_the_start_time_and_at_both_intervals() {
    let record = Record { every_seconds: Some(10), start_seconds: 3, ..Record::default() };
    let due = |pool_seconds| {
        let slot = |second: u64| record.slot(second * 1000, pool_seconds);
        Vec::from_iter((5..25).filter(|&second| slot(second) != slot(second - 1)))
    };
    assert_eq!(due(60), [13, 23]);
    assert_eq!(due(7), [10, 13, 17, 23, 24]);
}
