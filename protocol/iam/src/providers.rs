//! An account's OpenID providers. Gateways contact only issuers that an administrator has approved.

use crate::call::{done, tag_list};
use crate::query::check_text;
use crate::{Call, Error, Kind, Provider, Result, account_in, arn, date, issuer_name};
use serde_json::{Value, json};

const LIST_MAX: usize = 100;

fn texts(call: &Call<'_>, name: &str) -> Result<Vec<String>> {
    let all = call.parameters.list(name, "");
    Error::limit(&format!("entries in {name}"), all.len(), LIST_MAX)?;
    all.into_iter().map(|text| check_text(name, text, 255).map(String::from)).collect()
}

fn name<'a>(call: &Call<'a>) -> Result<&'a str> {
    let given = call.parameters.required("OpenIDConnectProviderArn")?;
    let own = account_in(given).filter(|(account, _)| *account == call.account);
    own.and_then(|(_, rest)| rest.strip_prefix("oidc-provider/"))
        .ok_or_else(|| Error::missing("provider", given))
}

pub fn find<'a>(call: &'a mut Call<'_>) -> Result<&'a mut Provider> {
    let name = name(call)?;
    let found = call.directory.providers.get_mut(name);
    let tags = found.as_ref().map(|it| it.tags.clone()).unwrap_or_default();
    call.host.authorize(&arn(call.account, &format!("oidc-provider/{name}")), &tags)?;
    found.ok_or_else(|| Error::missing("provider", name))
}

pub fn create(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let url = check_text("Url", call.parameters.required("Url")?, 255)?;
    let (name, resource) = (issuer_name(url), format!("oidc-provider/{}", issuer_name(url)));
    call.authorize(&resource)?;
    let Some(audiences) = call.host.audiences(name) else {
        let message = format!("an administrator must first run `nacre s3 issuer add {url}`");
        return Err(Error { code: "InvalidInput", status: 400, message });
    };
    let (given, thumbprints) = (texts(call, "ClientIDList")?, texts(call, "ThumbprintList")?);
    let client_ids = if given.is_empty() { audiences.to_vec() } else { given };
    let mut new = Provider {
        url: url.into(),
        created_ms: call.now_ms,
        client_ids,
        thumbprints,
        ..Provider::default()
    };
    call.parameters.add_tags(&mut new.tags)?;
    match call.directory.providers.insert(name.into(), new) {
        Some(_) => Err(Error::exists("provider", name)),
        None => Ok(json!({"OpenIDConnectProviderArn": arn(call.account, &resource)})),
    }
}

pub fn get(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let provider = find(call)?;
    Ok(json!({
        "Url": provider.url.trim_start_matches("https://"),
        "ClientIDList": provider.client_ids,
        "ThumbprintList": provider.thumbprints,
        "CreateDate": date(provider.created_ms),
        "Tags": tag_list(&provider.tags),
    }))
}

pub fn delete(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let name = name(call)?;
    find(call)?;
    Ok(done(call.directory.providers.remove(name)))
}

pub fn list(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    call.authorize("oidc-provider/")?;
    let item = |name| json!({"Arn": arn(call.account, &format!("oidc-provider/{name}"))});
    Ok(
        json!({"OpenIDConnectProviderList": Vec::from_iter(call.directory.providers.keys().map(item))}),
    )
}

pub fn set_client(call: &mut Call<'_>, is_added: bool) -> Result<Value> {
    let id = check_text("ClientID", call.parameters.required("ClientID")?, 255)?;
    let all = &mut find(call)?.client_ids;
    if !is_added {
        all.retain(|known| known != id);
    } else if !all.iter().any(|known| known == id) {
        all.push(id.into());
    }
    Error::limit("client IDs", all.len(), LIST_MAX).map(done)
}

pub fn set_thumbprints(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    find(call)?.thumbprints = texts(call, "ThumbprintList")?;
    Ok(json!({}))
}

pub fn tags(call: &mut Call<'_>, _: Kind) -> Result<Value> {
    let tags = find(call)?.tags.clone();
    call.tag_page(&tags)
}
