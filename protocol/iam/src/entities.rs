//! Creating, listing, changing and deleting users, groups, roles and managed policies.

use crate::call::{done, tag_list};
use crate::directory::built_in;
use crate::policies::{document, encoded, set_link};
use crate::{Call, Entity, Error, Kind, PIN, Parameters, Result, Tags, date};
use serde_json::{Value, json};

/// An account has at most this many of each kind.
const ENTITIES_MAX: usize = 1000;
const SESSION_SECONDS: std::ops::RangeInclusive<u64> = 3600..=43_200;

fn path<'a>(parameters: &'a Parameters, name: &str) -> Result<Option<&'a str>> {
    let is_legal = |c: char| c.is_ascii_graphic() && !"*?$".contains(c);
    match parameters.text(name, 512)? {
        Some(path)
            if !(path.starts_with('/') && path.ends_with('/') && path.chars().all(is_legal)) =>
        {
            Err(Error::invalid(format!(
                "{name} must begin and end with /, and have no spaces or wildcards"
            )))
        }
        path => Ok(path),
    }
}

fn name_bytes_max(kind: Kind) -> usize {
    if matches!(kind, Kind::User | Kind::Role) { 64 } else { 128 }
}

pub(crate) fn holders<'a>(call: &'a Call<'_>, of: &'a Entity) -> impl Iterator<Item = &'a Entity> {
    call.directory.entities.values().filter(|it| it.links.contains(&of.id))
}

fn describe(call: &Call<'_>, entity: &Entity) -> Value {
    let mut all = json!({
        format!("{:?}Name", entity.kind): entity.name,
        format!("{:?}Id", entity.kind): entity.id,
        "Arn": entity.arn(call.account),
        "Path": entity.path,
        "CreateDate": date(entity.created_ms),
        "Description": Some(&entity.description).filter(|text| !text.is_empty()),
        "Tags": Some(tag_list(&entity.tags)).filter(|tags| !tags.is_empty()),
    });
    if entity.kind == Kind::Role {
        all["AssumeRolePolicyDocument"] =
            encoded(entity.trust.split(PIN).next().unwrap_or_default()).into();
        all["MaxSessionDuration"] = entity.session_seconds.into();
    } else if let Some((updated_ms, _)) = entity.versions.values().last() {
        all["DefaultVersionId"] = format!("v{}", entity.default_version).into();
        all["AttachmentCount"] = holders(call, entity).count().into();
        all["IsAttachable"] = true.into();
        all["UpdateDate"] = date(*updated_ms).into();
    }
    all
}

fn page<'a>(call: &Call<'_>, field: &str, all: impl Iterator<Item = &'a Entity>) -> Result<Value> {
    call.page(
        field,
        all.map(|it| (format!("{} {}", it.name.to_lowercase(), it.id), describe(call, it)))
            .collect(),
    )
}

/// Stores a new or renamed entity, if the caller may use its ARN and the name is free.
fn store(call: &mut Call<'_>, entity: Entity) -> Result<Value> {
    call.host.authorize(&entity.arn(call.account), &entity.tags)?;
    if call.directory.named(entity.kind, &entity.name).is_some_and(|other| other.id != entity.id) {
        return Err(Error::exists(&entity.kind.word(), &entity.name));
    }
    let described = json!({format!("{:?}", entity.kind): describe(call, &entity)});
    call.directory.entities.insert(entity.id.clone(), entity);
    Ok(described)
}

pub fn create(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let parameters = call.parameters;
    let mut entity = Entity {
        kind,
        id: format!("{}{:.17}", ["AIDA", "AGPA", "AROA", "ANPA"][kind as usize], call.new_id),
        name: parameters.name(&format!("{kind:?}Name"), name_bytes_max(kind))?.into(),
        path: path(parameters, "Path")?.unwrap_or("/").into(),
        description: parameters.text("Description", 1000)?.unwrap_or_default().into(),
        created_ms: call.now_ms,
        ..Entity::default()
    };
    parameters.add_tags(&mut entity.tags)?;
    if kind == Kind::Role {
        entity.trust = document(call, "AssumeRolePolicyDocument", true)?;
        entity.session_seconds =
            parameters.number("MaxSessionDuration", SESSION_SECONDS)?.unwrap_or(3600);
        call.directory.has_had_roles = true;
    } else if kind == Kind::Policy {
        entity.versions.insert(1, (call.now_ms, document(call, "PolicyDocument", false)?));
        (entity.default_version, entity.last_version) = (1, 1);
    }
    let created = store(call, entity)?;
    Error::limit("of this kind in an account", call.directory.all(kind).count(), ENTITIES_MAX)?;
    Ok(created)
}

