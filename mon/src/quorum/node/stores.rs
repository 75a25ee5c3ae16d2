//! Comparing this node's log with another's, and copying it whole.
//!
//! Raft assumes that an index and a term name one entry, and that a committed entry stays. A store
//! that was restored from a snapshot breaks both: its monitor can lead the same term again, and write
//! other entries at the same indexes. These checks see that before Raft acts on a message, and
//! `mon::reseed` then replaces one of the two stores.

use super::Quorum;
use crate::event::Write;
use crate::records;
use nacre_history::EntryDigest;
use nacre_types::checksum::crc32;
use raft::eraftpb::{Entry, HardState, Message, MessageType};

fn digest(entry: &Entry) -> EntryDigest {
    EntryDigest { index: entry.index, term: entry.term, crc: crc32(&entry.data) }
}

impl Quorum {
    /// `None` outside the log.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.node.store().term_of(index)
    }

    fn has_other_term(&self, index: u64, term: u64) -> bool {
        term > 0 && self.term_at(index).is_some_and(|own| own != term)
    }

    /// Whether this log must have an entry that a peer in `their_term` has applied, and does not.
    pub fn lacks(&self, index: u64, term: u64, their_term: u64) -> bool {
        // A leader has all entries that were committed up to its term. Any other node may merely be
        // behind, so only the part of its log that is committed must agree.
        let has_all = self.is_leader() && their_term <= self.term();
        let must_have = has_all || index <= self.node.raft.raft_log.committed;

        must_have && (index > self.last_index() || self.has_other_term(index, term))
    }

    fn digest_at(&self, index: u64) -> Option<EntryDigest> {
        let store = self.node.store();
        store.log().nth(index.checked_sub(store.first())? as usize).map(digest)
    }

    /// The entries that a message of this node commits, or says that the receiver has.
    pub fn digests_for(&self, message: &Message) -> Vec<EntryDigest> {
        let checkpoint = message.snapshot.as_ref().and_then(|it| it.metadata.as_ref());
        let previous = checkpoint.map_or(message.index, |it| it.index);
        [previous, message.commit].into_iter().filter_map(|index| self.digest_at(index)).collect()
    }

    /// Whether a message contradicts what is committed here, or would make Raft take one of this
    /// node's entries for another.
    pub fn conflicts_with(&self, message: &Message, referred: &[EntryDigest]) -> bool {
        let committed = self.node.raft.raft_log.committed;

        // Up to this index, an entry of another term is a contradiction. Beyond it, a leader may
        // replace entries, as in any Raft log.
        let settled = match MessageType::from_i32(message.msg_type) {
            // Raft ignores a message of an earlier term.
            _ if message.term < self.term() => return false,
            // A heartbeat commits this node's entries without comparing them.
            Some(MessageType::MsgHeartbeat) => message.commit,
            Some(MessageType::MsgAppend) => committed,
            _ => 0,
        };

        message.entries.iter().map(digest).chain(referred.iter().copied()).any(|theirs| {
            let own = self.digest_at(theirs.index);
            let is_written_twice = own.is_some_and(|own| own.term == theirs.term && own != theirs);
            let replaces_settled =
                theirs.index <= settled && self.has_other_term(theirs.index, theirs.term);
            is_written_twice || replaces_settled
        })
    }

    /// Forgets what a follower has acknowledged, because its store is being replaced.
    pub fn forget_progress(&mut self, id: u64) {
        if let Some(progress) = self.node.raft.mut_prs().get_mut(id) {
            progress.matched = 0;
            progress.become_probe();
        }
    }

    /// Has the commit index written, so that a restart still knows the last change to be committed.
    pub fn write_commit(&mut self) {
        self.commit_wanted |= self.commit_unwritten;
    }

    /// All records of the store but the identity.
    pub fn records(&self) -> Vec<Write> {
        let store = self.node.store();
        let heads = [records::hard_state(&store.hard), records::checkpoint(store.checkpoint())];
        heads.into_iter().chain(store.log().map(records::entry)).collect()
    }

    /// The writes that delete the stored log.
    pub fn log_removals(&self) -> impl Iterator<Item = Write> {
        self.node.store().recorded().map(records::no_entry)
    }

    /// Another node's hard state, changed so that this one does not vote twice in a term.
    pub fn with_own_vote(&self, theirs: HardState) -> HardState {
        let own = &self.node.store().hard;

        // A term must never go back, and a vote holds for the whole of its term.
        let is_binding = own.term > theirs.term || (own.term == theirs.term && own.vote > 0);
        if is_binding { HardState { commit: theirs.commit, ..own.clone() } } else { theirs }
    }
}

/// Whether a message belongs to an election.
pub(crate) fn is_vote(message: &Message) -> bool {
    use MessageType::*;
    [MsgRequestVote, MsgRequestVoteResponse, MsgRequestPreVote, MsgRequestPreVoteResponse]
        .into_iter()
        .any(|kind| message.msg_type == kind as i32)
}
