//! Comparing this node's log with another's, and copying it whole.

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
        let has_all = self.is_leader() && their_term <= self.term();
        (has_all || index <= self.node.raft.raft_log.committed)
            && (index > self.last_index() || self.has_other_term(index, term))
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
        let settled = match MessageType::from_i32(message.msg_type) {
            _ if message.term < self.term() => return false,
            Some(MessageType::MsgHeartbeat) => message.commit,
            Some(MessageType::MsgAppend) => committed,
            _ => 0,
        };
        message.entries.iter().map(digest).chain(referred.iter().copied()).any(|theirs| {
            let own = self.digest_at(theirs.index);
            own.is_some_and(|own| own.term == theirs.term && own != theirs)
                || (theirs.index <= settled && self.has_other_term(theirs.index, theirs.term))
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
        let is_binding = (own.term, own.vote > 0) > (theirs.term, false);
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
