//! The table of actions, and what their handlers share.

use crate::directory::Kind::{self, Group, Policy, Role, User};
use crate::{Directory, Entity, Parameters, Tags, arn, entities, keys, policies, providers};
use serde_json::{Value, json};

/// An error with AWS's code and HTTP status.
#[derive(Debug)]
pub struct Error {
    pub code: &'static str,
    pub status: u16,
    pub message: String,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn invalid(message: impl Into<String>) -> Error {
        Error { code: "ValidationError", status: 400, message: message.into() }
    }

    pub fn malformed(message: String) -> Error {
        Error { code: "MalformedPolicyDocument", status: 400, message }
    }

    pub(crate) fn missing(what: &str, name: &str) -> Error {
        let message = format!("The {what} with name {name:.200} cannot be found.");
        Error { code: "NoSuchEntity", status: 404, message }
    }

    pub(crate) fn exists(what: &str, name: &str) -> Error {
        let message = format!("The {what} with name {name} already exists.");
        Error { code: "EntityAlreadyExists", status: 409, message }
    }

    pub(crate) fn conflict(message: String) -> Error {
        Error { code: "DeleteConflict", status: 409, message }
    }

    pub fn limit(what: &str, count: usize, most: usize) -> Result<()> {
        let message = format!("the limit is {most} {what}: remove some");
        if count <= most {
            Ok(())
        } else {
            Err(Error { code: "LimitExceeded", status: 409, message })
        }
    }
}

/// What an action needs from the gateway.
pub trait Host {
    /// Refuses the action unless the caller may apply it to this resource.
    fn authorize(&self, resource: &str, tags: &Tags) -> Result<()>;
    fn check_policy(&self, text: &str, is_trust: bool) -> Result<()>;
    /// The default audiences of this OpenID issuer, if an administrator has approved it.
    fn audiences(&self, issuer: &str) -> Option<&[String]>;
}

/// One request. After an error, its directory must be dropped.
pub struct Call<'a> {
    pub account: &'a str,
    /// The ID of the calling user or role.
    pub caller: Option<&'a str>,
    pub directory: &'a mut Directory,
    pub parameters: &'a Parameters,
    pub host: &'a dyn Host,
    pub now_ms: u64,
    /// The ID for what it creates.
    pub new_id: &'a str,
}

