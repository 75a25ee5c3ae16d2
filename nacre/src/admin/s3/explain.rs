//! `nacre explain s3`.

use crate::admin::Context;
use crate::output;
use nacre_client::Cluster;
use nacre_s3::teams::{Request, explain};

#[derive(clap::Args)]
pub struct Args {
    /// The action, such as GetObject.
    action: String,
    /// BUCKET or BUCKET/KEY. For a listing, the key is its prefix.
    path: String,
    /// The sender: ACCOUNT, ACCOUNT/user/NAME or ACCOUNT/role/NAME, or an ARN. Default: an unsigned request.
    #[arg(long = "as", value_name = "SENDER", conflicts_with = "key")]
    principal: Option<String>,
    /// The sender's access key ID.
    #[arg(long, value_name = "ID")]
    key: Option<String>,
    /// The sender's address, for conditions.
    #[arg(long, value_name = "IP")]
    source_ip: Option<std::net::IpAddr>,
    /// The request comes over plain HTTP.
    #[arg(long)]
    unencrypted: bool,
    /// A header of the request, as 'NAME: VALUE'; repeat for more.
    #[arg(long)]
    header: Vec<String>,
    /// Pool that stores the S3 buckets and accounts.
    #[arg(long, default_value = "s3")]
    pool: String,
}

impl Args {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let path = self.path.trim_start_matches("s3://");
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let assumed = [
            (!self.unencrypted, "HTTPS (see --unencrypted)"),
            (self.source_ip.is_none(), "no client address (--source-ip)"),
            (self.header.is_empty(), "no headers (--header)"),
            (self.principal.iter().any(|it| it.contains("role/")), "no session tags or claims"),
        ];
        let assumed = Vec::from_iter(assumed.iter().filter(|it| it.0).map(|it| it.1));
        let request = Request {
            action: self.action,
            bucket: bucket.into(),
            key: key.into(),
            principal: self.principal,
            access_key: self.key,
            address: self.source_ip,
            is_secure: !self.unencrypted,
            headers: self.header,
        };
        let (allowed, reasons) = context.with_cluster(async |cluster: Cluster| {
            explain(super::open(&cluster, &self.pool).await?, request).await
        })?;
        let result =
            serde_json::json!({"allowed": allowed, "reasons": reasons, "assumed": assumed});
        output::print(context.format, &result, |_| {
            let verdict = if allowed { "allowed" } else { "denied" };
            let note = assumed.first().map(|_| format!("\nConditions saw {}.", assumed.join(", ")));
            format!("{verdict}\n  {}{}", reasons.join("\n  "), note.unwrap_or_default())
        });
        Ok(())
    }
}
