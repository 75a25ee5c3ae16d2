//! The limits of the blocklist, and of lease barriers.

use super::harness::World;
use nacre_wire::ErrorCode;
use serde_json::json;

#[test]
fn fences_of_images_warn_at_half_their_limit_and_merge_into_one_of_the_instance() {
    let mut world = World::new(1, 1);
    world.elect();
    let caps = json!({"mon": "allow r", "osd": "allow rwx pool=p"});
    world.ok(json!({"prefix": "auth get-or-create", "entity": "client.a", "caps": caps}));
    let fence = |world: &mut World, client: &str, expire: u64| {
        let order = json!({"prefix": "osd blocklist add", "client": client, "expire": expire});
        world.command_as("client.a", 0, order, b"").code
    };
    let warns = |world: &mut World| {
        world.ok(json!({"prefix": "health"}))["checks"].get("BLOCKLIST_NEAR_FULL").is_some()
    };
    for image in 0..1000 {
        if matches!(image, 499 | 500) {
            assert_eq!(warns(&mut world), image == 500);
        }
        let instance = if image == 0 { 2 } else { 1 };
        assert_eq!(fence(&mut world, &format!("client.a:{instance}/{image}"), 86_400), 0);
    }
    assert_eq!(fence(&mut world, "client.a:1/more", 86_400), ErrorCode::NotPermitted as i32);
    assert_eq!(fence(&mut world, "client.a:1/7", 86_400), 0, "a repeated fence adds nothing");
    assert_eq!(fence(&mut world, "client.a:1", 60), 0);
    assert_eq!(world.mon(0).osdmap().blocklist().len(), 1001, "a short fence lifts no long one");
    assert_eq!(fence(&mut world, "client.a:1", 86_400), 0);
    let left: Vec<String> =
        world.mon(0).osdmap().blocklist().keys().map(|f| f.to_string()).collect();
    assert_eq!(left, ["client.a:1", "client.a:2/0"]);
    assert!(!warns(&mut world));
}

#[test]
fn only_a_pools_writers_raise_its_barrier_and_not_without_end() {
    let mut world = World::new(1, 1);
    world.elect();
    world.add_osd("h0");
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 1}));
    for (entity, osd) in [("client.a", "allow rwx pool=p namespace=a"), ("client.r", "allow r")] {
        let caps = json!({"mon": "allow r", "osd": osd});
        world.ok(json!({"prefix": "auth get-or-create", "entity": entity, "caps": caps}));
    }
    let barrier = |world: &World| world.mon(0).osdmap().pools().next().unwrap().1.lease_barrier().0;
    let raise = |world: &mut World, who: &str, namespace: &str, above: u64| {
        let order = json!({
            "prefix": "osd pool raise-barrier", "pool_id": 1, "namespace": namespace, "above": above,
        });
        ErrorCode::from_raw(world.command_as(who, 0, order, b"").code)
    };

    assert_eq!(raise(&mut world, "client.r", "a", 0), ErrorCode::NotPermitted);
    assert_eq!(raise(&mut world, "client.a", "b", 0), ErrorCode::NotPermitted);
    assert_eq!(raise(&mut world, "client.a", "a", u64::MAX), ErrorCode::InvalidArgument);
    assert_eq!(raise(&mut world, "client.a", "a", 0), ErrorCode::Ok);
    let first = barrier(&world);
    assert_eq!(raise(&mut world, "client.a", "a", first - 1), ErrorCode::Ok);
    assert_eq!(barrier(&world), first, "one barrier serves all earlier stamps");

    let again = |world: &mut World| raise(world, "client.a", "a", barrier(world));
    let rises = (0..100).take_while(|_| again(&mut world) == ErrorCode::Ok).count();
    assert!((19..30).contains(&rises), "{rises} rises at once");
    assert_eq!(again(&mut world), ErrorCode::Busy);
    world.run(std::time::Duration::from_secs(10));
    assert_eq!(again(&mut world), ErrorCode::Ok);
}
