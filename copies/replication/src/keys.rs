//! Reads the access keys that Ceph, MinIO or Nacre have exported as JSON.
//!
//! A key with a restriction that Nacre cannot enforce is left out. No message quotes a secret.

use anyhow::{Context as _, Result, ensure};
use nacre_console::output;
use nacre_s3::KeyPair;
use serde_json::{Value, json};
use std::io::{Read as _, read_to_string};
use std::path::Path;

const INPUT_BYTES_MAX: u64 = 16 << 20;

pub struct ExportedKey {
    /// Its account in the other store. It is empty if the export names none.
    user: String,
    pair: KeyPair,
    /// Empty if it has none.
    policy: String,
    /// Why it must not be imported.
    obstacle: Option<String>,
    /// A MinIO service account does not say whether its parent is disabled.
    needs_account: bool,
}

fn field<'a>(object: &'a Value, names: &[&str]) -> Option<&'a str> {
    names.iter().find_map(|name| object[name].as_str().filter(|text| !text.is_empty()))
}

/// `name` is that of a MinIO user, which is also its access key.
fn key(object: &Value, name: &str) -> Option<ExportedKey> {
    let pair = KeyPair {
        access_key: field(object, &["access_key", "accessKey"]).unwrap_or(name).into(),
        secret_key: field(object, &["secret_key", "secretKey"])?.into(),
    };
    let policies = ["sessionPolicy", "policy"].map(|name| &object[name]);
    let policy = match policies.into_iter().find(|policy| !policy.is_null()) {
        None => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(policy) => policy.to_string(),
    };
    let user = field(object, &["user", "parent", "parentUser"]).unwrap_or(name).into();
    let needs_account = field(object, &["parent", "parentUser"]).is_some();
    let obstacle = obstacle(object, &pair, &policy);
    Some(ExportedKey { user, obstacle, pair, policy, needs_account })
}

fn obstacle(object: &Value, pair: &KeyPair, policy: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.@+".contains(c);
    let status = field(object, &["accountStatus", "status"]);
    let expires = |time: &str| !time.starts_with("1970-01-01") && !time.starts_with("0001-01-01");
    let why =
        if !(3..=128).contains(&pair.access_key.len()) || !pair.access_key.chars().all(is_plain) {
            "an access key has 3 to 128 letters, digits, '-', '_', '.', '@' or '+'"
        } else if !(8..=256).contains(&pair.secret_key.len()) {
            "a secret key has 8 to 256 bytes"
        } else if object["active"] == false || matches!(status, Some("disabled" | "off")) {
            "it is disabled"
        } else if field(object, &["expiration"]).is_some_and(expires) {
            "it has an expiry date"
        } else if policy.is_empty() {
            return None;
        } else {
            return nacre_s3::check_key_policy(policy).err();
        };
    Some(why.into())
}

/// The output of `radosgw-admin user info`.
fn ceph_keys(user: &Value) -> Option<Vec<ExportedKey>> {
    let is_limited = user["suspended"].as_u64().is_some_and(|flag| flag != 0)
        || field(user, &["op_mask"]).is_some_and(|mask| mask != "read, write, delete");
    let convert = |object: &Value| {
        let mut key = key(object, "")?;
        let is_full = |it: &Value| it["id"] == key.user && it["permissions"] == "full-control";
        let is_full = user["subusers"].as_array().is_some_and(|all| all.iter().any(is_full));
        if is_limited || key.user.contains(':') && !is_full {
            key.obstacle = Some("its user is suspended, or has limited permissions".into());
        }
        key.user.truncate(key.user.find(':').unwrap_or(key.user.len()));
        Some(key)
    };
    user["keys"].as_array()?.iter().map(convert).collect()
}

