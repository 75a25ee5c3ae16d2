//! The limits of the blocklist.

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
