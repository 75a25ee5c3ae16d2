//! Bucket replication and import, with boto3. The other store is a second pool's gateway, or MinIO.

use nacre_tests::cluster::{Cluster, alone, says};
use nacre_tests::daemon::free_port;
use nacre_tests::page::type_page;
use nacre_tests::releases;
use nacre_tests::tool::installed;

fn cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::up(&["--osds", "1", "--size", "1G"])?;
    cluster.line("config set global mon_allow_pool_size_one true")?;
    for pool in ["s3", "other"] {
        cluster.line(&format!("pool create {pool} --size 1 --pg-num 4 --application rgw"))?;
    }
    Ok(cluster)
}

/// Runs a module of `s3/api/`.
fn boto3(module: &str) -> anyhow::Result<()> {
    boto3_beside(module, None)
}

fn boto3_beside(module: &str, old: Option<&releases::Release>) -> anyhow::Result<()> {
    let _alone = alone();
    let old = old.map(|release| ("NACRE_OLD", release.program.as_path()));
    cluster()?.unittest(module, old.as_slice())
}

#[test]
fn a_bucket_is_replicated_and_fails_over_and_back() -> anyhow::Result<()> {
    boto3("replication")
}

#[test]
#[ignore = "takes most of a minute"]
fn what_an_older_gateway_writes_is_replicated() -> anyhow::Result<()> {
    // Release 0.1.0 has no encryption.
    let mut all = releases::built().into_iter().filter(|release| release.level >= 2);
    all.try_for_each(|release| boto3_beside("old_gateway", Some(&release)))
}

#[test]
fn buckets_and_keys_are_imported() -> anyhow::Result<()> {
    boto3("importing")
}

#[test]
#[ignore = "needs minio and mc in PATH"]
fn minio_is_a_source_and_a_destination() -> anyhow::Result<()> {
    if !installed("minio") || !installed("mc") {
        return Ok(());
    }
    boto3("with_minio")
}

/// What the pages assume: two stores, in each of which alice has a versioned bucket.
const TWO_STORES: &str = r#"```
export AWS_DEFAULT_REGION=us-east-1
store() {
  eval "$(nacre s3 --pool $1 user create alice)"
  nacre s3 --pool $1 serve --listen ${2#http://} > $1.log 2>&1 &
  until grep -q serving $1.log; do kill -0 $!; sleep 0.1; done
  aws --endpoint-url $2 s3api create-bucket --bucket photos --object-lock-enabled-for-bucket
}
store other https://s3.west.example
nacre s3 --pool other key create alice --json > west-key.json
store s3 https://s3.east.example
aws --endpoint-url https://s3.east.example s3api put-object --bucket photos --key a
```"#;

#[test]
fn the_commands_of_the_pages_work() -> anyhow::Result<()> {
    if !installed("/usr/bin/aws") {
        return Ok(());
    }
    let _alone = alone();
    let replication = include_str!("../../docs/operations/s3-replication.md");
    let import = include_str!("../../docs/operations/s3-import.md");
    let mut pages = [TWO_STORES, replication, import].concat();
    for site in ["https://s3.east.example", "https://s3.west.example"] {
        pages = pages.replace(site, &format!("http://127.0.0.1:{}", free_port()?));
    }
    says(&type_page(&cluster()?, &pages)?, &["1 objects are equal", "1 versions copied"])
}
