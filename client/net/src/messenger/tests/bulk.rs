//! Bulk connections in use: order, memory, their end, and faults.

mod handshake;
mod pair;

use super::kit::*;
use crate::messenger::MessengerEvent;
use nacre_wire::{Packet, SessionId};
use pair::{Fault, LARGE, Pair, sized, until};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

#[test]
fn order_holds_while_a_lane_alternates_between_quic_and_tcp() {
    run(async {
        let pair = Pair::new().await;
        pair.warm_up().await;
        let sizes = [LARGE, 0, 100, 20_000, 1 << 20, 64 << 10, 5000];
        let numbered = |seq: u64| sized(seq, sizes[seq as usize % sizes.len()]);
        let send = async {
            for seq in 0..140 {
                pair.client.send(osd(0, &pair.server), numbered(seq));
                for _ in 0..seq % 5 {
                    tokio::task::yield_now().await;
                }
            }
            for seq in 0..140 {
                let Packet { request, data, .. } = received(&pair.client).await.1;
                assert_eq!(request.seq, seq);
                assert!(data == numbered(seq).data);
            }
        };
        tokio::select! { () = send => {}, _ = echo(&pair.server) => {} }
        assert!(pair.relay.bytes.get() > 40 << 20);
        assert_eq!((pair.relay.accepted.get(), pair.client.stats().send_queue_bytes), (2, 0));
    });
}

#[test]
fn small_frames_and_the_control_lane_stay_on_quic() {
    run(async {
        let pair = Pair::new().await;
        pair.warm_up().await;
        let before = pair.relay.bytes.get();
        for seq in 0..30 {
            pair.round_trip(sized(seq, 4096)).await;
            pair.round_trip(packet(0, seq, vec![1; LARGE].into())).await;
        }
        assert_eq!(pair.relay.bytes.get(), before);
    });
}

#[test]
fn a_full_inbox_pushes_back_and_loses_nothing() {
    run(async {
        let pair = Pair::with(|config| config.inbox_bytes_max = 2 << 20).await;
        pair.warm_up().await;
        (0..100).for_each(|seq| pair.client.send(osd(0, &pair.server), sized(seq, LARGE)));
        until(|| pair.server.stats().inbox_bytes > 1 << 20).await;
        for seq in 0..100 {
            tokio::task::yield_now().await;
            assert!(pair.server.stats().inbox_bytes < (1 << 20) + 2 * LARGE);
            assert_eq!(received(&pair.server).await.1.request.seq, seq);
        }
    });
}

#[test]
fn connections_share_their_buffers_and_work_without_one() {
    run(async {
        let blocked = Pair::with(|config| config.inbox_bytes_max = 2 << 20).await;
        let (other, buffers) = (Pair::new().await, Arc::new(Semaphore::new(1)));
        for end in [&blocked.client, &other.client, &other.server] {
            end.inner.bulk.buffers.replace(buffers.clone());
        }
        tokio::join!(blocked.warm_up(), other.warm_up());
        assert_eq!(buffers.available_permits(), 1, "idle connections hold no buffer");

        // More than the kernel's buffers take, on both sides of the relay.
        let large = sized(1, 4 << 20);
        (0..40).for_each(|_| blocked.client.send(osd(0, &blocked.server), large.clone()));
        until(|| blocked.server.stats().inbox_bytes > 1 << 20).await;
        let before = other.relay.bytes.get();
        other.exchange().await;
        assert!(other.relay.bytes.get() > before + 60 * LARGE, "they stay on TCP");
        assert_eq!(buffers.available_permits(), 0, "a blocked sender counts");

        blocked.client.close_session(SessionId(1));
        until(|| buffers.available_permits() == 1).await;
    });
}

#[test]
fn an_incomplete_frame_is_accounted_for_and_ends_with_its_session() {
    run(async {
        // The stall is not detected within this test.
        let pair = Pair::with(|config| config.keep_alive = Duration::from_secs(8)).await;
        pair.warm_up().await;
        pair.relay.fault.set(Some((pair.relay.bytes.get() + LARGE, Fault::Stall)));
        pair.client.send(osd(0, &pair.server), sized(1, 8 << 20));
        until(|| pair.server.stats().begun_bytes > 8 << 20).await;
        pair.round_trip(ping(2)).await;
        pair.client.close_session(SessionId(1));
        tokio::join!(closed(&pair.client), closed(&pair.server));
        until(|| pair.relay.open.get() + pair.places() == 0).await;
        assert_eq!((pair.server.stats().begun_bytes, pair.is_paused()), (0, false));
    });
}

#[test]
fn shutdown_delivers_what_is_queued() {
    run(async {
        let pair = Pair::new().await;
        let client = pair.warm_up().await;
        (0..10).for_each(|seq| pair.server.send(client.clone(), sized(seq, LARGE)));
        pair.server.shutdown().await;
        for seq in 0..10 {
            assert_eq!(received(&pair.client).await.1.request.seq, seq);
        }
        closed(&pair.client).await;
        assert!(!pair.is_paused());
    });
}

#[test]
fn an_unused_connection_is_closed_and_opened_again() {
    run(async {
        let pair = Pair::new().await;
        for end in [&pair.client, &pair.server] {
            end.inner.bulk.period.set(Duration::from_millis(200));
        }
        let session = pair.warm_up().await;
        until(|| pair.relay.open.get() + pair.places() == 0).await;
        assert_eq!(pair.warm_up().await, session);
    });
}

/// Neither the affected frame nor a later one arrives, and the next session uses only QUIC.
async fn fail(fault: Fault, is_to_osd: bool) {
    let pair = Pair::new().await;
    let client = pair.warm_up().await;
    let (sender, to) =
        if is_to_osd { (&pair.client, osd(0, &pair.server)) } else { (&pair.server, client) };
    let at = pair.relay.bytes.get() + LARGE / 2;
    pair.relay.fault.set(Some((at, fault)));
    sender.send(to.clone(), sized(1, LARGE));
    while pair.relay.bytes.get() <= at {
        tokio::task::yield_now().await;
    }
    sender.send(to, sized(2, 10));
    for end in [&pair.client, &pair.server] {
        assert!(matches!(end.next_event().await, MessengerEvent::SessionClosed { .. }));
    }
    pair.exchange().await;
    assert_eq!((pair.relay.accepted.get(), pair.is_paused()), (2, true));
}

fn fail_in_both_directions(fault: Fault) {
    run(async {
        tokio::join!(fail(fault, true), fail(fault, false));
    });
}

#[test]
fn a_damaged_connection_ends_the_session_and_falls_back() {
    fail_in_both_directions(Fault::Damage);
}

#[test]
fn a_cut_connection_ends_the_session_and_falls_back() {
    fail_in_both_directions(Fault::Cut);
}

#[test]
fn a_stalled_connection_ends_the_session_and_falls_back() {
    fail_in_both_directions(Fault::Stall);
}
