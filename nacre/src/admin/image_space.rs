//! `nacre image du` and `nacre image diff`: what images occupy, and what of them has changed.

use super::Context;
use crate::output::{self, Format, progress, say};
use nacre_admin::text::human_bytes;
use nacre_client::image::ImageUsage;
use nacre_client::{Cluster, Image};
use nacre_transfer::image::NamedImage as _;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_read;
use serde_json::{Value, json};
use std::ops::Range;
use std::str::FromStr;

/// What `du` counts.
#[derive(Clone, Debug)]
pub enum Counted {
    Pool(String),
    Image(ImageSpec),
}

impl FromStr for Counted {
    type Err = String;

    fn from_str(text: &str) -> Result<Counted, String> {
        if !text.contains('/') && !text.is_empty() {
            return Ok(Counted::Pool(text.into()));
        }
        let image: ImageSpec = text.parse()?;
        match image.snapshot {
            None => Ok(Counted::Image(image)),
            Some(_) => Err(format!("{image} is a snapshot: it is counted with its image")),
        }
    }
}

pub fn du(context: &Context, counted: &Counted) -> anyhow::Result<()> {
    match counted {
        Counted::Pool(pool) => du_pool(context, pool),
        Counted::Image(image) if is_namespace(context, image)? => {
            du_pool(context, &image.to_string())
        }
        Counted::Image(image) => du_image(context, image),
    }
}

/// Whether POOL/NAME is a namespace. An image of the same name takes precedence.
fn is_namespace(context: &Context, spec: &ImageSpec) -> anyhow::Result<bool> {
    context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(&spec.pool).await?;
        Ok(cluster.image_pool(&spec.to_string()).await.is_ok()
            && pool.image_info(&spec.image).await.is_err())
    })
}

fn du_image(context: &Context, spec: &ImageSpec) -> anyhow::Result<()> {
    let usage = context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(&spec.pool).await?;
        let size = pool.image_info(&spec.image).await?.size;
        let bar = progress::bytes(size, "du");
        let show = |share| progress::set_fraction(&bar, share);
        let usage = pool.image_usage(&spec.image, &show).await;
        bar.finish_and_clear();
        Ok(usage?)
    })?;
    output::print(context.format, &to_json(&usage), |_| {
        let row = |name: String, size: String, bytes: u64| json!({"name": name, "size": size, "used": human_bytes(bytes)});
        let snapshots = usage.snapshots.iter().map(|(snapshot, bytes)| {
            row(format!("{}@{}", usage.image, snapshot.name), human_bytes(snapshot.size), *bytes)
        });
        let mut rows: Vec<Value> = snapshots.collect();
        if usage.removed > 0 {
            rows.push(row("(removed snapshots)".into(), "-".into(), usage.removed));
        }
        rows.push(row(usage.image.clone(), human_bytes(usage.size), usage.bytes));
        rows.push(row("(all)".into(), "-".into(), usage.total()));
        let columns = [("IMAGE", "name"), ("SIZE", "size"), ("USED", "used")];
        output::rows(&rows.into(), &columns) + &uncounted(usage.unknown_objects)
    });
    Ok(())
}

fn du_pool(context: &Context, pool: &str) -> anyhow::Result<()> {
    let ((images, unknown), namespaces) = context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(pool).await?;
        nacre_transfer::image_migration::once(&pool).await;
        let namespaces = match pool.namespace() {
            "" => pool.image_namespaces().await?,
            _ => Vec::new(),
        };
        let bar = progress::fraction("du");
        Ok((pool.images_usage(&|share| progress::set_fraction(&bar, share)).await?, namespaces))
    })?;
    let list: Vec<Value> = images.iter().map(to_json).collect();
    let total: u64 = images.iter().map(ImageUsage::total).sum();
    let answer = json!({"images": list, "total_bytes": total, "unknown_objects": unknown, "uncounted_namespaces": namespaces});
    output::print(context.format, &answer, |_| {
        let row = |usage: &ImageUsage| {
            json!({
                "image": usage.image, "size": human_bytes(usage.size), "used": human_bytes(usage.bytes),
                "snapshots": human_bytes(usage.total() - usage.bytes),
            })
        };
        let rows: Vec<Value> = images.iter().map(row).collect();
        let columns =
            [("IMAGE", "image"), ("SIZE", "size"), ("USED", "used"), ("SNAPSHOTS", "snapshots")];
        let mut all = format!("{} in all\n", human_bytes(total));
        for name in &namespaces {
            all +=
                &format!("namespace {name} is not counted: see `nacre image du {pool}/{name}`\n");
        }
        output::rows(&rows.into(), &columns) + &all + &uncounted(unknown)
    });
    Ok(())
}

