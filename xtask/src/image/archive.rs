//! An OCI image layout in a tar archive, with the one file more by which `docker load` knows it.

use anyhow::Context as _;
use flate2::{Compression, write::GzEncoder};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::Path;

pub const ENTRYPOINT: &str = "nacre";
pub const ENVIRONMENT: &str = "PATH=/usr/sbin:/usr/bin:/sbin:/bin";

/// What is in one place of an image.
#[derive(Clone)]
pub enum File {
    Content(Vec<u8>, u32),
    Folder(u32),
    Link(String),
}

/// By their paths, without a slash before them.
pub type Files = BTreeMap<String, File>;

/// Writes an image whose command is `nacre`; its digest.
pub fn write(
    out: &Path,
    name: &str,
    architecture: &str,
    layers: &[Files],
) -> anyhow::Result<String> {
    let mut blobs = Blobs(BTreeMap::new());
    let (mut unpacked, mut packed) = (Vec::new(), Vec::new());
    for files in layers {
        let tar = tar_of(files)?;
        unpacked.push(sha256(&tar));
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(&tar)?;
        packed.push(blobs.add("layer.v1.tar+gzip", gzip.finish()?));
    }
    let config = blobs.add_json(
        "config.v1+json",
        &json!({
            "architecture": architecture,
            "os": "linux",
            "config": {
                "Entrypoint": [ENTRYPOINT],
                "Env": [ENVIRONMENT],
            },
            "rootfs": {"type": "layers", "diff_ids": unpacked},
        }),
    );
    let mut manifest = blobs.add_json(
        "manifest.v1+json",
        &json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": config,
            "layers": packed,
        }),
    );
    let image = manifest["digest"].as_str().unwrap_or_default().to_owned();
    let tag = name.rsplit_once(':').with_context(|| format!("'{name}' has no tag"))?.1;
    manifest["annotations"] =
        json!({"io.containerd.image.name": name, "org.opencontainers.image.ref.name": tag});
    let docker = json!([{
        "Config": path_of(&config),
        "RepoTags": [name],
        "Layers": packed.iter().map(path_of).collect::<Vec<_>>(),
    }]);
    let index = json!({"schemaVersion": 2, "manifests": [manifest]});

    let mut files: Files =
        blobs.0.into_iter().map(|(path, bytes)| (path, File::Content(bytes, 0o644))).collect();
    let layout = json!({"imageLayoutVersion": "1.0.0"});
    for (path, value) in [("oci-layout", layout), ("index.json", index), ("manifest.json", docker)]
    {
        files.insert(path.into(), File::Content(value.to_string().into_bytes(), 0o644));
    }
    std::fs::write(out, tar_of(&files)?)
        .with_context(|| format!("cannot write {}", out.display()))?;
    Ok(image)
}

/// By their paths in the archive.
struct Blobs(BTreeMap<String, Vec<u8>>);

impl Blobs {
    /// Adds a blob; its descriptor.
    fn add(&mut self, kind: &str, bytes: Vec<u8>) -> Value {
        let descriptor = json!({
            "mediaType": format!("application/vnd.oci.image.{kind}"),
            "digest": sha256(&bytes),
            "size": bytes.len(),
        });
        self.0.insert(path_of(&descriptor), bytes);
        descriptor
    }

    fn add_json(&mut self, kind: &str, value: &Value) -> Value {
        self.add(kind, value.to_string().into_bytes())
    }
}

fn path_of(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

fn sha256(bytes: &[u8]) -> String {
    let hex: String =
        digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}

/// An archive that says nothing of who made it and when.
fn tar_of(files: &Files) -> anyhow::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut made = BTreeSet::new();
    for (path, file) in files {
        for (end, _) in path.match_indices('/') {
            let folder = &path[..end];
            if !files.contains_key(folder) && made.insert(folder) {
                append(&mut tar, folder, &File::Folder(0o755))?;
            }
        }
        append(&mut tar, path, file)?;
    }
    Ok(tar.into_inner()?)
}

fn append(tar: &mut tar::Builder<Vec<u8>>, path: &str, file: &File) -> anyhow::Result<()> {
    let mut header = tar::Header::new_gnu();
    let (kind, mode, bytes) = match file {
        File::Content(bytes, mode) => (tar::EntryType::Regular, *mode, &bytes[..]),
        File::Folder(mode) => (tar::EntryType::Directory, *mode, &[][..]),
        File::Link(_) => (tar::EntryType::Symlink, 0o777, &[][..]),
    };
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(bytes.len() as u64);
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    match file {
        File::Link(target) => tar.append_link(&mut header, path, target),
        _ => tar.append_data(&mut header, path, bytes),
    }
    .with_context(|| format!("'{path}'"))
}
