//! Typed commands to OSDs, from the table in [`nacre_admin::osd_daemon`].

use crate::{Cluster, ErrorCode, OpError, Result};
use nacre_admin::osd_daemon::OsdCommand;
use nacre_types::{OsdId, PgId};
use nacre_wire::messages::PgAdminReply;
use std::time::Duration;

impl Cluster {
    /// Sends a command to an OSD that is up.
    pub async fn ask_osd<C: OsdCommand>(&self, osd: OsdId, command: &C) -> Result<C::Answer> {
        parse::<C>(&self.osd_admin(osd, C::WORDS, &command.to_json()).await?)
    }

    /// Sends a command to an OSD at a known address, even if the osdmap shows it down.
    pub async fn ask_osd_at<C: OsdCommand>(
        &self,
        osd: OsdId,
        address: &str,
        command: &C,
        timeout: Duration,
    ) -> Result<C::Answer> {
        parse::<C>(&self.osd_admin_at(osd, address, C::WORDS, &command.to_json(), timeout).await?)
    }

    /// Sends a command to a PG's primary.
    pub async fn ask_pg<C: OsdCommand>(&self, pg: PgId, command: &C) -> Result<C::Answer> {
        parse::<C>(&self.pg_admin(pg, C::WORDS, &command.to_json()).await?)
    }
}

fn parse<C: OsdCommand>(reply: &PgAdminReply) -> Result<C::Answer> {
    C::answer(&reply.json).map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))
}
