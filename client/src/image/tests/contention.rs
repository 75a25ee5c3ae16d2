//! Many writers of one pool's directory.

use super::*;

#[test]
fn concurrent_creations_all_succeed() {
    for window in [32, 300] {
        let mut fake = Fake::new(1);
        let cluster = fake.cluster();
        fake.run(async {
            let pool = pool(&cluster).await;
            let names: Vec<String> = (0..300).map(|n| format!("{n:03}")).collect();
            let all = concurrent::all(&names, window, |name| pool.create_image(name, options(KB)));
            all.await.unwrap();
            assert_eq!(pool.images().await.unwrap(), names);
        });
    }
}