type Handler = fn(&mut Call<'_>, Kind) -> Result<Value>;

const ALL: &[Kind] = &[User, Group, Role, Policy];
const HOLDERS: &[Kind] = &[User, Group, Role];
const TAGGED: &[Kind] = &[User, Role, Policy];
const ONCE: &[Kind] = &[User];

/// A `*` stands for each of the kinds.
const ACTIONS: &[(&str, &[Kind], Handler)] = &[
    ("Create*", ALL, entities::create),
    ("Get*", ALL, entities::get),
    ("Delete*", ALL, entities::delete),
    ("List*s", HOLDERS, entities::list),
    ("ListPolicies", &[Policy], entities::list),
    ("Update*", &[User, Group], entities::rename),
    ("Update*", &[Role], entities::update_role),
    ("Update*Description", &[Role], entities::update_role),
    ("UpdateAssume*Policy", &[Role], entities::update_trust),
    ("Tag*", TAGGED, |call, kind| call.parameters.add_tags(&mut call.edit(kind)?.tags).map(done)),
    ("Untag*", TAGGED, |call, kind| Ok(untag(call.parameters, &mut call.edit(kind)?.tags))),
    ("List*Tags", TAGGED, |call, kind| call.tag_page(&call.find(kind)?.tags)),
    ("AddUserToGroup", ONCE, |call, _| entities::set_member(call, true)),
    ("RemoveUserFromGroup", ONCE, |call, _| entities::set_member(call, false)),
    ("ListGroupsForUser", ONCE, entities::groups),
    ("GetAccountSummary", ONCE, entities::summary),
    ("Put*Policy", HOLDERS, policies::put_inline),
    ("Get*Policy", HOLDERS, policies::get_inline),
    ("Delete*Policy", HOLDERS, policies::delete_inline),
    ("List*Policies", HOLDERS, policies::list_inline),
    ("Attach*Policy", HOLDERS, |call, kind| policies::attach(call, kind, true)),
    ("Detach*Policy", HOLDERS, |call, kind| policies::attach(call, kind, false)),
    ("ListAttached*Policies", HOLDERS, policies::list_attached),
    ("ListEntitiesFor*", &[Policy], policies::list_holders),
    ("Create*Version", &[Policy], policies::create_version),
    ("Get*Version", &[Policy], policies::get_version),
    ("Delete*Version", &[Policy], policies::delete_version),
    ("SetDefault*Version", &[Policy], policies::set_default),
    ("List*Versions", &[Policy], policies::list_versions),
    ("CreateAccessKey", ONCE, keys::create),
    ("UpdateAccessKey", ONCE, keys::update),
    ("DeleteAccessKey", ONCE, keys::delete),
    ("ListAccessKeys", ONCE, keys::list),
    ("GetAccessKeyLastUsed", ONCE, keys::last_used),
    ("CreateOpenIDConnectProvider", ONCE, providers::create),
    ("GetOpenIDConnectProvider", ONCE, providers::get),
    ("DeleteOpenIDConnectProvider", ONCE, providers::delete),
    ("ListOpenIDConnectProviders", ONCE, providers::list),
    ("AddClientIDToOpenIDConnectProvider", ONCE, |call, _| providers::set_client(call, true)),
    ("RemoveClientIDFromOpenIDConnectProvider", ONCE, |call, _| providers::set_client(call, false)),
    ("UpdateOpenIDConnectProviderThumbprint", ONCE, providers::set_thumbprints),
    ("TagOpenIDConnectProvider", ONCE, |call, _| {
        call.parameters.add_tags(&mut providers::find(call)?.tags).map(done)
    }),
    ("UntagOpenIDConnectProvider", ONCE, |call, _| {
        Ok(untag(call.parameters, &mut providers::find(call)?.tags))
    }),
    ("ListOpenIDConnectProviderTags", ONCE, providers::tags),
    // Nothing can have these here. Terraform asks for them before it deletes a user or a role.
    ("ListInstanceProfilesFor*", &[Role], |call, kind| call.none(kind, "InstanceProfiles")),
    ("ListMFADevices", ONCE, |call, kind| call.none(kind, "MFADevices")),
    ("ListSSHPublicKeys", ONCE, |call, kind| call.none(kind, "SSHPublicKeys")),
    ("ListSigningCertificates", ONCE, |call, kind| call.none(kind, "Certificates")),
    ("ListServiceSpecificCredentials", ONCE, |call, kind| {
        call.none(kind, "ServiceSpecificCredentials")
    }),
    ("ListVirtualMFADevices", ONCE, |call, _| {
        call.parameters.get("AssignmentStatus");
        call.page("VirtualMFADevices", Vec::new())
    }),
    ("GetLoginProfile", ONCE, no_login),
    ("DeleteLoginProfile", ONCE, no_login),
];

fn actions() -> impl Iterator<Item = (String, Kind, Handler)> {
    ACTIONS.iter().flat_map(|&(name, kinds, handler)| {
        kinds.iter().map(move |&kind| (name.replace('*', &format!("{kind:?}")), kind, handler))
    })
}

pub fn action_names() -> Vec<String> {
    actions().map(|(name, ..)| name).collect()
}

/// The result of an action that has nothing to say.
pub(crate) fn done<T>(_: T) -> Value {
    json!({})
}

fn no_login(call: &mut Call<'_>, kind: Kind) -> Result<Value> {
    Err(Error::missing("login profile", &call.find(kind)?.name))
}

fn untag(parameters: &Parameters, tags: &mut Tags) -> Value {
    let keys = parameters.list("TagKeys", "");
    tags.retain(|key, _| !keys.iter().any(|it| it.eq_ignore_ascii_case(key)));
    json!({})
}

pub(crate) fn tag_list(tags: &Tags) -> Vec<Value> {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

impl Call<'_> {
    pub fn run(&mut self) -> Result<Value> {
        let action = self.parameters.required("Action")?;
        let Some((_, kind, handler)) = actions().find(|(name, ..)| name == action) else {
            let message = format!("the IAM action '{action:.80}' is not supported");
            return Err(Error { code: "InvalidAction", status: 400, message });
        };
        let result = handler(self, kind)?;
        self.parameters.finish().map(|()| result)
    }

    pub(crate) fn authorize(&self, resource: &str) -> Result<()> {
        self.host.authorize(&arn(self.account, resource), &Tags::new())
    }

    /// The entity that the request names, without a check of the caller's rights.
    pub(crate) fn named(&self, kind: Kind) -> Result<&Entity> {
        let name = self.name(kind)?;
        let found = match kind {
            Policy => self.directory.by_arn(self.account, kind, name),
            _ => self.directory.named(kind, name),
        };
        found.ok_or_else(|| Error::missing(&kind.word(), name))
    }

    fn name(&self, kind: Kind) -> Result<&str> {
        self.parameters
            .required(&format!("{kind:?}{}", if kind == Policy { "Arn" } else { "Name" }))
    }

    /// The entity that the action applies to. Only a caller with the right learns that it is missing.
    pub(crate) fn find(&self, kind: Kind) -> Result<&Entity> {
        let found = self.named(kind);
        match found {
            Ok(entity) => self.host.authorize(&entity.arn(self.account), &entity.tags)?,
            Err(_) if kind == Policy => self.host.authorize(self.name(kind)?, &Tags::new())?,
            Err(_) => self.authorize(&format!("{}/{}", kind.word(), self.name(kind)?))?,
        }
        found
    }

    pub(crate) fn edit(&mut self, kind: Kind) -> Result<&mut Entity> {
        let id = self.find(kind)?.id.clone();
        self.directory
            .entities
            .get_mut(&id)
            .ok_or_else(|| Error::invalid("a built-in policy cannot be changed"))
    }

    /// The named user, or else the caller. `None` is the account, which only it can be.
    pub(crate) fn user_or_caller(&self) -> Result<Option<&Entity>> {
        if self.parameters.get("UserName").is_some() {
            return self.find(User).map(Some);
        }
        let Some(id) = self.caller else { return Ok(None) };
        let user = self.directory.by_id(id).filter(|it| it.kind == User);
        let user = user.ok_or_else(|| {
            Error::invalid("Must specify userName when calling with non-User credentials")
        })?;
        self.host.authorize(&user.arn(self.account), &user.tags).map(|()| Some(user))
    }

    /// One page of a list. Each item has a unique name, by which the next page continues.
    pub(crate) fn page(&self, field: &str, mut items: Vec<(String, Value)>) -> Result<Value> {
        let most = self.parameters.number("MaxItems", 1..=1000)?.unwrap_or(100) as usize;
        let marker = self.parameters.get("Marker");
        items.retain(|(name, _)| Some(name.as_str()) > marker);
        items.sort_by(|a, b| a.0.cmp(&b.0));
        let marker = (items.len() > most).then(|| items[most - 1].0.clone());
        let items = Vec::from_iter(items.into_iter().take(most).map(|(_, item)| item));
        Ok(json!({field: items, "IsTruncated": marker.is_some(), "Marker": marker}))
    }

    pub(crate) fn tag_page(&self, tags: &Tags) -> Result<Value> {
        self.page("Tags", tags.keys().cloned().zip(tag_list(tags)).collect())
    }

    fn none(&self, kind: Kind, field: &str) -> Result<Value> {
        self.find(kind).and_then(|_| self.page(field, Vec::new()))
    }
}
