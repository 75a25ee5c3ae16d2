//! Whoever moves keys from one range to another: says what to ask next, and of which range.
//!
//! Any number of them may work on one move, and each may die at any step. The next one goes on, or
//! a client does that waits for the keys. Nothing here is needed to go on: it all stands in the two
//! headers.

use crate::call::*;
use crate::header::{AT_TOP_SPLIT, Header, Moved};
use crate::keys;
use crate::split_point::{AFTER_CONTENT, Weights};
use bytes::Bytes;

/// Changed rows are copied until so few are left,
const NOTES_LEFT: usize = 32;
/// or, from this round on, until one call takes them all.
const ROUNDS_MAX: u32 = 2;
/// A mover that has copied this many pages is being outrun. Half of a full range is about 6.
const UNTHROTTLED_PAGES_MAX: u32 = 32;

/// What to do next.
#[allow(clippy::large_enum_variant, reason = "there is one at a time")]
#[derive(Clone, PartialEq, Debug)]
pub enum Step {
    /// Ask that range, and come back with its reply.
    Ask(u64, Call),
    /// The move is over.
    Done,
    /// A range did not do it. `Overtaken`: somebody else goes on with the move.
    Refused(Refused),
}

#[derive(Clone, Debug)]
enum At {
    Stat,
    Weigh { after: Bytes, weights: Weights },
    Offer,
    Offered,
    Fill,
    Export { after: Bytes },
    Import { page: Page },
    Notes,
    ImportNotes { notes: Notes },
    Clear { notes: Notes },
    HandOver,
    HandedOver,
    LastNotes,
    Open { notes: Notes },
    OpenRefused,
    Tidy,
    Withdraw,
    Done,
    Refused(Refused),
}

/// See the module's description.
#[derive(Clone, Debug)]
pub struct Mover {
    source: u64,
    target: u64,
    /// The first of the keys that move.
    key: Bytes,
    offer: u64,
    token: u64,
    rounds: u32,
    /// Pages that it may still copy without throttling writers; `None` at level 1.
    pages_left: Option<u32>,
    /// The source has handed over.
    moved: Option<Moved>,
    at: At,
}

impl Mover {
    fn new(source: u64, target: u64, key: Bytes, at: At) -> Mover {
        Mover {
            source,
            target,
            key,
            offer: 0,
            token: 0,
            rounds: 0,
            pages_left: None,
            moved: None,
            at,
        }
    }

    /// Gives half of a range to a new one. Its number is one that no range ever had.
    pub fn split(range: u64, new: u64) -> Mover {
        Mover::new(range, new, Bytes::new(), At::Stat)
    }

    /// Gives all keys of a range to its left neighbour. `low` is the range's first key.
    pub fn merge(range: u64, left: u64, low: Bytes) -> Mover {
        Mover::new(range, left, low, At::Offer)
    }

    /// Finishes a move whose source has handed over, as its header says.
    pub fn finish(source: u64, moved: Moved) -> Mover {
        let (target, key) = (moved.offer.to, moved.offer.at.clone());
        let offer = moved.offer.number;
        Mover { offer, moved: Some(moved), ..Mover::new(source, target, key, At::Fill) }
    }

    /// As [`Mover::finish`], but with the current mover's token, so that neither displaces the other.
    /// That is safe because all read the same final rows. `None` if the target is already open.
    pub fn assist(source: u64, moved: Moved, target: &Header) -> Option<Mover> {
        let mover = Mover::finish(source, moved);
        Some(Mover { token: mover.current_token(target)?, at: At::LastNotes, ..mover })
    }

    /// Lets writers go on during the copy, unless they keep outrunning it. Needs cluster level 2.
    pub fn unthrottled(self) -> Mover {
        Mover { pages_left: Some(UNTHROTTLED_PAGES_MAX), ..self }
    }

    /// Whether no client depends on its remaining steps.
    pub fn is_cleaning_up(&self) -> bool {
        matches!(self.at, At::OpenRefused | At::Tidy)
    }

    fn current_token(&self, target: &Header) -> Option<u64> {
        let filling = target.filling.as_ref()?;
        ((filling.from, filling.offer) == (self.source, self.offer)).then_some(filling.token)
    }