pub fn get(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let found = if kind == Kind::User { call.user_or_caller()? } else { Some(call.find(kind)?) };
    let Some(entity) = found else {
        let arn = crate::arn(call.account, "root");
        return Ok(json!({"User": {"UserId": call.account, "Arn": arn, "CreateDate": date(0)}}));
    };
    let mut all =
        if kind == Kind::Group { page(call, "Users", holders(call, entity))? } else { json!({}) };
    all[format!("{kind:?}")] = describe(call, entity);
    Ok(all)
}

pub fn delete(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let entity = call.edit(kind)?.clone();
    let uses = [
        ("delete its inline policies", !entity.inline.is_empty()),
        ("detach its policies and leave its groups", !entity.links.is_empty()),
        ("remove it from all who have it", holders(call, &entity).next().is_some()),
        (
            "delete its access keys",
            call.directory.keys.values().any(|key| key.user.as_ref() == Some(&entity.id)),
        ),
        ("delete its other versions", entity.versions.len() > 1),
    ];
    match uses.iter().find(|(_, is_used)| *is_used) {
        Some((step, _)) => Err(Error::conflict(format!(
            "cannot delete {} '{}': {step} first",
            kind.word(),
            entity.name
        ))),
        None => Ok(done(call.directory.entities.remove(&entity.id))),
    }
}

pub fn list(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let prefix = call.parameters.get("PathPrefix").unwrap_or("/");
    call.authorize(&format!("{}{prefix}", kind.word()))?;
    let is_below = |it: &&Entity| it.path.starts_with(prefix);
    if kind != Kind::Policy {
        return page(call, &format!("{kind:?}s"), call.directory.all(kind).filter(is_below));
    }
    let scope = call.parameters.choice("Scope", &["All", "AWS", "Local"])?;
    let with_unused = call.parameters.choice("OnlyAttached", &["false", "true"])? == "false";
    let mut all: Vec<&Entity> = Vec::from_iter(built_in().filter(|_| scope != "Local"));
    all.extend(call.directory.all(kind).filter(|_| scope != "AWS"));
    all.retain(|it| is_below(it) && (with_unused || holders(call, it).next().is_some()));
    page(call, "Policies", all.into_iter())
}

pub fn rename(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let (mut entity, field) = (call.find(kind)?.clone(), format!("New{kind:?}Name"));
    if call.parameters.get(&field).is_some() {
        entity.name = call.parameters.name(&field, name_bytes_max(kind))?.into();
    }
    entity.path = path(call.parameters, "NewPath")?.map_or(entity.path, String::from);
    store(call, entity).map(done)
}

pub fn update_role(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    let (mut role, parameters) = (call.find(kind)?.clone(), call.parameters);
    role.description = parameters.text("Description", 1000)?.map_or(role.description, String::from);
    role.session_seconds =
        parameters.number("MaxSessionDuration", SESSION_SECONDS)?.unwrap_or(role.session_seconds);
    store(call, role)
}

pub fn update_trust(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    call.edit(kind)?.trust = document(call, "PolicyDocument", true)?;
    Ok(json!({}))
}

pub fn set_member(call: &mut Call<'_>, is_member: bool) -> Result<Value> {
    let (group, user) = (call.find(Kind::Group)?.clone(), call.named(Kind::User)?.clone());
    set_link(call, user, &group, is_member)
}

pub fn groups(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    page(call, "Groups", call.directory.linked(call.find(kind)?, Kind::Group))
}

pub fn summary(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    call.host.authorize("*", &Tags::new())?;
    let entry = |key: &str, value: usize| json!({"key": key, "value": value});
    let mut all = vec![entry("AccessKeysPerUserQuota", crate::keys::KEYS_MAX)];
    for (name, kind) in [
        ("Users", Kind::User),
        ("Groups", Kind::Group),
        ("Roles", Kind::Role),
        ("Policies", Kind::Policy),
    ] {
        all.extend([
            entry(name, call.directory.all(kind).count()),
            entry(&format!("{name}Quota"), ENTITIES_MAX),
        ]);
    }
    Ok(json!({"SummaryMap": all}))
}
