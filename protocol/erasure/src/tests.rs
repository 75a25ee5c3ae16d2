//! Packing, damaged maps, and golden bytes.

use crate::messages::{Body, Label, Read, ShardMessage};
use crate::*;
use nacre_types::{ObjectId, PoolId, Rng};
use nacre_wire::ObjectName;
use prost::Message;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn map(blocks: Blocks) -> StripeMap {
    let shards = (0..3).map(|osd| Shard { id: 7, osd, digest: 9 }).collect();
    StripeMap { stripes: vec![Stripe { window: 1, k: 2, blocks, used: blocks, shards }] }
}

#[test]
fn any_blocks_are_stored_and_found_in_packing_order() {
    let mut rng = Rng::new(1);
    for count in 1..200 {
        let mut all = Vec::from_iter((0..count * 5).map(|_| rng.next_u64() as usize % 1024));
        all.sort();
        all.dedup();
        let blocks = all.iter().fold(Blocks::default(), |set, &at| set | Blocks::of(at..at + 1));
        let map = map(blocks);
        assert_eq!(StripeMap::decode(map.encode()).as_ref(), Some(&map));
        let mut found = Vec::new();
        for piece in map.stripes[0].pieces(blocks) {
            let first = (piece.offset - WINDOW_BYTES) as usize / 4096;
            let ranks = piece.rows.map(|row| piece.shard * all.len().div_ceil(2) + row);
            found.extend(ranks.zip(first..));
        }
        assert_eq!(found, Vec::from_iter(all.into_iter().enumerate()));
    }
}

#[test]
fn a_damaged_map_is_refused_or_usable() {
    let value = map(Blocks::of(3..90)).encode();
    for at in 0..value.len() {
        assert_eq!(StripeMap::decode(value.slice(..at)), None);
        for byte in 0..=255 {
            let mut damaged = value.to_vec();
            damaged[at] = byte;
            for stripe in StripeMap::decode(damaged.into()).unwrap_or_default().stripes {
                assert!(stripe.pieces(stripe.used).iter().all(|piece| piece.shard < stripe.k));
            }
        }
    }
}

#[test]
fn a_shard_has_the_hash_of_its_users() {
    for name in ["plain", "tag\x1eseries", "\x1elegacy", &"n".repeat(1024)] {
        let user = ObjectId::stored(PoolId(1), "tenant", name).unwrap();
        let shard = shard_object(&user, PoolId(2), 77);
        assert_eq!(ObjectName::from(&shard).decode(), Ok(shard));
    }
}

#[test]
fn golden_bytes() {
    let mut map = map(Blocks::of(0..4));
    assert!(map.release(WINDOW_BYTES + 1, WINDOW_BYTES + 2));
    assert_eq!(
        hex(&map.encode()),
        "0a440a0e0907000000000000001d09000000\
         0a1009070000000000000010011d090000000a1009070000000000000010021d09000000\
         100118022204000004002a0400000100"
    );
    let label = Label { digest: 1, data_crcs: vec![2], is_damaged: true };
    assert_eq!(hex(&label.encode_to_vec()), "0d010000001204020000001801");
    let read = Body::Read(Read { digest: 1, first_row: 2, rows: 3, ..Read::default() });
    let message = ShardMessage { call: 4, body: Some(read) };
    assert_eq!(hex(&message.encode_to_vec()), "0904000000000000001a0b0a00150100000018022003");
}
