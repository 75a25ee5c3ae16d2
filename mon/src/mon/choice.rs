//! `nacre history keep`, and the commands of OSDs that follow from it.
//!
//! The leader builds the chosen state as a forced quorum does, and makes it its own store. The other
//! monitors then copy that. The state contains the command's answer, which the client gets when it
//! repeats its request.
//!
//! ```text
//! halted --(keep)--> 1. ask the best witness --> 2. its store or Offer arrives --> 3. adopt
//!    |                                              (decide_with)                     ^
//!    +--(keep current, and no witness runs)-------------------------------------------+
//! ```
//!
//! Nothing is stored before step 3. If the cluster is not halted, `keep current` is an ordinary log
//! entry, which accepts that some writes may be lost. Discarded OSDs then come back through `rejoin`.

use super::{Mon, Out};
use crate::commands::{self, Failure, Reply, reply_of};
use crate::event::Write;
use crate::health::history::describe;
use crate::leader::{BootAsked, Work, rejoin, witnesses};
use crate::records;
use crate::recovery::{RecoveryKey, StateCopy};
use crate::service::timeline::hashes_of;
use crate::survivor::{Choice, Decision, Survivor};
use nacre_admin::Command as _;
use nacre_admin::history::{Keep, Side};
use nacre_extension::{Embedded as _, RejoinRequest};
use nacre_history::{Offer, Rejoin, Report, Verdict};
use nacre_maps::OsdMap;
use nacre_types::{EntityKind, EntityName, Feature, Instant, OsdId, RequestId};
use nacre_wire::ErrorCode;
use nacre_wire::messages::{Command, CommandReply};
use std::sync::Arc;
use std::time::Duration;

/// A choice is dropped if its client has not repeated the command for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(3);
/// A new leader hears the witnesses that run within this time.
const HEARD_WITHIN: Duration = Duration::from_secs(10);
const AFTERWARDS: &str = "Afterwards, repeat the revocations that were given up, and restart the \
    gateways and mounts that report errors";

/// A choice that waits for the history of a witness.
pub(super) struct Pending {
    witness: EntityName,
    decision: Decision,
    asked_at: Instant,
    /// Why the witness's history cannot be used.
    failure: Option<String>,
}

fn not_yet(text: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::TryAgain, text)
}

impl Mon {
    /// On the leader. `None` if the command is of another kind.
    pub(super) fn history_command(
        &mut self,
        now: Instant,
        (entity, request): (&EntityName, RequestId),
        command: &Command,
        out: Out<'_>,
    ) -> Option<CommandReply> {
        if let EntityName::Osd(osd) = *entity
            && let Some(RejoinRequest(offer)) = RejoinRequest::read(command)
        {
            return Some(match self.rejoin(now, osd, offer) {
                Ok(rejoin) => {
                    let mut reply = reply_of(Ok(Reply::default()));
                    rejoin.embed(&mut reply);
                    reply
                }
                Err(failure) => reply_of(Err(failure)),
            });
        }
        if let Some(offer) = Offer::read(command) {
            self.receive_offer(now, entity, &offer, out);
            return Some(reply_of(Ok(Reply::default())));
        }

        let keep = Keep::parse(&command.json)?.map_err(|it| Failure::invalid(it.to_string()));
        Some(reply_of(keep.and_then(|keep| self.keep(now, (entity, request), &keep, out))))
    }

    /// Why the leader accepts no change now.
    pub(super) fn refusal_of_changes(&self) -> Option<Failure> {
        if self.service.timeline.is_halted() {
            return Some(not_yet(
                "the monitors have lost changes, and accept no new ones: see MON_ROLLED_BACK in \
                 `nacre health detail`",
            ));
        }
        self.leader.as_ref()?.memory.witnesses.is_waiting(&self.service).then(|| {
            not_yet(
                "the monitors have restarted, and change nothing before they have heard the OSDs: \
                 start one, or see MON_AWAITS_OSDS in `nacre health detail`",
            )
        })
    }

    pub(super) fn expire_choice(&mut self, now: Instant) {
        let leads = self.leader.is_some();
        self.choice.take_if(|choice| !leads || now.since(choice.asked_at) > ABANDONED_AFTER);
    }

    pub(super) fn chosen_monitor(&self) -> Option<u64> {
        let EntityName::Mon(name) = &self.choice.as_ref()?.witness else { return None };
        Some(self.service.monmap.mons.get(name)?.raft_id)
    }

