//! Uploads that share passes of MD5.

use super::*;
use crate::digest::Expected;
use crate::memory::Budget;
use s3s::crypto::{Checksum as _, Crc64Nvme, Md5};

#[test]
fn concurrent_uploads_get_their_own_digests_and_release_their_memory() {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        // The smaller budget has no room for all batches.
        for budget in [256 << 20, 12 << 20] {
            let account = Budget::new(budget).admit("a").unwrap();
            let upload = |at: u8| {
                let body = Bytes::from([at, 1, 2].repeat(1 + 80_001 * usize::from(at)));
                let digests = Expected::default().start(None);
                (Hashing::new(digests, body.len() as u64, &account), body.clone(), body)
            };
            let mut uploads: Vec<_> = (0..12).map(upload).collect();
            for turn in 0..45 {
                for (hashing, left, _) in &mut uploads {
                    hashing.push(left.split_to(left.len().min(60_001)));
                    hashing.ready().await.unwrap();
                }
                uploads[9 + turn % 2].0.flush().await.unwrap();
            }
            for (hashing, ..) in &mut uploads {
                hashing.end().await.unwrap();
            }
            for (hashing, _, body) in uploads {
                let sums = hashing.finish().await.unwrap().finish(&http::HeaderMap::new()).unwrap();
                assert_eq!(sums.etag, nacre_bucket::hex(&Md5::checksum(&body)));
                let crc = base64_simd::STANDARD.encode_to_string(Crc64Nvme::checksum(&body));
                assert_eq!((sums.checksum.value, sums.size), (crc.into(), body.len() as u64));
            }
            let [(mut cancelled, body, _), _second, _third] = [1, 2, 3].map(upload);
            cancelled.push(body);
            cancelled.end().await.unwrap();
            assert!(cancelled.has_batch() && account.of_account() > 0, "it waits for the others");
            drop(cancelled);
            assert_eq!(account.of_account(), 0);
        }
    });
}
