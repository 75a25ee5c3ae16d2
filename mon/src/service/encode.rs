//! The replicated state as the bytes of a checkpoint.

use super::catalogue::{self, CatalogueChange};
use super::movement::MovementChange;
use super::support::{self, SupportChange};
use super::{Answer, History, JoinToken, Service};
use bytes::Bytes;
use nacre_maps::{AuthMap, ConfigMap, FsMap, MapError, MonMap, OsdMap};
use nacre_types::Feature;
use nacre_wire::messages::LogLine;
use prost::Message;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Message)]
struct ServiceBytes {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(fixed64, tag = "2")]
    hash: u64,
    #[prost(uint64, tag = "3")]
    at_ms: u64,
    #[prost(bytes = "bytes", tag = "4")]
    osdmap: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    history_base: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "6")]
    history_steps: Vec<Bytes>,
    #[prost(bytes = "bytes", tag = "7")]
    monmap: Bytes,
    #[prost(bytes = "bytes", tag = "8")]
    auth: Bytes,
    #[prost(bytes = "bytes", tag = "9")]
    config: Bytes,
    #[prost(string, tag = "10")]
    ca_key_pem: String,
    #[prost(string, tag = "11")]
    ca_cert_pem: String,
    #[prost(message, repeated, tag = "12")]
    log: Vec<LogLine>,
    #[prost(uint64, tag = "13")]
    log_seq: u64,
    #[prost(message, repeated, tag = "14")]
    answers: Vec<Answer>,
    #[prost(btree_map = "string, message", tag = "15")]
    tokens: BTreeMap<String, JoinToken>,
    /// Absent in what was written before there were file systems.
    #[prost(bytes = "bytes", optional, tag = "16")]
    fsmap: Option<Bytes>,
    #[prost(message, repeated, tag = "17")]
    support: Vec<SupportChange>,
    #[prost(message, repeated, tag = "18")]
    catalogue: Vec<CatalogueChange>,
    #[prost(message, repeated, tag = "19")]
    movement: Vec<MovementChange>,
    #[prost(message, optional, tag = "20")]
    timeline: Option<super::timeline::Timeline>,
}

impl Service {
    /// The whole state as a checkpoint holds it, the CA's private key included.
    pub fn encode(&self) -> Bytes {
        let answer = |key: &(String, nacre_types::RequestId)| {
            let reply = self.answers.get(key).cloned().unwrap_or_default();
            Answer::new(&key.0, key.1, reply)
        };
        let bytes = ServiceBytes {
            version: self.version,
            hash: self.hash,
            at_ms: self.at_ms,
            osdmap: self.osdmap.encode(),
            history_base: self.history.base().encode(),
            history_steps: self.history.steps().iter().cloned().collect(),
            monmap: self.monmap.encode(),
            auth: self.auth.encode(),
            config: self.config.encode(),
            ca_key_pem: self.ca_key_pem.clone(),
            ca_cert_pem: self.ca_cert_pem.clone(),
            log: {
                let mut lines: Vec<LogLine> = self.newest_lines().cloned().collect();
                lines.reverse();
                lines
            },
            log_seq: self.log_seq,
            answers: self.answer_order.iter().map(answer).collect(),
            tokens: self.tokens.clone(),
            fsmap: Some(self.fsmap.encode()),
            support: self.support.to_changes(),
            catalogue: self.catalogue.to_changes(),
            movement: self.movement.to_changes(),
            timeline: self.osdmap.has(Feature::RestoredStores).then(|| self.timeline.clone()),
        };
        bytes.encode_to_vec().into()
    }

