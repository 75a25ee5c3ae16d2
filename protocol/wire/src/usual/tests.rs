//! prost is the oracle.

use super::*;
use crate::{Data, Transaction};
use nacre_types::{ObjectId, PgId, PoolId, Rng};

/// The sample must be known, and any variant of it must be left to prost or read as prost reads it.
fn agrees<T: prost::Message + Default + PartialEq + std::fmt::Debug>(
    sample: &[u8],
    decode: fn(&[u8]) -> Option<T>,
) {
    assert_eq!(decode(sample), Some(T::decode(sample).unwrap()));

    let (mut rng, mut known) = (Rng::new(1), 0);
    for _ in 0..60_000 {
        let mut bytes = sample.to_vec();
        for _ in 0..=rng.below(3) {
            let at = rng.below(bytes.len() as u64) as usize;
            match rng.below(5) {
                0 => bytes[at] = rng.below(256) as u8,
                1 => bytes[at] ^= 1 << rng.below(8),
                2 => bytes.insert(at, rng.below(256) as u8),
                3 => bytes.truncate(at + 1),
                // This repeats fields.
                _ => bytes.extend(&sample[rng.below(sample.len() as u64) as usize..]),
            }
        }
        if let Some(found) = decode(&bytes) {
            assert_eq!(T::decode(&bytes[..]).ok(), Some(found), "{bytes:?}");
            known += 1;
        }
    }
    assert!(known > 1000, "only {known} variants were compared");
}

fn object() -> ObjectId {
    ObjectId::new(PoolId(300), "né", "1f\x1edata.9").unwrap()
}

#[test]
fn a_usual_log_entry_decodes_as_with_prost() {
    let entry = LogEntry {
        kind: 1,
        object: Some((&object()).into()),
        version: Some(Version { epoch: 7, seq: 70_000 }),
        prior_version: Some(Version { epoch: 6, seq: 3 }),
        client: u64::MAX,
        entity: 1 << 60,
        request: 500,
        modified_ms: 1 << 41,
        extents: vec![Extent { offset: 8192, length: 4096 }],
        answer: "answer".into(),
        answered_below: 490,
        unanswered: vec![490, 498],
        ..LogEntry::default()
    };
    agrees(&entry.encode_to_vec(), log_entry);
}

#[test]
fn a_usual_transaction_decodes_as_with_prost() {
    let mut t = Transaction::new(PgId::new(PoolId(300), 5));
    t.write(&object(), 8192, Data::plain(vec![1; 4096].into()));
    t.set_attr(&object(), "_", "info".into());
    t.set_attr(&object(), "x", "stripes".into());
    agrees(&t.encode_body(), transaction);
}

#[test]
fn a_usual_rep_op_decodes_as_with_prost() {
    let op = RepOp {
        interval: 300,
        version: Some(Version { epoch: 7, seq: 70_000 }),
        transaction: "transaction".into(),
        entries: vec!["one".into(), "two".into()],
        committed_to: Some(Version { epoch: 7, seq: 69_000 }),
        ..RepOp::default()
    };
    agrees(&op.encode_to_vec(), rep_op);
}
