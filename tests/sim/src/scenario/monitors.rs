//! Words of the scenarios for monitors that are lost for good.
//!
//! ```text
//! monmaps are followed     from now on, nodes dial only the monitors of the newest monmap they got
//! force MON                `nacre mon force-quorum`; it is not started
//! copy state               as an OSD does, for the next word
//! recover MON              `nacre recover --from-osds`; it is not started
//! MON does not run
//! ```

use super::{PATIENCE, Scenario};
use crate::network::NodeId;
use crate::run::admin;
use bytes::Bytes;
use nacre_admin::Command as _;
use nacre_admin::mon::RecoveryCopy;

impl Scenario {
    /// True if the words were of this file.
    pub(super) fn monitors(&mut self, words: &[&str]) -> Result<bool, String> {
        match *words {
            ["monmaps", "are", "followed"] => self.cluster.world.following.is_on = true,
            ["force", mon] => self.cluster.force_quorum(self.mon(mon)?)?,
            ["copy", "state"] => {
                self.state_copy = admin(&mut self.cluster, PATIENCE, "copy", async |handle| {
                    let reply =
                        handle.command(RecoveryCopy::default().to_json(), Bytes::new()).await;
                    reply.map(|reply| reply.output).map_err(|error| error.to_string())
                })?;
            }
            ["recover", mon] => self.cluster.recover_mon(self.mon(mon)?, &self.state_copy)?,
            [mon, "does", "not", "run"] => {
                if self.cluster.mon_is_up(self.mon(mon)?) {
                    return Err("it runs".into());
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn mon(&self, word: &str) -> Result<usize, String> {
        match self.node(word)? {
            NodeId::Mon(at) => Ok(at),
            _ => Err("not a monitor".into()),
        }
    }
}
