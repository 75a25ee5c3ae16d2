//! Writes to a new image, takes a snapshot, and reads the old content from a clone.

use std::io::SeekFrom;
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = nacre_sdk::connect().await?;
    let pool = client.pool("rbd").await?;
    pool.create_image("example", 1 << 30).await?;

    let mut image = pool.open_image("example").await?;
    image.seek(SeekFrom::Start(4096)).await?;
    image.write_all(b"before").await?;
    image.create_snapshot("first").await?;
    image.write_at(4096, "after!").await?;
    image.close().await?;

    pool.clone_image("example", "first", "example-clone").await?;
    let clone = pool.open_image("example-clone").await?;
    println!("the clone has: {}", String::from_utf8_lossy(&clone.read_at(4096, 6).await?));
    clone.close().await?;

    pool.remove_image("example-clone").await?;
    pool.remove_snapshot("example", "first").await?;
    pool.remove_image("example").await?;
    Ok(client.close().await?)
}
