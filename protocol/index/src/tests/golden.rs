//! Bytes of calls, answers and rows as they are on wires and disks. They never change.

use super::random::samples;
use super::*;
use prost::Message as _;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn calls_keep_their_bytes() {
    let lines = samples().iter().map(|call| hex(&call.encode_to_vec())).collect::<Vec<_>>();
    let expected: Vec<&str> = include_str!("golden.txt").lines().collect();
    assert_eq!(lines, expected, "an old gateway or OSD would misread this");
}

#[test]
fn rows_keep_their_bytes() {
    let mut range = Range::nothing();
    range.now_ms = 1;
    range.ok(CreateRange::default());
    range.ok(Put { versioning: 2, invocation: bytes("i"), ..small("a\0", "one") });
    range.ok(small("a\0", "two"));
    let rows = range.rows.iter().map(|(key, value)| hex(key) + " " + &hex(value));
    let expected = [
        // The bytes of both versions.
        "646100ff000100000000000003e8 6f6e65",
        "646100ff000100000000000003e9 74776f",
        // The header.
        "68 30e9073a0a08041062180120012806720261007801",
        // The newest version, and the one before.
        "6f6100ff0001 08e907100118012a070803120374776f30034a080a016910e8071801",
        "766100ff0001fffffffffffffc17 08e80710012a07080312036f6e653003",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
}

#[test]
fn answers_keep_their_bytes() {
    let refused = Refused { reason: Reason::Elsewhere as i32, range: 7, part: 0 };
    let reply = Reply { outcome: Some(Outcome::Refused(refused)) };
    assert_eq!(hex(&reply.encode_to_vec()), "0a0408021007");
    let mut range = Range::nothing();
    range.now_ms = 1;
    range.ok(CreateRange::default());
    range.ok(small("a", "one"));
    let get = range.call(&read("a").into());
    let expected = "12190a1208e807100118012a07080312036f6e65300312036f6e65";
    assert_eq!(hex(&get.encode_to_vec()), expected);
}
