//! Shows the cluster's health, and creates a pool with a quota.

use nacre_sdk::admin::{pool, status};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = nacre_sdk::connect().await?;
    let status = client.command(&status::Status {}).await?;
    println!("{}, {} OSDs up", status.health.status, status.osdmap.num_up_osds);
    for (code, check) in &status.health.checks {
        println!("{code}: {}", check.summary.message);
    }

    let created =
        client.command(&pool::Create { pool: "logs".into(), ..Default::default() }).await?;
    let quota = pool::SetQuota { pool: "logs".into(), field: "max_bytes".into(), val: 1 << 30 };
    client.command(&quota).await?;
    println!("pool {} takes up to 1 GiB", created.pool_id);
    Ok(client.close().await?)
}