    fn clear(&self, notes: Vec<SeenNote>) -> Call {
        let clear = ClearNotes { offer: self.offer, notes };
        match self.pages_left {
            Some(pages) => ClearBacklog { clear, throttle: pages == 0 }.into(),
            None => clear.into(),
        }
    }

    /// What to ask now.
    pub fn step(&self) -> Step {
        let rows = |notes: &Notes| notes.notes.iter().map(|note| note.change.clone()).collect();
        let (source, target, token) = (self.source, self.target, self.token);
        let (at, from, offer) = (self.key.clone(), source, self.offer);
        let is_level_2 = self.pages_left.is_some();
        let (range, call): (u64, Call) = match &self.at {
            At::Offer if is_level_2 => {
                (source, OfferUnthrottled { offer: OfferKeys { at, to: target } }.into())
            }
            At::Notes if is_level_2 => (source, GetBacklog {}.into()),
            At::HandOver if is_level_2 => {
                (source, HandOverBacklog { hand_over: HandOver { offer } }.into())
            }
            At::Stat | At::Offered | At::HandedOver => (source, StatRange {}.into()),
            At::Weigh { after, .. } => {
                (source, ExportRows { from: Bytes::new(), after: after.clone() }.into())
            }
            At::Offer => (source, OfferKeys { at, to: target }.into()),
            At::Fill => {
                let handed_over = self.moved.is_some();
                (target, FillRange { at, from, offer, handed_over }.into())
            }
            At::Export { after } => (source, ExportRows { from: at, after: after.clone() }.into()),
            At::Import { page } => {
                let rows = page.rows.iter().cloned().map(Change::from).collect();
                (target, ImportRows { token, rows }.into())
            }
            At::Notes | At::LastNotes => (source, GetNotes {}.into()),
            At::ImportNotes { notes } => (target, ImportRows { token, rows: rows(notes) }.into()),
            At::Clear { notes } => {
                let seen =
                    |note: &Note| SeenNote { row: note.change.key.clone(), number: note.number };
                (source, self.clear(notes.notes.iter().map(seen).collect()))
            }
            At::HandOver => (source, HandOver { offer }.into()),
            At::Open { notes } => {
                let moved = self.moved.clone().unwrap_or_default();
                (target, OpenRange { token, rows: rows(notes), moved }.into())
            }
            At::OpenRefused => (target, StatRange {}.into()),
            At::Tidy => (source, Tidy { offer }.into()),
            At::Withdraw => (source, Withdraw { number: offer }.into()),
            At::Done => return Step::Done,
            At::Refused(refused) => return Step::Refused(*refused),
        };
        Step::Ask(range, call)
    }

    /// What tells the source that this mover lives, while it only reads there. Its answer is of no
    /// interest. Due well within [`crate::MOVER_SILENT_MS`].
    pub fn sign_of_life(&self) -> Option<(u64, Call)> {
        matches!(self.at, At::Export { .. }).then(|| (self.source, self.clear(Vec::new())))
    }

    /// Takes the reply to what [`Mover::step`] said; `None` if it was lost.
    pub fn answered(&mut self, reply: Option<&Reply>) {
        let at = std::mem::replace(&mut self.at, At::Done);
        if matches!(at, At::Import { .. } | At::ImportNotes { .. }) {
            self.pages_left = self.pages_left.map(|pages| pages.saturating_sub(1));
        }
        self.at = match reply.map(|reply| self.next(&at, reply)) {
            Some(Ok(next)) => next,
            Some(Err(Some(refused))) => self.refused(&at, refused),
            // What was sent to the target may still come there, after newer rows. A new token keeps
            // it out.
            None | Some(Err(None)) => match at {
                At::Import { .. } | At::ImportNotes { .. } | At::Open { .. } => At::Fill,
                at => at,
            },
        };
    }

    fn refused(&self, at: &At, refused: Refused) -> At {
        match (at, Reason::try_from(refused.reason)) {
            // The target answers for the keys already.
            (At::Fill, Ok(Reason::Overtaken)) if self.offer != 0 => At::Tidy,
            // The target has something else to do, or has been given up itself.
            (At::Fill, Ok(Reason::NotNow)) if self.moved.is_none() => At::Withdraw,
            // Too much was changed meanwhile.
            (At::HandOver, Ok(Reason::NotNow)) => At::Notes,
            // A client may have opened it.
            (At::Open { .. }, Ok(Reason::Overtaken)) => At::OpenRefused,
            _ => At::Refused(refused),
        }
    }

