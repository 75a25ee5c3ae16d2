//! Replaces a file atomically, and lists its directory.

use tokio::io::AsyncWriteExt as _;

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = nacre_sdk::connect().await?;
    let files = client.file_system("files").await?;
    files.create_dir_all("/reports").await?;

    let mut file = files.create("/reports/today.tmp").await?;
    file.write_all(b"all is well\n").await?;
    file.close().await?;
    files.rename("/reports/today.tmp", "/reports/today.txt").await?;

    let mut entries = files.read_dir("/reports").await?;
    while let Some(entry) = entries.next_entry().await? {
        print!("{}: {}", entry.path().display(), files.read_to_string(entry.path()).await?);
    }
    Ok(client.close().await?)
}
