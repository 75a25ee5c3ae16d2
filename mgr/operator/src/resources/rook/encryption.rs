//! Translates Rook's settings for encrypted disks into `spec.storage.encrypted`.

use serde_json::{Value, json};

use super::Invalid;

const FIELD: &str = "encrypted";

/// Rook has the setting for each node and disk. Here it holds for all, because any disk can get a
/// replica of any object.
pub(super) fn translate(spec: &mut Value) -> Result<(), Invalid> {
    fn collect(selection: &mut Value, found: &mut Vec<Value>) {
        let config = selection.get_mut("config").and_then(Value::as_object_mut);
        found.extend(config.and_then(|config| config.remove("encryptedDevice")));
        for list in ["nodes", "devices"] {
            let items = selection.get_mut(list).and_then(Value::as_array_mut);
            items.into_iter().flatten().for_each(|item| collect(item, found));
        }
    }
    let (Some(storage), mut found) = (spec.get_mut("storage"), Vec::new()) else { return Ok(()) };
    collect(storage, &mut found);
    let sets = storage.get_mut("storageClassDeviceSets").and_then(Value::as_array_mut);
    found.extend(sets.into_iter().flatten().filter_map(|set| set.as_object_mut()?.remove(FIELD)));
    if found.iter().all(super::is_off) {
        if found.iter().any(|it| *it == "false") && storage.get(FIELD).is_none() {
            storage[FIELD] = false.into();
        }
        return Ok(());
    }
    if found.iter().chain(storage.get(FIELD)).any(|it| *it != "true" && *it != json!(true)) {
        let reason = "write \"true\" wherever it is set: one plain disk exposes its replicas";
        return Err(Invalid::at("spec.storage.config.encryptedDevice", reason));
    }
    storage[FIELD] = true.into();
    Ok(())
}