    /// Reads a checkpoint's state. Fails if a part does not decode, or the osdmap's history does
    /// not lead to the osdmap.
    pub fn decode(bytes: Bytes) -> Result<Service, String> {
        let raw = ServiceBytes::decode(bytes).map_err(|e| e.to_string())?;
        let text = |e: MapError| e.to_string();
        let osdmap = OsdMap::decode(&raw.osdmap).map_err(text)?;
        let base = OsdMap::decode(&raw.history_base).map_err(text)?;
        let history = History::from_parts(base, raw.history_steps);
        let folded = history.at(history.newest()).ok_or("the osdmap's history does not apply")?;
        if (folded.epoch(), folded.hash()) != (osdmap.epoch(), osdmap.hash()) {
            return Err(format!(
                "the history ends at {}, the map at {}",
                folded.epoch(),
                osdmap.epoch()
            ));
        }
        let monmap = MonMap::decode(&raw.monmap).map_err(text)?;
        let auth = AuthMap::decode(&raw.auth).map_err(text)?;
        let mut service = Service::new(osdmap, monmap, auth, raw.ca_key_pem, raw.ca_cert_pem);
        (service.version, service.hash, service.at_ms) = (raw.version, raw.hash, raw.at_ms);
        service.history = history;
        service.config = ConfigMap::decode(&raw.config).map_err(text)?;
        service.tokens = raw.tokens;
        service.timeline = raw.timeline.unwrap_or_default();
        support::check_known(&raw.support)?;
        raw.support.into_iter().for_each(|change| service.support.apply(change));
        catalogue::check_known(&raw.catalogue)?;
        raw.catalogue.into_iter().for_each(|change| service.catalogue.apply(change));
        raw.movement.iter().for_each(|change| service.movement.apply(change));
        if let Some(bytes) = &raw.fsmap {
            service.fsmap = FsMap::decode(bytes).map_err(text)?;
        }
        raw.log.into_iter().for_each(|line| service.keep_line(line));
        service.log_seq = raw.log_seq;
        for answer in &raw.answers {
            service.remember(answer);
        }
        Ok(service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_maps::{FileSystem, MdsInfo, Serving};
    use nacre_types::{Epoch, PoolId};

    fn service() -> Service {
        let crush = nacre_crush::CrushMap::initial();
        let osdmap = OsdMap::initial("f", crush, 1).unwrap();
        let monmap = MonMap::initial("f", &[("a".to_string(), "h:1".to_string())].into());
        Service::new(osdmap, monmap, AuthMap::default(), String::new(), String::new())
    }

    /// The newest field comes last: what was written without it is the same bytes without its end.
    #[test]
    fn the_fsmap_has_its_place_and_old_checkpoints_have_none() {
        let mut service = service();
        let serving = Serving { name: "a".into(), instance: 0x77 };
        let file_system = FileSystem {
            name: "files".into(),
            metadata_pool: PoolId(3),
            data_pool: PoolId(4),
            run: 5,
            server: Some(serving),
            fenced_in: Epoch(12),
        };
        let info = MdsInfo { instance: 0x77, address: "h:2".into(), host: "h".into() };
        service.fsmap = FsMap {
            epoch: Epoch(7),
            file_systems: [(1, file_system)].into(),
            last_id: 1,
            servers: [("a".to_string(), info)].into(),
        };
        #[rustfmt::skip]
        let golden: &[u8] = &[
            0x82, 0x01, 61, // field 16, its length
            0x08, 7, // epoch
            0x12, 31, 0x08, 1, 0x12, 27, // file system 1
            0x0a, 5, b'f', b'i', b'l', b'e', b's', 0x10, 3, 0x18, 4, 0x20, 5, // name, pools, run
            0x2a, 1, b'a', 0x31, 0x77, 0, 0, 0, 0, 0, 0, 0, // its server, and which run of it
            0x38, 12, // since when former ones are shut out
            0x18, 1, // numbers given
            0x22, 22, 0x0a, 1, b'a', 0x12, 17, // server a
            0x09, 0x77, 0, 0, 0, 0, 0, 0, 0, 0x12, 3, b'h', b':', b'2', 0x1a, 1, b'h',
        ];
        let bytes = service.encode();
        assert!(bytes.ends_with(golden), "{:?}", &bytes[bytes.len() - golden.len()..]);
        assert_eq!(Service::decode(bytes.clone()).unwrap().fsmap, service.fsmap);
        let old = bytes.slice(..bytes.len() - golden.len());
        let fsmap = Service::decode(old).unwrap().fsmap;
        assert_eq!(fsmap, FsMap { epoch: Epoch(1), ..FsMap::default() });
    }
}
