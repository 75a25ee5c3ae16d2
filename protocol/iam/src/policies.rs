//! Inline policies, attachments, and the versions of managed policies.

use crate::call::done;
use crate::entities::holders;
use crate::{Call, Entity, Error, Kind, Result, date};
use serde_json::{Value, json};

/// Of one policy, and of all inline policies of one holder. As in AWS, white space does not count.
const POLICY_BYTES_MAX: usize = 10 << 10;
/// Of attached policies, and of a user's groups.
const LINKS_MAX: usize = 20;
const VERSIONS_MAX: usize = 5;

fn size(text: &str) -> usize {
    text.split_ascii_whitespace().map(str::len).sum()
}

pub(crate) fn document(call: &Call<'_>, parameter: &str, is_trust: bool) -> Result<String> {
    let text = call.parameters.required(parameter)?.trim_start_matches('\u{feff}');
    Error::limit("characters in a policy", size(text), POLICY_BYTES_MAX)?;
    call.host.check_policy(text, is_trust).map(|()| text.into())
}

/// IAM returns documents percent-encoded.
pub fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

pub fn put_inline(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    call.find(kind)?;
    let (name, text) =
        (call.parameters.name("PolicyName", 128)?, document(call, "PolicyDocument", false)?);
    let inline = &mut call.edit(kind)?.inline;
    inline.insert(name.into(), text);
    Error::limit(
        "characters in all its inline policies",
        inline.values().map(|text| size(text)).sum(),
        POLICY_BYTES_MAX,
    )
    .map(done)
}

pub fn get_inline(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let (holder, name) = (call.find(kind)?, call.parameters.required("PolicyName")?);
    let text = encoded(holder.inline.get(name).ok_or_else(|| Error::missing("policy", name))?);
    Ok(json!({format!("{kind:?}Name"): holder.name, "PolicyName": name, "PolicyDocument": text}))
}

pub fn delete_inline(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let name = call.parameters.required("PolicyName")?;
    call.edit(kind)?.inline.remove(name).map(done).ok_or_else(|| Error::missing("policy", name))
}

pub fn list_inline(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    call.page(
        "PolicyNames",
        call.find(kind)?.inline.keys().map(|name| (name.clone(), json!(name))).collect(),
    )
}

pub(crate) fn set_link(
    call: &mut Call<'_>,
    mut holder: Entity,
    to: &Entity,
    is_set: bool,
) -> Result<Value> {
    if !is_set && !holder.links.contains(&to.id) && to.kind == Kind::Policy {
        return Err(Error::missing("attached policy", &to.name));
    }
    holder.links.retain(|id| *id != to.id);
    holder.links.extend(is_set.then(|| to.id.clone()));
    Error::limit(
        "attached policies, and as many groups",
        call.directory.linked(&holder, to.kind).count(),
        LINKS_MAX,
    )?;
    Ok(done(call.directory.entities.insert(holder.id.clone(), holder)))
}

pub fn attach(call: &mut Call<'_>, kind: Kind, is_attached: bool) -> Result<Value> {
    let (holder, policy) = (call.find(kind)?.clone(), call.named(Kind::Policy)?.clone());
    set_link(call, holder, &policy, is_attached)
}

pub fn list_attached(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let prefix = call.parameters.get("PathPrefix").unwrap_or("/");
    let all = call
        .directory
        .linked(call.find(kind)?, Kind::Policy)
        .filter(|it| it.path.starts_with(prefix));
    let all = all.map(|it| (it.arn(call.account), &it.name));
    call.page(
        "AttachedPolicies",
        all.map(|(arn, name)| (arn.clone(), json!({"PolicyName": name, "PolicyArn": arn})))
            .collect(),
    )
}

pub fn list_holders(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let kinds = ["", "User", "Group", "Role"];
    let (only, prefix) = (
        call.parameters.choice("EntityFilter", &kinds)?,
        call.parameters.get("PathPrefix").unwrap_or("/"),
    );
    let item = |it: &Entity| {
        let kind = format!("{:?}", it.kind);
        let item = json!({format!("{kind}Name"): it.name, format!("{kind}Id"): it.id});
        (kind.starts_with(only) && it.path.starts_with(prefix)).then(|| (it.id.clone(), item))
    };
    let mut page = call.page("All", holders(call, call.find(kind)?).filter_map(item).collect())?;
    let all = page["All"].take();
    for kind in &kinds[1..] {
        let own =
            all.as_array().into_iter().flatten().filter(|it| it.get(format!("{kind}Id")).is_some());
        page[format!("Policy{kind}s")] = own.cloned().collect();
    }
    Ok(page)
}

fn describe(policy: &Entity, number: u32) -> Value {
    let (created_ms, text) = &policy.versions[&number];
    json!({
        "VersionId": format!("v{number}"),
        "IsDefaultVersion": number == policy.default_version,
        "CreateDate": date(*created_ms),
        "Document": encoded(text),
    })
}

fn version(call: &Call<'_>) -> Result<u32> {
    let (policy, id) = (call.find(Kind::Policy)?, call.parameters.required("VersionId")?);
    policy
        .versions
        .keys()
        .copied()
        .find(|number| format!("v{number}") == id)
        .ok_or_else(|| Error::missing("policy version", id))
}

pub fn create_version(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let is_default = call.parameters.choice("SetAsDefault", &["false", "true"])? == "true";
    let (new, policy) = ((call.now_ms, document(call, "PolicyDocument", false)?), call.edit(kind)?);
    policy.last_version += 1;
    policy.versions.insert(policy.last_version, new);
    Error::limit("versions of a policy", policy.versions.len(), VERSIONS_MAX)?;
    if is_default {
        policy.default_version = policy.last_version;
    }
    Ok(json!({"PolicyVersion": describe(policy, policy.last_version)}))
}

pub fn get_version(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    Ok(json!({"PolicyVersion": describe(call.find(kind)?, version(call)?)}))
}

pub fn delete_version(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let (number, policy) = (version(call)?, call.edit(kind)?);
    match number == policy.default_version {
        true => Err(Error::conflict("cannot delete the default version of a policy".into())),
        false => Ok(done(policy.versions.remove(&number))),
    }
}

pub fn set_default(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    call.edit(kind)?.default_version = version(call)?;
    Ok(json!({}))
}

pub fn list_versions(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let policy = call.find(kind)?;
    let item = |&number: &u32| {
        let mut version = describe(policy, number);
        version["Document"].take();
        // The newest comes first.
        ((!number).to_string(), version)
    };
    call.page("Versions", policy.versions.keys().map(item).collect())
}
