//! A call on the rows of a range: what changes, and what is answered.

use crate::call::{Ask, Call, Done, LogAsk, Outcome, Reason, Reply};
use crate::check::Invalid;
use crate::moves::{backlog, source, target};
use crate::rows::Rows;
use crate::table::{Result, Stop, Table};
use crate::{
    amend, delete, expire, garbage, get, intents, list, log, parts, put, quota, range, uploads,
};
use bytes::Bytes;
use prost::Message;

/// What came of a call.
#[derive(Clone, PartialEq, Debug)]
pub struct Applied {
    /// Rows as they are to be, in order; `None` for one that is removed. All of them, or none.
    pub changes: Vec<(Bytes, Option<Bytes>)>,
    pub reply: Reply,
}

/// Why there is no answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// Whoever keeps the rows knows why.
    #[error("the rows of the range cannot be read")]
    Unreadable,
    #[error("the rows of the range are damaged: {0}")]
    Damaged(String),
}

/// Carries out a call. `now_ms` is the time of day where the range is served.
///
/// A pure function: whoever keeps the rows makes the changes in one transaction, and sends the
/// reply once they are durable.
pub fn apply(rows: &dyn Rows, now_ms: u64, call: &Call) -> std::result::Result<Applied, Failure> {
    call.check()?;
    let done = || {
        let mut table = Table::load(rows, now_ms)?;
        let answer = run(&mut table, call)?;
        let may_wait = !matches!(call.ask, Some(Ask::Sweep(_)));
        Ok((table.finish(may_wait)?, answer))
    };
    match done() {
        Ok((changes, answer)) => {
            let reads = call.effect() == crate::Effect::Reads;
            assert!(!reads || changes.is_empty(), "what only reads changes nothing");
            Ok(Applied { changes, reply: Reply { outcome: Some(Outcome::Answer(answer)) } })
        }
        Err(Stop::Refused(refused)) => {
            let reply = Reply { outcome: Some(Outcome::Refused(refused)) };
            Ok(Applied { changes: Vec::new(), reply })
        }
        Err(Stop::Unreadable) => Err(Failure::Unreadable),
        Err(Stop::Damaged(what)) => Err(Failure::Damaged(what)),
    }
}

pub(crate) fn encoded(answer: impl Message) -> Bytes {
    answer.encode_to_vec().into()
}

fn run(table: &mut Table<'_>, call: &Call) -> Result<Bytes> {
    let Some(ask) = &call.ask else { return Ok(encoded(Done {})) };
    if !table.exists() && !matches!(ask, Ask::CreateRange(_) | Ask::FillRange(_)) {
        return Err(Reason::NoRange.into());
    }
    if let Some(ask) = LogAsk::in_call(call) {
        return log::run(table, &ask.map_err(|_| Reason::Unknown)?);
    }
    Ok(match ask {
        Ask::CreateRange(ask) => encoded(range::create(table, ask)?),
        Ask::StatRange(_) => encoded(table.header.clone()),
        Ask::CloseRange(ask) => encoded(range::close(table, ask)?),
        Ask::Get(ask) => encoded(get::get(table, ask)?),
        Ask::Put(ask) => encoded(put::put(table, ask, None)?),
        Ask::Delete(ask) => encoded(delete::delete(table, ask)?),
        Ask::List(ask) => encoded(list::list(table, ask)?),
        Ask::Amend(ask) => encoded(amend::amend(table, ask, true)?),
        Ask::Share(ask) => encoded(amend::share(table, ask)?),
        Ask::Intend(ask) => encoded(intents::intend(table, ask)?),
        Ask::Renew(ask) => encoded(intents::renew(table, ask)?),
        Ask::Abandon(ask) => encoded(intents::abandon(table, ask)?),
        Ask::StartUpload(ask) => encoded(uploads::start(table, ask)?),
        Ask::GetUpload(ask) => encoded(uploads::get(table, ask)?),
        Ask::AbortUpload(ask) => encoded(uploads::abort(table, ask)?),
        Ask::Seal(ask) => encoded(parts::seal(table, ask)?),
        Ask::GetSealed(ask) => encoded(parts::get_sealed(table, ask)?),
        Ask::Prune(ask) => encoded(parts::prune(table, ask)?),
        Ask::Sweep(ask) => encoded(garbage::sweep(table, ask)?),
        Ask::ListGarbage(ask) => encoded(garbage::list(table, ask)?),
        Ask::Forget(ask) => encoded(garbage::forget(table, ask)?),
        Ask::OfferKeys(ask) => encoded(source::offer(table, ask)?),
        Ask::ExportRows(ask) => encoded(source::export(table, ask)?),
        Ask::GetNotes(_) => encoded(source::notes(table)?),
        Ask::ClearNotes(ask) => encoded(source::clear(table, ask)?),
        Ask::HandOver(ask) => encoded(source::hand_over(table, ask)?),
        Ask::Tidy(ask) => encoded(source::tidy(table, ask)?),
        Ask::FillRange(ask) => encoded(target::fill(table, ask)?),
        Ask::ImportRows(ask) => encoded(target::import(table, ask)?),
        Ask::OpenRange(ask) => encoded(target::open(table, ask)?),
        Ask::Withdraw(ask) => encoded(source::withdraw(table, ask)?),
        Ask::ChargedPut(ask) => encoded(put::put(table, &ask.put, Some((ask.epochs, ask.charge)))?),
        Ask::Recount(ask) => encoded(quota::recount(table, ask)?),
        Ask::Expire(ask) => encoded(expire::expire(table, ask)?),
        Ask::OfferUnthrottled(ask) => encoded(backlog::offer(table, ask)?),
        Ask::GetBacklog(_) => encoded(backlog::page(table)?),
        Ask::ClearBacklog(ask) => encoded(backlog::clear(table, ask)?),
        Ask::HandOverBacklog(ask) => encoded(backlog::hand_over(table, ask)?),
    })
}
