//! A range refuses puts that their charge does not cover.

use super::*;

fn charged(put: Put, epoch: u64, bytes: u64, objects: u64) -> ChargedPut {
    let epochs = QuotaEpochs { account: epoch, bucket: 0 };
    ChargedPut { put, epochs, charge: Amount { bytes, objects } }
}

#[test]
fn a_recount_cancels_earlier_charges_and_an_older_one_does_not_revive_them() {
    let mut range = Range::new();
    range.ok(small("k", "abc"));
    let recount =
        |account| Recount { epochs: QuotaEpochs { account, bucket: 0 }, ..Recount::default() };
    assert_eq!(range.refusal(Recount { high: bytes("m"), ..recount(2) }), Reason::Overtaken);
    assert_eq!(range.ok(recount(2)).amount, Amount { bytes: 3, objects: 1 });
    range.ok(recount(1));
    assert_eq!(range.refusal(small("x", "abc")), Reason::StaleCharge);
    assert_eq!(range.refusal(charged(small("x", "abc"), 1, 3, 1)), Reason::StaleCharge);
    range.ok(charged(small("x", "abc"), 2, 3, 1));
}

#[test]
fn a_charge_covers_what_the_put_adds() {
    let mut range = Range::new();
    for (bytes, objects) in [(2, 1), (3, 0)] {
        assert_eq!(
            range.refusal(charged(small("k", "abc"), 1, bytes, objects)),
            Reason::OverCharge
        );
    }
    range.ok(charged(small("k", "abc"), 1, 3, 1));
    let larger = || Put { invocation: bytes("i"), ..small("k", "abcde") };
    assert_eq!(range.refusal(charged(larger(), 1, 1, 0)), Reason::OverCharge);
    let kept = Put { versioning: Versioning::Enabled as i32, ..larger() };
    assert_eq!(range.refusal(charged(kept, 1, 2, 0)), Reason::OverCharge);
    range.ok(charged(larger(), 1, 2, 0));
    assert!(range.ok(charged(larger(), 1, 0, 0)).repeated);
}