    fn keep(
        &mut self,
        now: Instant,
        (entity, request): (&EntityName, RequestId),
        keep: &Keep,
        out: Out<'_>,
    ) -> Result<Reply, Failure> {
        commands::permit_administrator(&self.service, entity, Keep::WORDS)?;
        if !self.service.osdmap.has(Feature::RestoredStores) {
            let text = "this needs level 3. Below it, stop all monitors and use `nacre mon \
                        force-quorum` on one that was not restored, or `nacre recover --from-osds`";
            return Err(Failure::new(ErrorCode::NotSupported, text));
        }
        if self.is_choice_arriving() {
            return Err(not_yet(
                "another monitor has recorded a choice, which this one still lacks",
            ));
        }
        self.check_single_quorum(now)?;

        // Without the confirmation, each branch below ends by showing its plan.
        let decide = |plan: String| match keep.yes {
            true => Ok(Decision { entity: entity.clone(), request, side: keep.side, plan }),
            false => Err(Failure::new(
                ErrorCode::NotPermitted,
                format!("{plan}. Nothing was changed: repeat with --yes-i-really-mean-it"),
            )),
        };
        let timeline = &self.service.timeline;
        let current = &timeline.anchor;

        if keep.side != Side::Current {
            let (witness, report) = self.best_witness(now)?;
            let decision = decide(format!(
                "the cluster goes on with the history of {witness} ({}), and gives up the writes \
                 and changes that only the current one has ({}). {AFTERWARDS}",
                describe(report.anchor.as_ref()),
                describe(Some(current))
            ))?;
            return Err(self.ask_witness(now, witness, decision));
        }

        if timeline.is_halted() {
            let names: Vec<&str> = timeline.peers.witnesses.keys().map(String::as_str).collect();
            let decision = decide(format!(
                "the cluster goes on with the current history ({}), and gives up the writes, pools \
                 and other changes that are known only to {}. {AFTERWARDS}",
                describe(Some(current)),
                names.join(", ")
            ))?;

            // The witness's history tells whether the sender's credential was revoked. A new leader
            // cannot know yet that a witness has stopped, so it asks too.
            if let Ok((witness, _)) = self.best_witness(now)
                && (self.is_running_witness(now, &witness)
                    || self.leader.iter().any(|it| now.since(it.memory.since) < HEARD_WITHIN))
            {
                return Err(self.ask_witness(now, witness, decision));
            }
            self.keep_current(now, decision, out).map_err(Failure::invalid)?;
        } else if let Some(leader) = &mut self.leader {
            let work = if leader.memory.witnesses.is_waiting(&self.service) {
                let plan = "the monitors accept changes without having heard the OSDs. If their \
                            stores are outdated, the cluster halts when an OSD returns";
                let decision = decide(plan.into())?;
                leader.memory.witnesses.has_heard_osds = true;
                Work::Accept(decision, Vec::new())
            } else {
                let restored = witnesses::restored_osds(&self.service);
                let names: Vec<String> = restored.iter().map(|(id, _)| id.to_string()).collect();
                if names.is_empty() && !leader.is_accepting() {
                    return Err(Failure::not_found("the cluster has one history: nothing to do"));
                }
                let names = names.join(", ");
                let plan = format!(
                    "PGs go on without the writes that were lost by {names}. First start any OSD that is down: it may have them"
                );
                Work::Accept(decide(plan)?, restored)
            };

            // The client repeats its command, and the entry must be proposed only once.
            if !leader.is_accepting() {
                leader.push(now, work, Duration::ZERO);
            }
        }

        // Success is reported only from the stored state, when the client asks again.
        Err(not_yet("the choice is being recorded"))
    }

