//! How full a volume is, and how it does.
//!
//! Answered from this machine alone: whoever asks every minute must not wait for the cluster.

use super::Node;
use crate::check::signed;
use crate::proto::*;
use crate::refused::Refused;
use nacre_node::mounts::Statistics;
use nacre_node::{Condition, Kind, Refusal};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::Code;

impl Node {
    /// Answers `NodeGetVolumeStats`. Of a raw device, and of a file system that does not answer,
    /// only the size is told.
    pub async fn stats(
        self: Arc<Self>,
        mut request: NodeGetVolumeStatsRequest,
    ) -> Result<NodeGetVolumeStatsResponse, Refused> {
        request.volume_id = self.resolve(&request.volume_id)?;
        let view = self.view(&request.volume_id, &request.volume_path).await?;
        if let Some(share) = self.mounts.share_shown_at(&view.path).await? {
            let filled = self.mounts.statistics(&view.path).await;
            // The kubelet ignores the condition in a reply without usage.
            let unknown = VolumeUsage { unit: Unit::Bytes as i32, ..VolumeUsage::default() };
            let usage = filled.as_ref().map_or(vec![unknown], of_files);
            return Ok(response(usage, trouble(&share.condition, false, Some(&filled))));
        }
        let devices = self.mounts.devices().list().await?;
        let device = devices.into_iter().find(|device| device.volume == request.volume_id);
        let device = device.ok_or_else(|| {
            let text = format!("volume {} is not attached any more", request.volume_id);
            Refused::new(Code::NotFound, text)
        })?;
        let filled = if view.raw { None } else { Some(self.mounts.statistics(&view.path).await) };
        let usage = match &filled {
            Some(Ok(filled)) => of_files(filled),
            // A device knows its size and no more. Nor does a file system that does not answer.
            None | Some(Err(Refusal { kind: Kind::Unavailable, .. })) => vec![VolumeUsage {
                total: signed(device.bytes),
                unit: Unit::Bytes as i32,
                ..VolumeUsage::default()
            }],
            Some(Err(refusal)) => return Err(refusal.clone().into()),
        };
        let writable = !view.read_only && !device.read_only;
        Ok(response(usage, trouble(&device.condition, writable, filled.as_ref())))
    }
}

fn response(usage: Vec<VolumeUsage>, trouble: Option<String>) -> NodeGetVolumeStatsResponse {
    let condition = VolumeCondition {
        abnormal: trouble.is_some(),
        message: trouble.unwrap_or_else(|| "in order".into()),
    };
    NodeGetVolumeStatsResponse { usage, volume_condition: Some(condition) }
}

fn of_files(filled: &Statistics) -> Vec<VolumeUsage> {
    let files_available = filled.files_total.saturating_sub(filled.files_used);
    vec![
        VolumeUsage {
            available: signed(filled.bytes_available),
            total: signed(filled.bytes_total),
            used: signed(filled.bytes_used),
            unit: Unit::Bytes as i32,
        },
        VolumeUsage {
            available: signed(files_available),
            total: signed(filled.files_total),
            used: signed(filled.files_used),
            unit: Unit::Inodes as i32,
        },
    ]
}

/// What is wrong with a volume, worst first.
fn trouble(
    condition: &Condition,
    writable_device: bool,
    filled: Option<&Result<Statistics, Refusal>>,
) -> Option<String> {
    match (condition, filled) {
        (Condition::Lost { reason }, _) => Some(format!("lost to this node: {reason}")),
        (Condition::Waiting { reason, since_ms }, _) => {
            let since = UNIX_EPOCH + Duration::from_millis(*since_ms);
            let seconds = SystemTime::now().duration_since(since).unwrap_or_default().as_secs();
            Some(format!("requests have been waiting for {seconds} s: {reason}"))
        }
        (Condition::Good, Some(Err(refusal))) => Some(refusal.to_string()),
        (Condition::Good, Some(Ok(filled))) if filled.read_only && writable_device => {
            let text = "the file system hit an error and is read-only: see the node's kernel log; staging the volume again checks it";
            Some(text.into())
        }
        (Condition::Good, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(condition: Condition, filled: Option<Result<Statistics, Refusal>>) -> Option<String> {
        trouble(&condition, true, filled.as_ref())
    }

    #[test]
    fn what_is_wrong_is_said() {
        let statistics = |read_only| Statistics {
            bytes_total: 1,
            bytes_used: 1,
            bytes_available: 0,
            files_total: 1,
            files_used: 1,
            read_only,
        };
        assert_eq!(seen(Condition::Good, Some(Ok(statistics(false)))), None);
        assert_eq!(seen(Condition::Good, None), None);
        let stopped = seen(Condition::Good, Some(Ok(statistics(true)))).unwrap();
        assert!(stopped.contains("is read-only"), "{stopped}");
        let hung = Refusal::new(Kind::Unavailable, "still asking how full /a is");
        assert_eq!(seen(Condition::Good, Some(Err(hung))).unwrap(), "still asking how full /a is");
        let waiting = Condition::Waiting { reason: "PG 3.1 is down".into(), since_ms: 0 };
        assert!(seen(waiting, Some(Ok(statistics(true)))).unwrap().ends_with("PG 3.1 is down"));
        let lost = Condition::Lost { reason: "node7 has it".into() };
        assert_eq!(seen(lost, None).unwrap(), "lost to this node: node7 has it");
    }
}