    /// Where the move goes on after that answer.
    fn next(&mut self, at: &At, reply: &Reply) -> Result<At, Option<Refused>> {
        Ok(match at {
            At::Stat => {
                let header = read::<StatRange>(reply)?;
                let end = [&header.top[..], &[0]].concat();
                if header.at_top >= AT_TOP_SPLIT && end.len() <= keys::KEY_BYTES_MAX {
                    self.key = end.into();
                    At::Offer
                } else {
                    At::Weigh { after: AFTER_CONTENT, weights: Weights::default() }
                }
            }
            At::Weigh { weights, .. } => {
                let page = read::<ExportRows>(reply)?;
                let mut weights = weights.clone();
                page.rows.iter().for_each(|row| weights.add(row));
                match page.rows.last().filter(|_| page.more) {
                    Some(last) => At::Weigh { after: last.key.clone(), weights },
                    None => {
                        // A single key is never split.
                        self.key = weights.split_point().ok_or(Some(Reason::NotNow.into()))?;
                        At::Offer
                    }
                }
            }
            At::Offer => {
                read::<OfferKeys>(reply)?;
                At::Offered
            }
            At::Offered => {
                // Perhaps another mover's: this one goes on with it.
                let header = read::<StatRange>(reply)?;
                self.moved = header.moved;
                let offer = header.offer.or(self.moved.as_ref().map(|moved| moved.offer.clone()));
                let offer = offer.ok_or(Some(Reason::Overtaken.into()))?;
                (self.offer, self.key, self.target) = (offer.number, offer.at, offer.to);
                At::Fill
            }
            At::Fill => {
                (self.token, self.rounds) = (read::<FillRange>(reply)?.token, 0);
                match self.moved {
                    Some(_) => At::LastNotes,
                    None => At::Export { after: Bytes::new() },
                }
            }
            At::Export { .. } => At::Import { page: read::<ExportRows>(reply)? },
            At::Import { page } => {
                read::<ImportRows>(reply)?;
                match page.rows.last().filter(|_| page.more) {
                    Some(last) => At::Export { after: last.key.clone() },
                    None => At::Notes,
                }
            }
            At::Notes => {
                let notes = read::<GetNotes>(reply)?;
                let few = notes.notes.len() <= NOTES_LEFT;
                self.rounds += 1;
                if !notes.more && (few || self.rounds >= ROUNDS_MAX) {
                    At::HandOver
                } else {
                    At::ImportNotes { notes }
                }
            }
            At::ImportNotes { notes } => {
                read::<ImportRows>(reply)?;
                At::Clear { notes: notes.clone() }
            }
            At::Clear { .. } => {
                read::<ClearNotes>(reply)?;
                At::Notes
            }
            At::HandOver => {
                read::<HandOver>(reply)?;
                At::HandedOver
            }
            At::HandedOver => {
                self.moved = read::<StatRange>(reply)?.moved;
                // Somebody else has finished it already.
                if self.moved.is_some() { At::LastNotes } else { At::Done }
            }
            At::LastNotes => At::Open { notes: read::<GetNotes>(reply)? },
            At::Open { .. } => {
                read::<OpenRange>(reply)?;
                At::Tidy
            }
            At::OpenRefused => match self.current_token(&read::<StatRange>(reply)?) {
                Some(_) => At::Refused(Reason::Overtaken.into()),
                None => At::Tidy,
            },
            At::Withdraw => {
                read::<Withdraw>(reply)?;
                At::Tidy
            }
            At::Tidy => {
                if read::<Tidy>(reply)?.more {
                    At::Tidy
                } else {
                    At::Done
                }
            }
            At::Done => At::Done,
            At::Refused(refused) => At::Refused(*refused),
        })
    }
}

/// An answer that does not decode is as good as lost.
fn read<R: Request>(reply: &Reply) -> Result<R::Answer, Option<Refused>> {
    reply.to::<R>().ok_or(None)?.map_err(Some)
}