fn to_json(usage: &ImageUsage) -> Value {
    let snapshot = |(snapshot, bytes): &(nacre_client::image::Snapshot, u64)| json!({"id": snapshot.id, "name": snapshot.name, "size": snapshot.size, "used_bytes": bytes});
    json!({
        "image": usage.image, "size": usage.size, "used_bytes": usage.bytes,
        "snapshots": usage.snapshots.iter().map(snapshot).collect::<Vec<_>>(),
        "removed_snapshots_bytes": usage.removed, "total_bytes": usage.total(),
        "unknown_objects": usage.unknown_objects,
    })
}

fn uncounted(objects: u64) -> String {
    match objects {
        0 => String::new(),
        _ => {
            format!("{objects} objects are being recovered and are not counted: try again later\n")
        }
    }
}

pub fn diff(context: &Context, spec: &ImageSpec, from: Option<&str>) -> anyhow::Result<()> {
    let format = context.format;
    if let Some((_, name)) = from.and_then(|from| from.split_once('@')) {
        anyhow::bail!("--from takes only the name of the snapshot, such as `--from {name}`");
    }
    context.with_cluster(async |cluster: Cluster| {
        let print = async |image: &Image| {
            let bar = progress::fraction("diff");
            let mut changes = image.changed(from).await?;
            let mut lines = Lines { format, last: None };
            bar.suspend(|| lines.begin());
            while let Some(page) = changes.next().await? {
                bar.suspend(|| lines.print(page));
                progress::set_fraction(&bar, changes.share());
            }
            drop(bar);
            lines.end();
            Ok(())
        };
        spec.with(&cluster, to_read("image diff"), print).await
    })
}

/// Ranges as they come: there may be more than fit into memory.
struct Lines {
    format: Format,
    /// The next one may go on from it.
    last: Option<Range<u64>>,
}

impl Lines {
    fn begin(&self) {
        say(match self.format {
            Format::Json => "[",
            Format::Human => "              OFFSET               LENGTH",
        });
    }

    fn print(&mut self, ranges: Vec<Range<u64>>) {
        let mut text = String::new();
        for range in ranges {
            match &mut self.last {
                Some(last) if last.end == range.start => last.end = range.end,
                last => {
                    if let Some(done) = last.replace(range) {
                        text += &self.line(&done, true);
                    }
                }
            }
        }
        say(&text);
    }

    fn end(&mut self) {
        let last = self.last.take().map(|last| self.line(&last, false));
        say(&last.unwrap_or_default());
        if self.format == Format::Json {
            say("]");
        }
    }

    fn line(&self, range: &Range<u64>, more: bool) -> String {
        let (offset, length) = (range.start, range.end - range.start);
        match self.format {
            Format::Json => {
                let comma = if more { "," } else { "" };
                format!("  {}{comma}\n", json!({"offset": offset, "length": length}))
            }
            Format::Human => format!("{offset:>20} {length:>20}\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_and_images_are_counted() {
        assert!(matches!("rbd".parse(), Ok(Counted::Pool(pool)) if pool == "rbd"));
        assert!(matches!("rbd/vm1".parse(), Ok(Counted::Image(image)) if image.image == "vm1"));
        for bad in ["", "rbd/", "rbd/vm1@monday"] {
            assert!(bad.parse::<Counted>().is_err(), "{bad}");
        }
    }
}
