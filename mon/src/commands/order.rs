//! A command from any of the tables of commands.

use super::{Context, Failure, Reply};
use crate::service::Service;
use nacre_admin::s3::GetRootKey;
use nacre_admin::table::{CONFIRMED, LaterChange, LaterQuestion};
use nacre_admin::{Change, Question, Request, Rules};
use nacre_types::EntityName;
use serde_json::{Map, Value};

#[derive(Clone)]
pub(crate) enum Order {
    /// With whether it had the argument [`CONFIRMED`].
    Released(Change, bool),
    Later(LaterChange),
}

#[derive(Clone)]
pub(crate) enum Query {
    Released(Question),
    Later(LaterQuestion),
}

impl Query {
    pub fn released(&self) -> Option<&Question> {
        if let Query::Released(question) = self { Some(question) } else { None }
    }

    pub fn later(&self) -> Option<&LaterQuestion> {
        if let Query::Later(question) = self { Some(question) } else { None }
    }

    pub fn permit(&self, state: &Service, entity: &EntityName) -> Result<(), Failure> {
        match self {
            Query::Released(question) => super::permit_question(state, entity, question),
            Query::Later(LaterQuestion::GetRootKeys(asked)) => {
                let first = Question::S3RootKey(GetRootKey { pool: asked.pool.clone() });
                super::permit_question(state, entity, &first)
            }
            Query::Later(LaterQuestion::S3ReportEvents(report))
                if super::s3::is_gateway(state, entity, &report.pool) =>
            {
                Ok(())
            }
            Query::Later(LaterQuestion::ReportDeadMounts(report))
                if super::s3::is_gateway(state, entity, &report.pool) =>
            {
                Ok(())
            }
            // A daemon's key is on a disk, which must not unlock the others.
            Query::Later(question @ LaterQuestion::GetRecoveryKey(_))
                if !matches!(entity, EntityName::Client(_)) =>
            {
                Err(super::refused(entity, question.rules()))
            }
            // Its answer depends on the sender, who need only be known.
            Query::Later(question @ LaterQuestion::GetDiskKeys(_)) => {
                super::has_right(state, entity, question.rules()).map(drop)
            }
            Query::Later(question) if super::has_right(state, entity, question.rules())? => Ok(()),
            Query::Later(question) => Err(super::refused(entity, question.rules())),
        }
    }

    pub fn answer(&self, state: &Service, context: &Context<'_>) -> Result<Reply, Failure> {
        match self {
            Query::Released(question) => super::look(state, context, question),
            Query::Later(question) => super::look_later(state, context, question),
        }
    }
}

pub(crate) enum Parsed {
    Question(Question),
    LaterQuestion(LaterQuestion),
    Order(Order),
}

impl Parsed {
    pub fn of(json: &str) -> Result<Parsed, Failure> {
        let refuse = |misread: nacre_admin::Misread| Failure::invalid(misread.to_string());
        let misread = match Request::parse(json) {
            Ok(Request::Question(question)) => return Ok(Parsed::Question(question)),
            Ok(Request::Change(change)) => {
                return Ok(Parsed::Order(Order::Released(change, false)));
            }
            Err(misread) => misread,
        };
        let mut given: Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
        if let Some(later) = LaterChange::parse(given.clone()) {
            return Ok(Parsed::Order(Order::Later(later.map_err(refuse)?)));
        }
        if let Some(later) = LaterQuestion::parse(given.clone()) {
            return later.map(Parsed::LaterQuestion).map_err(refuse);
        }
        if given.remove(CONFIRMED) == Some(Value::Bool(true))
            && let Request::Change(change) =
                Request::parse(&Value::from(given).to_string()).map_err(refuse)?
            && let order = Order::Released(change, true)
            && crate::plans::changes_placement(&order)
        {
            return Ok(Parsed::Order(order));
        }
        Err(refuse(misread))
    }
}

impl Order {
    pub fn released(&self) -> Option<&Change> {
        if let Order::Released(change, _) = self { Some(change) } else { None }
    }

    /// Whether the other monitors must first show that they still run.
    pub fn takes_monitor_away(&self) -> bool {
        matches!(
            self,
            Order::Released(Change::MonRm(_), _) | Order::Later(LaterChange::EnterMaintenance(_))
        )
    }

    pub fn rules(&self) -> Rules {
        match self {
            Order::Released(change, _) => change.rules(),
            Order::Later(change) => change.rules(),
        }
    }

    /// The arguments, for the audit log.
    pub fn describe(&self) -> String {
        match self {
            Order::Released(change, false) => change.describe(),
            Order::Released(change, true) => format!("{} {CONFIRMED}=true", change.describe()),
            Order::Later(change) => change.describe(),
        }
    }
}
