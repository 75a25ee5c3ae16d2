//! The entities that may use the dashboard. The monitor publishes them whenever its authmap
//! changes, so a page view never waits for the monitor's thread.

use nacre_maps::{Access, AuthMap};
use nacre_types::{EntityName, Epoch};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// Distinguishes an entity from an earlier one of the same name, whose credentials are revoked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Incarnation {
    created_ms: u64,
    pub first_issue: u64,
}

impl Incarnation {
    pub fn of(auth: &AuthMap, entity: &EntityName) -> Option<Incarnation> {
        let first_issue = auth.first_issues.get(entity).copied().unwrap_or(0);
        Some(Incarnation { created_ms: auth.entities.get(entity)?.created_ms, first_issue })
    }
}

#[derive(Default)]
struct Published {
    epoch: Option<Epoch>,
    /// The newest CA, which has signed the credentials of all valid sessions.
    ca: String,
    entities: BTreeMap<EntityName, Incarnation>,
}

#[derive(Clone, Default)]
pub struct Viewers(Arc<RwLock<Published>>);

impl Viewers {
    pub fn follow(&self, auth: &AuthMap, cas: &str) {
        let ca = cas.split("-----END").next().unwrap_or_default();
        let epoch = Some(auth.epoch);
        if self.0.read().is_ok_and(|published| published.epoch == epoch && published.ca == ca) {
            return;
        }
        let may_view = |entity: &&EntityName| {
            matches!(entity, EntityName::Client(_))
                && auth.caps(entity, "mon").is_some_and(|caps| caps.allow_anywhere(Access::READ))
        };
        let viewers = auth.entities.keys().filter(may_view);
        let entities =
            viewers.filter_map(|one| Some((one.clone(), Incarnation::of(auth, one)?))).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) =
            Published { epoch, ca: ca.into(), entities };
    }

    pub fn newest_ca(&self) -> String {
        self.0.read().map(|published| published.ca.clone()).unwrap_or_default()
    }

    pub fn contains(&self, entity: &EntityName, incarnation: Incarnation) -> bool {
        self.0.read().is_ok_and(|published| published.entities.get(entity) == Some(&incarnation))
    }
}
