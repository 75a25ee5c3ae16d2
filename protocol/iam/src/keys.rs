//! Access keys. `Label` and `Expiration` are our additions to AWS's parameters. The gateway makes the
//! keys' records follow the directory, and adds secrets and last uses to the replies.

use crate::call::done;
use crate::{Call, Entity, Error, Key, Kind, Result, date};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Of each user, and of the account itself.
pub const KEYS_MAX: usize = 100;

fn describe(id: &str, key: &Key, user: Option<&Entity>) -> Value {
    json!({
        "AccessKeyId": id,
        "UserName": user.map(|user| &user.name),
        "Status": if key.is_inactive { "Inactive" } else { "Active" },
        "CreateDate": date(key.created_ms),
        "Label": key.label,
        "Expiration": key.expires_ms.map(date),
    })
}

fn keys_of<'a>(
    call: &'a Call<'_>,
    user: Option<&'a Entity>,
) -> impl Iterator<Item = (&'a String, &'a Key)> {
    call.directory.keys.iter().filter(move |(_, key)| key.user.as_ref() == user.map(|it| &it.id))
}

fn find(call: &Call<'_>) -> Result<(String, Key)> {
    let id = call.parameters.required("AccessKeyId")?;
    let found = keys_of(call, call.user_or_caller()?).find(|(known, _)| *known == id);
    Ok((id.into(), found.ok_or_else(|| Error::missing("access key", id))?.1.clone()))
}

pub fn create(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let user = call.user_or_caller()?;
    Error::limit("access keys", keys_of(call, user).count() + 1, KEYS_MAX)?;
    let expiry = |text| {
        let seconds =
            OffsetDateTime::parse(text, &Rfc3339).map_or(0, OffsetDateTime::unix_timestamp);
        let ms = u64::try_from(seconds * 1000).ok().filter(|ms| *ms > call.now_ms);
        ms.ok_or_else(|| {
            Error::invalid("Expiration must be a future time, such as 2040-01-31T00:00:00Z")
        })
    };
    let key = Key {
        user: user.map(|user| user.id.clone()),
        created_ms: call.now_ms,
        label: call.parameters.text("Label", 256)?.unwrap_or_default().into(),
        expires_ms: call.parameters.get("Expiration").map(expiry).transpose()?,
        is_inactive: false,
    };
    let described = json!({"AccessKey": describe(call.new_id, &key, user)});
    call.directory.keys.insert(call.new_id.into(), key);
    Ok(described)
}

pub fn update(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let (id, key) = find(call)?;
    call.parameters.required("Status")?;
    let is_inactive = call.parameters.choice("Status", &["Active", "Inactive"])? == "Inactive";
    Ok(done(call.directory.keys.insert(id, Key { is_inactive, ..key })))
}

pub fn delete(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let (id, _) = find(call)?;
    Ok(done(call.directory.keys.remove(&id)))
}

pub fn list(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let user = call.user_or_caller()?;
    call.page(
        "AccessKeyMetadata",
        keys_of(call, user).map(|(id, key)| (id.clone(), describe(id, key, user))).collect(),
    )
}

pub fn last_used(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let id = call.parameters.required("AccessKeyId")?;
    let key = call.directory.keys.get(id);
    let user = key.and_then(|key| call.directory.by_id(key.user.as_ref()?));
    match user {
        Some(user) => call.host.authorize(&user.arn(call.account), &user.tags)?,
        None => call.authorize("root")?,
    }
    key.ok_or_else(|| Error::missing("access key", id))?;
    let unknown = json!({"ServiceName": "N/A", "Region": "N/A"});
    Ok(json!({"UserName": user.map(|user| &user.name), "AccessKeyLastUsed": unknown}))
}
