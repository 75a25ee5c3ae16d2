//! Errors name an object as POOL/OBJECT. OSDs of all releases write the pool's number there.

use super::call::Ask;
use nacre_maps::OsdMap;

/// Replaces the pool's number by its name where `text` first names the object of `ask`.
pub(super) fn name_pool(map: Option<&OsdMap>, ask: &Ask, text: &mut String) {
    let Ask::Object { object, .. } = ask else { return };
    let Some(pool) = map.and_then(|map| map.pool(object.pool)) else { return };
    let numbered = object.head().to_string();
    if let Some(at) = text.find(&numbered).filter(|&at| at == 0 || text[..at].ends_with(' '))
        && let Some(digits) = numbered.find('/')
    {
        text.replace_range(at..at + digits, &pool.name);
    }
}
