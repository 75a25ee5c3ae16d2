//! The bucket's settings, and ACLs. What cannot be carried never leaves the bucket more open to
//! other accounts than it was.

use super::Import;
use super::source::is_unsupported;
use anyhow::Result;
use nacre_bucket::{Acl, BucketRecord, Grant, Group, Right};
use nacre_s3::archive::{self, SETTINGS};
use nacre_s3_client::{Element, Request};

/// Nacre lacks these, or they name things at the source.
const LEFT_BEHIND: [&str; 3] = ["logging", "notification", "replication"];
const ENABLED: &str = ">Enabled</Status>";

fn group_grant(grant: &Element) -> Option<Grant> {
    let group = match grant.text_of("Grantee/URI").rsplit('/').next()? {
        "AllUsers" => Group::Everybody,
        "AuthenticatedUsers" => Group::Known,
        _ => return None,
    };
    let right = match grant.text_of("Permission") {
        "READ" => Right::Read,
        "WRITE" => Right::Write,
        "READ_ACP" => Right::ReadAcl,
        "WRITE_ACP" => Right::WriteAcl,
        "FULL_CONTROL" => Right::Full,
        _ => return None,
    };
    Some(Grant::to_group(group, right))
}

impl Import {
    pub(super) async fn settings(&mut self) -> Result<()> {
        for (parameter, name) in SETTINGS {
            if let Some(why) = self.setting(parameter, name).await? {
                self.omit(&format!("the setting '{name}'"), &why);
                self.keeps_acls &= !matches!(name, "public-access" | "ownership" | "policy");
                self.retire(name).await?;
            }
        }
        if self.args.url.contains(".amazonaws.com") {
            let advice = "if it is on, set it on this bucket, or public ACLs and policies apply";
            self.omit("the account's Block Public Access", advice);
        }
        for name in LEFT_BEHIND {
            let why = match self.source.setting(name).await {
                // MinIO has no logging, and returns a document without a target.
                Ok(Some(text)) if text.contains("<TargetBucket></") => continue,
                Ok(None) => continue,
                Ok(Some(_)) => "it cannot be imported".into(),
                Err(error) => error.to_string(),
            };
            self.omit(&format!("the setting '{name}'"), &why);
        }
        let acl = self.acl(Request::new("GET", &self.source.bucket, ""), "the bucket").await?;
        let edit = |record: &mut BucketRecord| {
            record.acl = acl.clone();
            true
        };
        self.bucket.change(edit).await?;
        self.bucket = self.bucket.reread().await?;
        Ok(())
    }

    /// Deals with the earlier version of a setting that can no longer be carried.
    async fn retire(&self, name: &str) -> Result<()> {
        if name == nacre_bucket::LIFECYCLE {
            // The old rules could delete what the source now keeps.
            self.archive.import_setting(&self.bucket, "", name, None).await?;
        } else if name == "policy" && self.bucket.record.setting(name).is_some() {
            // Removing it here would also remove its denials.
            let text = "the bucket has an earlier policy, which may allow too much: delete it";
            self.report.borrow_mut().failed.add(text.into());
        }
        Ok(())
    }

    /// Returns the reason if the setting was not carried.
    async fn setting(&self, parameter: &str, name: &str) -> Result<Option<String>> {
        let mut document = match self.source.setting(parameter).await {
            Err(error) if !error.is_transient() => return Ok(Some(error.to_string())),
            document => document?,
        };
        if name == "policy" && document.is_some() && !self.keeps_acls {
            return Ok(Some("a setting that may restrict it was not carried".into()));
        }
        // A marker that a rule adds here would hide the versions that a later run imports.
        let is_active = |rules: &&mut String| rules.contains(ENABLED);
        if name == nacre_bucket::LIFECYCLE
            && let Some(rules) = document.as_mut().filter(is_active)
        {
            *rules = rules.replace(ENABLED, ">Disabled</Status>");
            self.omit("the status of lifecycle rules", "enable them after the last run");
        }
        let source = &self.source.bucket;
        match self.archive.import_setting(&self.bucket, source, name, document.as_deref()).await {
            Err(archive::Error::Refused(why)) => Ok(Some(why)),
            result => Ok(result.map(|()| None)?),
        }
    }

    /// The grants to groups. An account's ID in another store says nothing about the accounts here.
    pub(super) async fn acl(&self, request: Request, subject: &str) -> Result<Option<Acl>> {
        let policy = match self.source.client.send(&request.query("acl", "")).await {
            // MinIO ignores the version, and so finds no object behind a delete marker.
            Err(error) if is_unsupported(&error) || error.is_not_found() => return Ok(None),
            Err(error) if !error.is_transient() => {
                self.omit("ACLs that cannot be read", subject);
                return Ok(None);
            }
            reply => reply?.xml("AccessControlPolicy")?,
        };
        let mut grants = vec![Grant::to_user(&self.bucket.record.owner, Right::Full)];
        for grant in policy.all("AccessControlList").flat_map(|list| list.all("Grant")) {
            match group_grant(grant) {
                Some(grant) if grants.contains(&grant) => {}
                Some(grant) if self.keeps_acls => grants.push(grant),
                Some(_) => self.omit("public ACLs, which an omitted setting may restrict", subject),
                None if grant.text_of("Grantee/ID") == policy.text_of("Owner/ID") => {}
                None => self.omit("ACL grants to other accounts", subject),
            }
        }
        Ok((grants.len() > 1).then_some(Acl { grants }))
    }
}
