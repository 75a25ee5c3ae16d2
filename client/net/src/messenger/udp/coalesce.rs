//! Merges quinn's consecutive transmits into one segmentation offload (GSO) call.
//!
//! quinn passes on a few datagrams at a time, whatever their size. On Ethernet, one system call can
//! take six times as many. Datagrams keep their order, and at most [`CALL_BYTES_MAX`] are buffered.

use quinn::udp::Transmit;
use std::io;

/// Datagrams in one transmit of quinn. This many jumbo datagrams fill a call without a copy.
pub(super) const TRANSMIT_SEGMENTS: usize = 7;
/// The kernel's limits for one call.
pub(super) const CALL_BYTES_MAX: usize = 65_000;
const CALL_SEGMENTS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Coalescer {
    /// Describes `buffer`, and has no contents of its own. `None` if nothing is buffered.
    pending: Option<Transmit<'static>>,
    buffer: Vec<u8>,
}

impl Coalescer {
    pub fn is_empty(&self) -> bool {
        self.pending.is_none()
    }

    /// Buffers or sends `transmit`. After an error the caller must pass it again.
    pub fn push(
        &mut self,
        transmit: &Transmit<'_>,
        mut send: impl FnMut(&Transmit<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        if !self.can_append(transmit) {
            self.flush(&mut send)?;
            let Transmit { destination, ecn, contents, segment_size, src_ip } = *transmit;
            // Only a full transmit is likely to be followed by another.
            let is_full = segment_size.is_some_and(|n| contents.len() == n * TRANSMIT_SEGMENTS);
            if !is_full || contents.len() * 2 > CALL_BYTES_MAX {
                return send(transmit);
            }
            self.pending = Some(Transmit { destination, ecn, contents: &[], segment_size, src_ip });
        }
        self.buffer.extend_from_slice(transmit.contents);
        Ok(())
    }

    /// Sends the buffered datagrams. After an error they stay buffered.
    pub fn flush(&mut self, send: impl FnOnce(&Transmit<'_>) -> io::Result<()>) -> io::Result<()> {
        if let Some(pending) = &self.pending {
            send(&Transmit { contents: &self.buffer, ..*pending })?;
            self.pending = None;
            self.buffer.clear();
        }
        Ok(())
    }

    /// All datagrams of a call have one path and one size. Only the last may be shorter.
    fn can_append(&self, next: &Transmit<'_>) -> bool {
        let Some(pending @ Transmit { segment_size: Some(size), .. }) = &self.pending else {
            return false;
        };
        let path = |transmit: &Transmit<'_>| (transmit.destination, transmit.src_ip, transmit.ecn);
        let bytes = self.buffer.len() + next.contents.len();
        path(pending) == path(next)
            && self.buffer.len().is_multiple_of(*size)
            && next.segment_size.map_or(next.contents.len() <= *size, |next| next == *size)
            && bytes <= CALL_BYTES_MAX.min(size * CALL_SEGMENTS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transmit(port: u16, size: usize, contents: &[u8]) -> Transmit<'_> {
        let destination = ([127, 0, 0, 1], port).into();
        let segment_size = (contents.len() > size).then_some(size);
        Transmit { destination, ecn: None, contents, segment_size, src_ip: None }
    }

    fn datagrams(transmit: &Transmit<'_>) -> Vec<(u16, Vec<u8>)> {
        let parts = transmit.contents.chunks(transmit.segment_size.unwrap_or(usize::MAX));
        parts.map(|part| (transmit.destination.port(), part.to_vec())).collect()
    }

    /// Sends transmits of (port, datagram size, bytes) to a socket that is full at every other
    /// call. Checks that the same datagrams come out, and returns their number for each call.
    fn calls(transmits: &[(u16, usize, usize)]) -> Vec<usize> {
        let (mut coalescer, mut expected) = (Coalescer::default(), Vec::new());
        let (mut calls, mut is_full) = (Vec::new(), false);
        let mut send = |transmit: &Transmit<'_>| {
            is_full = !is_full;
            if is_full {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            assert!(transmit.contents.len() <= CALL_BYTES_MAX);
            calls.push(datagrams(transmit));
            Ok(())
        };
        for (index, &(port, size, bytes)) in transmits.iter().enumerate() {
            let contents = vec![index as u8; bytes];
            let transmit = transmit(port, size, &contents);
            expected.extend(datagrams(&transmit));
            while coalescer.push(&transmit, &mut send).is_err() {}
        }
        while coalescer.flush(&mut send).is_err() {}
        assert!(calls.concat() == expected, "{transmits:?}");
        calls.iter().map(Vec::len).collect()
    }

    #[test]
    fn calls_are_filled_up_to_the_kernels_limits() {
        assert_eq!(calls(&[(1, 1452, 7 * 1452); 13]), [42, 42, 7]);
        assert_eq!(calls(&[(1, 8952, 7 * 8952); 2]), [7, 7]);
        assert_eq!(calls(&[(1, 100, 700); 10]), [63, 7]);
    }

    #[test]
    fn datagrams_keep_their_boundaries_destinations_and_order() {
        let kinds = [
            (1, 1452, 7 * 1452),
            (2, 1452, 7 * 1452),
            (1, 1200, 7 * 1200),
            (1, 1452, 3000),
            (1, 1452, 1452),
            (1, 1452, 40),
            (1, 5000, 5000),
        ];
        for case in 0..kinds.len().pow(4) {
            calls(&[0, 1, 2, 3].map(|digit| kinds[case / kinds.len().pow(digit) % kinds.len()]));
        }
    }
}
