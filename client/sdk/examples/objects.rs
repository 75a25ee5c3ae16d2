//! Stores an object with an attribute, and reads it back from eight tasks at once.

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = nacre_sdk::connect().await?;
    let object = client.pool("rbd").await?.object("greeting");
    object.write("hello from Rust").await?;
    object.set_xattr("language", "en").await?;

    let mut readers = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let object = object.clone();
        readers.spawn(async move { object.read().await });
    }
    for data in readers.join_all().await {
        println!("{}", String::from_utf8_lossy(&data?));
    }
    Ok(client.close().await?)
}