    /// After a change of members, each history can have a quorum. A command then reaches either,
    /// and `current` would mean a different history each time.
    fn check_single_quorum(&self, now: Instant) -> Result<(), Failure> {
        let witnesses = self.service.timeline.peers.witnesses.iter();
        let monitors = witnesses.filter_map(|(name, report)| {
            let entity = name.parse().ok().filter(|it| matches!(it, EntityName::Mon(_)))?;
            Some((entity, report.anchor.as_ref()?.monitors.len()))
        });
        let of_majority = |monitors: Vec<(EntityName, usize)>| {
            let count = monitors.len();
            monitors.into_iter().find(|(_, members)| 2 * count > *members)
        };

        let running = monitors.clone().filter(|(entity, _)| self.is_running_witness(now, entity));
        if let Some((other, _)) = of_majority(running.collect()) {
            return Err(Failure::invalid(format!(
                "{other} has another history than {}, and each may have a quorum. Nothing was \
                 changed. Stop the hosts whose history you give up, usually the restored ones, \
                 wait 15 s, and then run `nacre history keep current`",
                self.me
            )));
        }

        let is_new = self.leader.iter().any(|it| now.since(it.memory.since) < HEARD_WITHIN);
        match is_new && of_majority(monitors.collect()).is_some() {
            true => Err(not_yet("the leader has not heard yet which other monitors run")),
            false => Ok(()),
        }
    }

    fn keep_current(
        &mut self,
        now: Instant,
        decision: Decision,
        out: Out<'_>,
    ) -> Result<(), String> {
        let discarded =
            self.service.timeline.peers.witnesses.values().flat_map(hashes_of).collect();
        let survivor = Survivor::of(self.identity.clone(), self.service.clone());
        self.adopt(now, survivor, (decision, discarded, false), out)
    }

