//! The router's choices, and its order against two sessions that deliver at random speeds.

use super::*;
use nacre_types::{Epoch, RequestId, Rng};
use nacre_wire::op::{Extent, OsdOpReply, Watch};
use std::collections::VecDeque;

fn request(pg: u64, seq: u64, kind: ObjectOpKind) -> Packet {
    let op = OsdOp { ops: vec![kind.into()], ..OsdOp::default() };
    Packet::new(Epoch(1), op)
        .on(PgId::from_u64(pg))
        .request(RequestId { seq, ..Default::default() })
}

pub fn read(pg: u64, seq: u64, length: u64) -> Packet {
    request(pg, seq, ObjectOpKind::Read(Extent { offset: 0, length }))
}

pub fn reply(request: Packet) -> Packet {
    Packet { message: OsdOpReply::default().into(), ..request }
}

#[test]
fn only_load_goes_to_the_worker() {
    for (packet, inflight, path) in [
        (read(0, 1, 4 << 20), 1, Path::Direct),
        (read(0, 1, 64 << 10), 2, Path::Worker),
        (read(0, 1, 4096), 15, Path::Direct),
        (read(0, 1, 4096), 16, Path::Worker),
        (request(0, 1, ObjectOpKind::Watch(Watch::default())), 100, Path::Direct),
    ] {
        assert_eq!(Router::default().route(&packet, inflight), path, "{packet:?} {inflight}");
    }
}

#[test]
fn requests_of_a_pg_arrive_in_order() {
    let mut switches = 0;
    for seed in 0..300 {
        let (mut rng, mut router) = (Rng::new(seed), Router::default());
        let mut sessions = [VecDeque::new(), VecDeque::new()];
        // A request that waited for an overlapping one is sent after younger ones.
        let mut unsent: Vec<u64> = (1..=400).rev().collect();
        unsent.chunks_mut(3).for_each(|chunk| rng.shuffle(chunk));
        let (mut sent, mut arrived, mut replies) = (Vec::new(), Vec::new(), Vec::new());
        let mut last_path = Path::Direct;
        for _ in 0..400 {
            match rng.below(10) {
                action @ 0..=1 => {
                    if action == 0 || sent.is_empty() {
                        sent.extend(unsent.pop());
                    }
                    let age = if action == 0 { 0 } else { rng.below(3) as usize };
                    let packet = read(0, sent[(sent.len() - 1).saturating_sub(age)], 1 << 20);
                    let path = router.route(&packet, 1 + rng.below(2) as usize);
                    switches += usize::from(std::mem::replace(&mut last_path, path) != path);
                    sessions[path as usize].push_back(packet);
                }
                2..=6 => {
                    let Some(packet) = sessions[rng.below(2) as usize].pop_front() else {
                        continue;
                    };
                    if !arrived.contains(&packet.request.seq) {
                        arrived.push(packet.request.seq);
                    }
                    replies.push(reply(packet));
                    rng.shuffle(&mut replies);
                }
                _ => replies.pop().iter().for_each(|reply| router.on_received(reply)),
            }
        }
        assert_eq!(arrived, sent[..arrived.len()], "seed {seed}");
    }
    assert!(switches > 100, "only {switches} changes of session");
}