fn keys(value: &Value) -> Option<Vec<ExportedKey>> {
    match value {
        Value::Array(all) => {
            Some(all.iter().map(keys).collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
        }
        _ if value["keys"].is_array() => ceph_keys(value),
        _ => key(value, "").map(|key| vec![key]).or_else(|| {
            value.as_object()?.iter().map(|(name, object)| key(object, name)).collect()
        }),
    }
}

/// Reads the JSON documents in a file, or with `-` in standard input. `user` replaces the keys'
/// accounts, and `policy` limits them.
pub fn read(file: &Path, user: Option<String>, policy: Option<String>) -> Result<Vec<ExportedKey>> {
    let keys = parse(&read_text(file)?)?;
    // MinIO's export has this beside svcaccts.json, which does not show that a parent is disabled.
    let (users, mut parents) = (file.with_file_name("users.json"), Value::Null);
    if keys.iter().any(|key| key.needs_account) && users.symlink_metadata().is_ok() {
        let parsed = read_text(&users).and_then(|text| Ok(serde_json::from_str(&text)?));
        parents = parsed.with_context(|| {
            format!("{} must show which parents are disabled: export it again", users.display())
        })?;
    }
    let check_parent = |mut key: ExportedKey| {
        if key.needs_account && parents[&key.user]["status"] == "disabled" {
            key.obstacle = Some("its parent is disabled".into());
        }
        key
    };
    let adapt = |key: ExportedKey| ExportedKey {
        user: user.clone().unwrap_or(key.user),
        needs_account: key.needs_account && user.is_none(),
        obstacle: key.obstacle.or_else(|| {
            let has_both = policy.is_some() && !key.policy.is_empty();
            has_both.then(|| "its own policy cannot be combined with --policy".into())
        }),
        policy: policy.clone().filter(|_| key.policy.is_empty()).unwrap_or(key.policy),
        ..key
    };
    Ok(keys.into_iter().map(check_parent).map(adapt).collect())
}

fn read_text(file: &Path) -> Result<String> {
    let text = match file.to_str() {
        Some("-") => read_to_string(std::io::stdin().take(INPUT_BYTES_MAX)),
        _ => std::fs::File::open(file).and_then(|file| read_to_string(file.take(INPUT_BYTES_MAX))),
    };
    let text = text.with_context(|| format!("cannot read {}", file.display()))?;
    ensure!((text.len() as u64) < INPUT_BYTES_MAX, "the input exceeds 16 MiB: split it");
    Ok(text.trim_start_matches('\u{feff}').into())
}

fn parse(text: &str) -> Result<Vec<ExportedKey>> {
    let mut all = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
        all.extend(keys(&value.context("the input is not JSON")?).context(
            "expected JSON from `radosgw-admin user info`, MinIO's users.json or svcaccts.json, \
             or objects with user, access_key and secret_key",
        )?);
    }
    ensure!(!all.is_empty(), "the input contains no access key");
    Ok(all)
}

/// Imports keys, creates their accounts, and prints the result. `check_name` judges account names.
pub async fn import(
    context: &nacre_console::Context,
    store: &nacre_bucket::Store,
    mut keys: Vec<ExportedKey>,
    check_name: fn(&str) -> Result<String, String>,
) -> Result<()> {
    let (archive, mut rows) = (nacre_s3::archive::Archive::new(store.clone()), Vec::new());
    keys.sort_by_key(|key| key.needs_account);
    for ExportedKey { user, pair, policy, obstacle, needs_account } in keys {
        let result: Result<()> = async {
            obstacle.map_or(Ok(()), |why| Err(anyhow::Error::msg(why)))?;
            check_name(&user).map_err(|why| anyhow::anyhow!("{why}: add --user"))?;
            if !store.has_user(&user).await? {
                ensure!(
                    !needs_account,
                    "its parent has no account here: import or create that first"
                );
                store.create_user(&user).await?;
            }
            Ok(archive.add_key(&user, &pair, &policy).await?)
        }
        .await;
        let skipped = result.err().map(|error| format!("{error:#}"));
        rows.push(json!({ "access_key": pair.access_key, "user": user, "skipped": skipped }));
    }
    let skipped = rows.iter().filter(|row| !row["skipped"].is_null()).count();
    let columns = [("ACCESS KEY", "access_key"), ("USER", "user"), ("SKIPPED", "skipped")];
    output::print(context.format, &Value::Array(rows), |rows| output::rows(rows, &columns));
    ensure!(skipped == 0, "{skipped} keys were skipped; any others are imported");
    Ok(())
}
