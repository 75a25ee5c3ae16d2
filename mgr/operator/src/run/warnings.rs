//! Logs a lasting problem once, instead of in every round.

use std::collections::BTreeSet;

#[derive(Default)]
pub struct Warnings {
    previous: BTreeSet<String>,
    current: BTreeSet<String>,
}

impl Warnings {
    pub fn report(&mut self, message: String) {
        if !self.previous.contains(&message) {
            tracing::warn!("{message}");
        }
        self.current.insert(message);
    }

    pub fn end_round(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}
