//! A disk that keeps writing hands its image to a slow client, and outlasts a dead one.

use super::*;
use futures_util::future::{Either, select};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// Each reply reaches `work` only after `delay`, as over a slow link.
async fn delayed<T>(cluster: &Cluster, delay: Duration, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(result) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await {
            return result;
        }
        cluster.sleep(delay).await;
    }
}

async fn running<T>(disk: &Disk, work: impl Future<Output = T>) -> T {
    match select(pin!(work), pin!(disk.run())).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => unreachable!("a disk runs for ever"),
    }
}

/// Counts a write in the image's first byte.
async fn raise(disk: &Disk) -> u8 {
    let write = async |image: &Image| {
        let count = image.read(0, 1).await?[0].wrapping_add(1);
        image.write(0, vec![count]).await.map(|()| count)
    };
    disk.writing(write).await.unwrap()
}

/// Disks of two clients, of which the first owns the image.
fn disks(fake: &mut Fake) -> [Disk; 2] {
    let pools = [fake.cluster(), fake.add_client(|_| {})].map(|client| fake.run(pool(&client)));
    let id = fake.run(pools[0].create_image("i", options(KB))).unwrap().id;
    let options = OpenOptions { wait: Duration::from_secs(5), ..OpenOptions::default() };
    let disks = pools.map(|pool| fake.run(Disk::open(&pool, &id, options.clone())).unwrap());
    fake.run(raise(&disks[0]));
    disks
}

#[test]
fn a_slow_client_gets_the_image_from_an_owner_that_keeps_writing() {
    for delay in [10, 150, 700].map(Duration::from_millis) {
        let mut fake = Fake::new(1);
        let ([busy, slow], cluster) = (disks(&mut fake), fake.cluster());
        let keep_writing = async {
            // The count jumps when the other disk has written.
            for expected in 2..=u8::MAX {
                if raise(&busy).await != expected {
                    return;
                }
                cluster.sleep(delay / 4).await;
            }
            panic!("the client with a delay of {delay:?} did not get the image");
        };
        let write_once = async {
            raise(&slow).await;
            slow.unlock().await.unwrap();
        };
        let slowly = delayed(&cluster, delay, running(&slow, write_once));
        fake.run(futures_util::future::join(running(&busy, keep_writing), slowly));
    }
}

#[test]
fn the_ticket_of_a_dead_client_expires() {
    let mut fake = Fake::new(1);
    let [owner, dead] = disks(&mut fake);
    fake.run(async {
        dead.view().take_ticket().await.unwrap().abandon();
        owner.unlock().await.unwrap();
        assert_eq!(raise(&owner).await, 2);
    });
}
