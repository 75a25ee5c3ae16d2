//! The invariants of a coded PG that its memory shows. `Pg::check` runs them after every step of a
//! test or a simulation, and never in production. The simulator checks those that involve disks.

use crate::objects::stripes::Plan;
use crate::pg::Pg;
use crate::pg::state::coding::{
    Batch, BatchStage, CallFor, Job, JobStage, Owner, SurveyStage, Upload, shard_id,
};
use nacre_types::{OsdId, mutant};
use std::collections::BTreeSet;

impl Pg {
    pub(crate) fn check_coding(&self) {
        let coding = &self.coding;
        if !self.is_active() {
            let id = self.id;
            assert!(coding.uploads.is_empty(), "E3: {id} has pins, but is not active");
            let has_garbage = self.batches().next().is_some();
            assert!(!has_garbage, "E4: {id} is deleting shards, but is not active");
            assert!(coding.job.is_none() && coding.survey.is_none(), "{id} works while not active");
            return;
        }
        // This is every PG of a replicated pool.
        if coding.rules.is_none() && coding.holders.is_empty() {
            return;
        }

        for (&owner, upload) in &coding.uploads {
            self.check_upload(owner, upload);
        }
        self.check_job();
        self.check_garbage();
        self.check_survey();
        coding.backlog.check();
    }

    fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.coding.garbage.batch.iter().chain(&self.coding.garbage.condemned)
    }

    /// The OSD of each call of some kind that has no reply yet, ascending.
    fn called(&self, is_meant: impl Fn(&CallFor) -> bool) -> Vec<OsdId> {
        let calls = self.coding.calls.values().filter(|call| is_meant(&call.purpose));
        let mut osds = Vec::from_iter(calls.map(|call| call.to));
        osds.sort();
        osds
    }

    fn check_upload(&self, owner: Owner, upload: &Upload) {
        let id = self.id;
        let has_owner = match owner {
            Owner::Op(op) => self.pipeline.get(op).is_some(),
            Owner::Job => self.coding.job.is_some(),
        };
        assert!(has_owner, "E3: {id} has pins for {owner:?}, which has ended");

        for stripe in &upload.stripes {
            let holders = BTreeSet::from_iter(stripe.shards.iter().map(|shard| shard.osd));
            assert_eq!(holders.len(), stripe.shards.len(), "E2: {id} puts two shards on one OSD");
        }

        let mut pending = upload.pending.clone();
        pending.sort();
        let is_exact = pending == self.called(|purpose| *purpose == CallFor::Upload(owner));
        // The simulator's own checker has to catch this mutant.
        assert!(is_exact || mutant!(StripeIncomplete), "E2: {id} must await every shard it sends");

        // A repair also pins the shards that it keeps. Those can be garbage already, if the last
        // user went while the job was reading. The job then finds no map to switch.
        let mut new_ids = BTreeSet::from_iter(upload.shards().map(|shard| shard.id));
        if let (Owner::Job, Some(Job { plan: Plan::Replace { stripe, moves, .. }, .. })) =
            (owner, &self.coding.job)
        {
            new_ids.retain(|&id| stripe.shards.iter().all(|old| old.id != id));
            assert_eq!(new_ids.len(), moves.len(), "E1: {id} gives a copy the ID of the original");
        }
        for shard in self.batches().flat_map(|batch| &batch.shards) {
            let is_pinned = new_ids.contains(&shard_id(&shard.object));
            assert!(!is_pinned, "E4: {id} is deleting a pinned shard");
        }
    }

    /// A job has the gather or the upload that its stage waits for, and nothing else.
    fn check_job(&self) {
        let stage = self.coding.job.as_ref().map(Job::stage);
        let is_reading = self.coding.gathers.values().any(|gather| gather.owner == Owner::Job);
        let upload = self.coding.uploads.get(&Owner::Job);

        let is_consistent = match stage {
            Some(JobStage::Reading) => is_reading && upload.is_none(),
            Some(JobStage::Uploading) => !is_reading && upload.is_some_and(|it| !it.is_durable()),
            Some(JobStage::Uploaded) => !is_reading && upload.is_some_and(Upload::is_durable),
            Some(JobStage::Buffered(_)) | None => !is_reading && upload.is_none(),
        };
        let name = stage.map_or("absent", JobStage::name);
        assert!(is_consistent, "E2: the job of {} is {name}, but its requests differ", self.id);
    }

    fn check_garbage(&self) {
        let id = self.id;
        let garbage = &self.coding.garbage;
        let awaited = match garbage.batch.as_ref().map(Batch::stage) {
            None => 0,
            Some(BatchStage::Logged { entry }) => {
                let is_logged = entry.epoch >= self.interval() && entry <= self.log.head();
                assert!(is_logged, "E4: {id} has not logged {entry} in this interval");
                0
            }
            Some(BatchStage::Confirming { replicas_left }) => replicas_left,
            Some(stage) => panic!("E4: {id} has left its batch {stage:?}"),
        };
        let asked = self.called(|purpose| *purpose == CallFor::Confirm);
        assert_eq!(asked.len(), awaited, "E4: {id} must await every replica that it asks");

        for batch in &garbage.condemned {
            let is_condemned = matches!(batch.stage(), BatchStage::Condemned { .. });
            assert!(is_condemned, "E4: {id} has condemned shards without the replicas");
        }
    }

    /// A page that ended before all replies would count intact shards as lost.
    fn check_survey(&self) {
        let awaited = match self.coding.survey.as_ref().map(|survey| survey.stage()) {
            Some(SurveyStage::Comparing(page)) => page.calls,
            _ => 0,
        };
        let asked = self.called(|it| matches!(it, CallFor::List(_) | CallFor::Scrub(_)));
        assert_eq!(asked.len(), awaited, "the survey of {} must await every holder", self.id);
    }
}
