//! Bulk connections in use: order, memory, their end, and faults.

mod handshake;
mod local;
mod pair;

use super::kit::*;
use crate::messenger::MessengerEvent;
use nacre_wire::{Packet, SessionId};
use pair::{Fault, LARGE, Pair, link, sized, until};
use std::time::Duration;

/// Echoes packets of many sizes, and closes each connection after a few of them.
async fn alternate(pair: &Pair) {
    let sizes = [LARGE, 0, 100, 20_000, 1 << 20, 64 << 10, 5000, 16_300, 33_000];
    let numbered = |seq: u64| sized(seq, sizes[seq as usize % sizes.len()]);
    let send = async {
        let (mut sent, mut closes) = (0, 0);
        while closes < 6 {
            for seq in sent..sent + 20 {
                pair.client.send(osd(0, &pair.server), numbered(seq));
                for _ in 0..seq % 5 {
                    tokio::task::yield_now().await;
                }
                let end = if closes % 2 == 0 { &pair.client } else { &pair.server };
                if let Some(link) = link(end).filter(|it| it.bytes_sent() > 1 << 20 && seq % 7 == 0)
                {
                    closes += u32::from(!link.is_closing());
                    link.close();
                }
            }
            for seq in sent..sent + 20 {
                let Packet { request, data, .. } = received(&pair.client).await.1;
                assert_eq!(request.seq, seq);
                assert!(data == numbered(seq).data);
            }
            sent += 20;
        }
    };
    tokio::select! { () = send => {}, _ = echo(&pair.server) => {} }
    assert_eq!((pair.client.stats().sessions_dialed, pair.is_paused()), (1, false));
}

#[test]
fn order_holds_while_a_lane_alternates_between_quic_and_tcp() {
    run(async {
        let pair = Pair::new().await;
        alternate(&pair).await;
        assert!(pair.relay.accepted.get() >= 6 && pair.relay.bytes.get() > 6 << 20);
    });
}

#[test]
fn a_quiet_lane_and_the_control_lane_stay_on_quic() {
    run(async {
        let pair = Pair::new().await;
        for seq in 0..100 {
            if seq < 30 {
                pair.round_trip(sized(seq, 4096)).await;
            }
            pair.round_trip(packet(0, seq, vec![1; LARGE].into())).await;
        }
        assert_eq!(pair.relay.accepted.get(), 0);
    });
}

#[test]
fn many_small_frames_move_their_lane_to_tcp() {
    run(async {
        let pair = Pair::new().await;
        while [&pair.client, &pair.server].map(link).iter().flatten().all(|it| it.bytes_sent() == 0)
        {
            (0..40).for_each(|seq| pair.client.send(osd(0, &pair.server), sized(seq, 10)));
            for _ in 0..40 {
                received(&pair.server).await;
            }
        }
        let before = pair.relay.bytes.get();
        for seq in 0..30 {
            pair.round_trip(sized(seq, 4096)).await;
        }
        assert!(pair.relay.bytes.get() > before + 50 * 4096);
        assert_eq!(pair.relay.accepted.get(), 1);
    });
}

#[test]
fn a_connection_is_replaced_before_its_keys_wear_out() {
    run(async {
        let pair = Pair::new().await;
        let session = pair.warm_up().await;
        let (sender, receiver) = (link(&pair.server).unwrap(), link(&pair.client).unwrap());
        sender.wear_keys(&receiver, 20);
        drop((sender, receiver));
        while pair.relay.accepted.get() < 2 {
            pair.round_trip(sized(1, LARGE)).await;
        }
        assert_eq!(pair.warm_up().await, session);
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
fn a_peer_that_does_not_read_is_no_stall_and_holds_up_no_other() {
    run(async {
        let blocked = Pair::with(|config| {
            (config.inbox_bytes_max, config.keep_alive) = (2 << 20, Duration::from_millis(100));
        });
        let (blocked, other) = (blocked.await, Pair::new().await);
        tokio::join!(blocked.warm_up(), other.warm_up());

        // More than the kernel's buffers take, on both sides of the relay.
        let large = sized(1, 4 << 20);
        (0..10).for_each(|_| blocked.client.send(osd(0, &blocked.server), large.clone()));
        until(|| blocked.server.stats().inbox_bytes > 1 << 20).await;
        let before = other.relay.bytes.get();
        tokio::join!(other.exchange(), tokio::time::sleep(Duration::from_secs(1)));
        assert!(other.relay.bytes.get() > before + 60 * LARGE, "they stay on TCP");
        for _ in 0..10 {
            assert!(received(&blocked.server).await.1.data == large.data);
        }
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
async fn fail(fault: Fault, is_to_osd: bool, bytes: usize) {
    let pair = Pair::new().await;
    let client = pair.warm_up().await;
    let (sender, to) =
        if is_to_osd { (&pair.client, osd(0, &pair.server)) } else { (&pair.server, client) };
    let at = pair.relay.bytes.get() + bytes / 2;
    pair.relay.fault.set(Some((at, fault)));
    sender.send(to.clone(), sized(1, bytes));
    while pair.relay.bytes.get() <= at {
        tokio::task::yield_now().await;
    }
    sender.send(to, sized(2, 10));
    for end in [&pair.client, &pair.server] {
        assert!(matches!(end.next_event().await, MessengerEvent::SessionClosed { .. }));
    }
    pair.exchange().await;
    assert_eq!((pair.relay.accepted.get(), pair.is_paused()), (1, true));
}

fn fail_in_both_directions(fault: Fault) {
    run(async {
        let cases = [(true, LARGE), (false, LARGE), (true, 100), (false, 100)];
        futures_util::future::join_all(cases.map(|(to, bytes)| fail(fault, to, bytes))).await;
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