    fn is_running_witness(&self, now: Instant, entity: &EntityName) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.memory.witnesses.runs(now, entity))
    }

    /// Of the witnesses that still run, a monitor has the whole state, and an OSD only the most of it.
    fn best_witness(&self, now: Instant) -> Result<(EntityName, Report), Failure> {
        let all = self.service.timeline.peers.witnesses.iter();
        let all = all.filter_map(|(name, report)| Some((name.parse().ok()?, report.clone())));
        all.filter(|(entity, _)| matches!(entity, EntityName::Mon(_) | EntityName::Osd(_)))
            // One that this history has never known cannot be asked.
            .filter(|(entity, _)| match entity {
                EntityName::Mon(name) => self.service.monmap.mons.contains_key(name),
                _ => self.service.auth.contains(entity),
            })
            .max_by_key(|(entity, report)| {
                // In this order: it can reply, it has the whole state, it has seen the most.
                let runs = self.is_running_witness(now, entity);
                let is_monitor = entity.kind() == EntityKind::Mon;
                let rank = report.anchor.as_ref().map(|anchor| anchor.rank());
                (runs, is_monitor, report.osdmap_epoch, rank)
            })
            .ok_or_else(|| {
                let mut names = self.service.timeline.peers.witnesses.keys();
                let is_daemon = |name: &&String| {
                    matches!(name.parse(), Ok(EntityName::Mon(_) | EntityName::Osd(_)))
                };
                Failure::not_found(match names.find(is_daemon) {
                    Some(name) => format!(
                        "{name} has another history, in which it has joined the cluster. To \
                         keep it, stop these monitors' hosts, start the others, and follow `nacre \
                         health detail` there. If no other monitor is left, use `nacre recover \
                         --from-osds`"
                    ),
                    None => "no monitor or OSD has shown another history: start the machines that \
                             are off, or keep the current one"
                        .into(),
                })
            })
    }

    fn ask_witness(&mut self, now: Instant, witness: EntityName, decision: Decision) -> Failure {
        if let Some(reason) = self.choice.take().and_then(|choice| choice.failure) {
            return Failure::invalid(format!(
                "nothing was chosen, because of the history of {witness}: {reason}"
            ));
        }

        // An OSD learns of the request from its next notice, and a monitor from the next standing.
        if let (EntityName::Osd(osd), Some(leader)) = (&witness, &mut self.leader) {
            leader.memory.witnesses.asked_osd = Some(*osd);
        }
        let text = format!(
            "{witness} has not sent its history yet: start or restart it, or stop it to give that up"
        );
        self.choice = Some(Pending { witness, decision, asked_at: now, failure: None });
        not_yet(text)
    }

    /// The chosen monitor's store has arrived.
    pub(super) fn keep_store(&mut self, now: Instant, store: &[Write], out: Out<'_>) {
        let survivor = Survivor::open(records::stored(store)).map_err(|error| error.to_string());
        self.decide_with(now, survivor, out);
    }

    fn receive_offer(&mut self, now: Instant, from: &EntityName, offer: &Offer, out: Out<'_>) {
        // An OSD must not be able to replace the monitors' state unasked.
        if self.choice.as_ref().is_none_or(|choice| choice.witness != *from) {
            return;
        }

        let copy = StateCopy::open(&offer.state_copy, &RecoveryKey::of(self.service.authority().1));
        let survivor = copy
            .map_err(|_| "it has no intact copy of the monitors' state".to_string())
            .and_then(|copy| Survivor::of_osd(&self.identity, &self.service, copy, offer));
        self.decide_with(now, survivor, out);
    }

    fn decide_with(&mut self, now: Instant, survivor: Result<Survivor, String>, out: Out<'_>) {
        let Some(mut choice) = self.choice.take() else { return };
        let is_copy = choice.witness.kind() == EntityKind::Osd;

        // A credential that the other history has revoked must not choose, for either side.
        let allowed =
            survivor.iter().try_for_each(|it| it.check_decider(&self.service, &choice.decision));
        let result = allowed.and_then(|()| {
            if choice.decision.side == Side::Current {
                return self.keep_current(now, choice.decision.clone(), out);
            }

            let survivor = survivor?;
            survivor.check_members(&self.service)?;
            let mut discarded = survivor.foreign_osdmaps(&self.service);
            // A copy has no past that would tell the shared states from the others.
            discarded.extend(self.service.timeline.recent.iter().filter(|_| !is_copy));
            self.adopt(now, survivor, (choice.decision.clone(), discarded, is_copy), out)
        });

        // The client gets the failure with its next repetition.
        choice.failure = result.err();
        self.choice = Some(choice);
    }

    fn adopt(
        &mut self,
        now: Instant,
        mut survivor: Survivor,
        (decision, discarded, is_copy): (Decision, Vec<u64>, bool),
        out: Out<'_>,
    ) -> Result<(), String> {
        // The new state must rank above every anchor that a peer holds, or that peer would be ahead.
        let timeline = &self.service.timeline;
        let anchors = timeline.peers.witnesses.values().filter_map(|report| report.anchor.as_ref());
        anchors.chain([&timeline.anchor]).for_each(|anchor| survivor.pass(anchor));

        let choice = Choice {
            decision,
            discarded,
            is_copy,
            learners: self.quorum.members().learners.clone(),
            log_end: (self.quorum.last_index(), self.quorum.term()),
        };
        let writes = survivor.into_chosen(&choice, self.wall_ms(now));
        self.replace_store(now, writes.map_err(|error| error.to_string())?, out)
    }

    /// Tells a discarded OSD which PGs to keep. It deletes all others, so each step must be certain.
    fn rejoin(&mut self, now: Instant, osd: OsdId, offer: Offer) -> Result<Rejoin, Failure> {
        let state = &self.service;
        let map = &state.osdmap;
        let leader = self.leader.as_mut().ok_or_else(|| not_yet("this monitor does not lead"))?;
        let theirs = OsdMap::decode(&offer.osdmap).map_err(|e| Failure::invalid(e.to_string()))?;

        // Step 1: the chosen history must have discarded this OSD's, and be in no doubt itself.
        let verdict = state.judge(EntityKind::Osd, &state.verified(true, offer.report));
        if verdict != Verdict::Discarded || !state.auth.contains(&EntityName::Osd(osd)) {
            return Err(not_yet("its history has not been discarded"));
        }
        leader.memory.witnesses.note_osd(now, osd, false);
        if state.timeline.is_halted() || leader.memory.witnesses.is_waiting(state) {
            return Err(not_yet("the monitors accept no changes now"));
        }

        // Step 2: the osdmap moves past the epochs and snapshot IDs that the OSD has used.
        if !rejoin::is_prepared(map, osd, &theirs) {
            leader.prepare_rejoin(now, osd, Arc::new(theirs));
            return Err(not_yet("the osdmap is being prepared"));
        }

        // Step 3: each of its PGs has peered without it, or is known to need its copy.
        let keep = rejoin::pgs_to_keep(&self.service, &leader.memory, &theirs).map_err(|why| {
            let refused = Some(format!("it still has the discarded history, because {why}"));
            leader.memory.boots.insert(osd, BootAsked { at: now, address: String::new(), refused });
            not_yet(why)
        })?;
        let keep = keep.into_iter().map(|pg| pg.as_u64()).collect();
        let foreign_shard_pools = rejoin::foreign_shard_pools(map, &theirs);
        Ok(Rejoin { anchor: Some(state.timeline.anchor.clone()), keep, foreign_shard_pools })
    }
}
