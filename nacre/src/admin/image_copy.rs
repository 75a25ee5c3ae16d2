//! `nacre image clone`, `cp`, `mv`, `children` and `sparsify`.

use super::{Context, image_fence};
use crate::output::{self, progress};
use nacre_client::image::{CopyOptions, Metadata, Relative};
use nacre_client::{Cluster, Image};
use nacre_transfer::image::NamedImage as _;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::{beside_others, to_read, to_write};
use serde_json::json;

pub fn clone(context: &Context, from: &ImageSpec, to: &ImageSpec) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        let parent = (&cluster.image_pool(&from.pool).await?, &from.image[..], from.snapshot()?);
        to.pool(&cluster).await?.clone_image_from(parent, &to.image, None, Metadata::new()).await?;
        Ok(())
    })
}

pub fn copy(context: &Context, from: &ImageSpec, to: &ImageSpec, deep: bool) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        let (pool, mut options) = (to.pool(&cluster).await?, CopyOptions::default());
        (options.deep, options.open) = (deep, to_write("image cp"));
        let work = async |image: &Image| {
            // An owner whose lease has ended must renew it before it writes, which changes the header.
            let header = image.header_object();
            let (silent, before) = header.versioned_lock_holders("owner").await?;
            if from.snapshot.is_none()
                && let Some(owner) =
                    image.owners().await?.iter().find(|it| !it.lease_left.is_zero())
            {
                anyhow::bail!(
                    "{from} is open for writing by {owner}: take a snapshot, and copy that"
                );
            }
            let bar = progress::bytes(image.size(), "cp");
            let show = |share| progress::set_fraction(&bar, share);
            image.copy_to(&pool, &to.image, options.clone(), &show).await?;
            bar.finish_and_clear();

            if from.snapshot.is_none() && !silent.is_empty() {
                let (_, after) = header.versioned_lock_holders("owner").await?;
                if after != before {
                    pool.remove_image(&to.image, &options.open, &|_| ()).await?;
                    anyhow::bail!(
                        "{from} came into use during the copy: take a snapshot, and copy that"
                    );
                }
            }
            Ok(())
        };
        from.with(&cluster, to_read("image cp"), work).await
    })
}

pub fn relocate(context: &Context, from: &ImageSpec, to: &ImageSpec) -> anyhow::Result<()> {
    anyhow::ensure!(from.pool != to.pool, "both names are in one pool: use `nacre image rename`");
    context.with_cluster(async |cluster: Cluster| {
        let (source, target) = (from.pool(&cluster).await?, to.pool(&cluster).await?);
        let bar = progress::bytes(source.image_info(&from.image).await?.size, "mv");
        let (options, show) = (to_write("image mv"), |share| progress::set_fraction(&bar, share));
        let work = source.move_image(&from.image, (&target, &to.image), &options, &show);
        image_fence::freeing_name(&source, from, work).await?;
        bar.finish_and_clear();
        Ok(())
    })
}

pub fn children(context: &Context, spec: &ImageSpec) -> anyhow::Result<()> {
    let row = |child: Relative| {
        json!({
            "pool": child.pool.path(), "image": child.name, "id": child.id,
            "snapshot": child.snapshot.1, "trash": child.is_trashed,
        })
    };
    let list = context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(&spec.pool).await?;
        let info = pool.image_info(&spec.image).await?;
        let snapshot = spec.snapshot.as_ref().map(|name| info.snapshot(name)).transpose()?;
        Ok(pool
            .image_children(&info.id, snapshot.map(|one| one.id))
            .await?
            .into_iter()
            .map(row)
            .collect())
    })?;
    let columns =
        [("POOL", "pool"), ("IMAGE", "image"), ("SNAPSHOT", "snapshot"), ("TRASH", "trash")];
    output::print(context.format, &list, |list| output::rows(list, &columns));
    Ok(())
}

pub fn sparsify(context: &Context, spec: &ImageSpec) -> anyhow::Result<()> {
    let work = async |image: &Image| {
        let bar = progress::bytes(image.size(), "sparsify");
        image.sparsify(4096, &|share| progress::set_fraction(&bar, share)).await?;
        bar.finish_and_clear();
        Ok(())
    };
    context.with_cluster(async |cluster: Cluster| {
        spec.with(&cluster, beside_others("image sparsify"), work).await
    })
}
