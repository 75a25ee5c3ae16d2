//! More words of the scenarios: faults of daemons, disks and clocks, operators' orders, snapshots,
//! images, and what must be seen.
//!
//! ```text
//! pause NODE SECONDS | stop NODE               not scheduled for a while | ends in order
//! freeze NODE SECONDS                          paused, with its monotonic clock stopped
//! everything crashes|powers|starts             all daemons in one tick
//! power NODE after N writes                    at that write boundary of its disk
//! hold NODE                                    its disk answers nothing any more, until it is
//!                                              started again
//! cut NODE... -> NODE...                       one way
//! flip NODE [all] | eio NODE | lost NODE | misdirect NODE
//!                                              a bit of a block (of all), a block that cannot be
//!                                              read, the next write to the data area goes nowhere
//!                                              or beside its place
//! failing writes|flushes NODE                  from now on
//! passing reads|writes|flushes NODE COUNT      of a thousand fail from now on and succeed later;
//!                                              0 for none
//! lying NODE | forgets NODE                    its flushes make nothing durable | it loses power,
//!                                              and all since then
//! sluggish NODE TIMES                          its disk takes so many times as long
//! cold NODE... | unblocked NODE...             its index forgets what is in memory | its reactor
//!                                              has not waited for a row since then
//! skew NODE SECONDS                            its wall clock
//! command [fails|tries] {...}                  an operator's, as JSON; $A is the number of A
//! pg [asks] ORDER [{...}]                      to the PG's primary; with `asks` nobody waits for
//!                                              the answer
//! mon rm|add NAME                              the first leaves the daemon as it is, the second
//!                                              starts one with an empty store
//! CLIENT append|remove OBJECT [NUMBER]
//! CLIENT fill PREFIX COUNT NUMBER | CLIENT finds PREFIX COUNT NUMBER     that many objects
//! CLIENT cannot write OBJECT NUMBER within SECONDS
//! CLIENT tries ACTION OBJECT [NUMBER] for SECONDS   any answer will do
//! CLIENT read OBJECT is N or M | is absent | is not absent within SECONDS | is N N N
//! CLIENT read OBJECT fails within SECONDS      never with bytes
//! CLIENT read|write OBJECT gives EIO
//! CLIENT omap OBJECT KEYS NUMBER | CLIENT omap OBJECT has KEYS NUMBER | CLIENT omap OBJECT clear
//! snap NAME | unsnap NAME | CLIENT read OBJECT at NAME is NUMBER
//!                                              writes after `snap` preserve it
//! CLIENT image make NAME | open NAME | take NAME | write NAME BLOCK NUMBER | flush NAME
//!     | read NAME[@SNAPSHOT] BLOCK is NUMBER | snap NAME SNAPSHOT
//! CLIENT image writes NAME BLOCK NUMBER        nobody waits for the answer
//! CLIENT image write NAME BLOCK NUMBER is refused
//! scrub|deep-scrub|repair | errors | no errors      after a deep scrub, found by it
//! state WORD within SECONDS | health CODE within SECONDS | no health CODE within SECONDS
//! fsck                                         ends the daemons; no store has an error
//! reached SITE                                 at the end: a place in the code was passed
//! ```

use super::{PATIENCE, Scenario};
use crate::checkers::history::{Action, Answer};
use crate::network::NodeId;
use crate::run::{POOL, admin, ask, command};
use crate::workload::Units;
use bytes::Bytes;
use nacre_admin::pg::{Page, Pg};
use nacre_admin::status::Health;
use nacre_admin::{Answer as _, Change, Command, Request, mon, pg};
use nacre_client::image::CreateOptions;
use nacre_client::{Image, OpenOptions, Pool, SnapContext};
use nacre_store::testing::{Flaky, Loss};
use nacre_types::{Instant, SnapId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

const BLOCK: u64 = 4096;

/// Open images by client and name.
type Images = BTreeMap<(String, String), Rc<Image>>;

/// What the words of this file remember.
#[derive(Default)]
pub(super) struct Memory {
    snaps: BTreeMap<String, SnapId>,
    images: Rc<RefCell<Images>>,
}

fn seconds(word: &str) -> Result<Duration, String> {
    word.parse()
        .map(Duration::from_secs_f64)
        .map_err(|_| format!("'{word}' is not a number of seconds"))
}

fn number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("'{word}' is not a number"))
}

fn action(verb: &str, rest: &[&str]) -> Result<Action, String> {
    match (verb, rest) {
        ("write", [id]) => Ok(Action::WriteFull(number(id)?)),
        ("append", [id]) => Ok(Action::Append(number(id)?)),
        ("remove", []) => Ok(Action::Remove),
        _ => Err("neither write, append nor remove".into()),
    }
}

impl Scenario {
    /// True if the words were of this file.
    pub(super) fn more(&mut self, line: &str, words: &[&str]) -> Result<bool, String> {
        match *words {
            ["pause", node, time] => {
                let node = self.node(node)?;
                self.cluster.world.pause(node, seconds(time)?);
            }
            ["freeze", node, time] => {
                let node = self.node(node)?;
                self.cluster.world.freeze(node, seconds(time)?);
            }
            ["stop", node] => {
                let node = self.node(node)?;
                self.cluster
                    .world
                    .with_node(node, |node, now, _, out| node.osd().map(|osd| osd.stop(now, out)));
                self.cluster.world.ended.clear();
                self.cluster.run_for(Duration::from_millis(500));
            }
            ["everything", verb] => self.everything(verb)?,
            ["power", node, "after", count, "writes"] => self.power_after(node, number(count)?)?,
            ["hold", node] => {
                let osd = self.osd(node)?;
                osd.set_disk_latency(Duration::from_secs(1 << 20));
            }
            ["flip", node] => self.flip(node)?,
            ["flip", node, "all"] => self.osd(node)?.rot_everything(),
            ["eio", node] => {
                let mut rng = self.cluster.world.rng.fork();
                if !self.osd(node)?.break_block(&mut rng) {
                    return Err("nothing is written there yet".into());
                }
            }
            ["lost", node] => self.osd(node)?.spoil_write(false),
            ["misdirect", node] => self.osd(node)?.spoil_write(true),
            ["failing", "writes", node] => self.osd(node)?.disk_mut().fail_writes(true),
            ["failing", "flushes", node] => self.osd(node)?.disk_mut().fail_flushes(true),
            ["passing", what, node, count] => self.passing(what, node, number(count)?)?,
            ["lying" | "forgets", node] => {
                let NodeId::Osd(at) = self.node(node)? else { return Err("not an OSD".into()) };
                match words[0] {
                    "lying" => self.cluster.with_disk(at, |disk, kv| {
                        disk.lie(true);
                        kv.lie(true);
                    }),
                    _ => self.cluster.lose_osd(at, Loss::All),
                }
            }
            ["sluggish", node, times] => self.osd(node)?.slow(number(times)?),
            ["cold", ref nodes @ ..] => {
                nodes.iter().try_for_each(|node| self.osd(node).map(|osd| osd.make_cold()))?;
            }
            ["unblocked", ref nodes @ ..] => {
                for node in nodes {
                    let keys = self.osd(node)?.take_index_waits();
                    if !keys.is_empty() {
                        let keys: Vec<Bytes> = keys.into_iter().take(8).map(Bytes::from).collect();
                        return Err(format!("{node} has waited for the rows {keys:?}"));
                    }
                }
            }
            ["skew", node, time] => {
                let node = self.node(node)?;
                let by: f64 = number(time)?;
                self.cluster.world.skew(node, (by * 1000.0) as i64);
            }
            ["command", ..] => self.ordered(line)?,
            ["pg", "asks", order, ..] => {
                let json = line.find('{').map_or("{}", |from| &line[from..]).to_string();
                let (pg, order) = (self.pg, order.to_string());
                self.cluster.as_admin(|handle| async move {
                    let _ = handle.pg_admin(pg, &order, &json).await;
                });
            }
            ["pg", order, ..] => {
                let json = line.find('{').map_or("{}", |from| &line[from..]).to_string();
                let (pg, order) = (self.pg, order.to_string());
                admin(&mut self.cluster, PATIENCE, "pg", move |handle| async move {
                    let reply = handle
                        .pg_admin(pg, &order, &json)
                        .await
                        .map_err(|error| error.to_string())?;
                    if reply.code == 0 { Ok(()) } else { Err(reply.message) }
                })?;
            }
            ["mon", "rm", name] => {
                ask(&mut self.cluster, mon::Rm { name: name.into() })?;
            }
            ["mon", "add", name] => {
                let NodeId::Mon(at) = self.node(&format!("mon.{name}"))? else {
                    return Err("which?".into());
                };
                let address = format!("10.0.0.{}:6789", 10 + at);
                let added = ask(&mut self.cluster, mon::Add { name: name.into(), address })?;
                let monmap = added.monmap().ok_or("the monmap is damaged")?;
                self.cluster.add_mon(at, &monmap);
            }
            ["cut", ..] if words.contains(&"->") => self.cut_one_way(&words[1..])?,
            ["snap", name] => {
                let work =
                    |pool: Pool| async move { pool.create_snap().await.map_err(|e| e.to_string()) };
                let id = self.with_pool(work)?;
                self.memory.snaps.insert(name.into(), id);
            }
            ["unsnap", name] => {
                let id = self.memory.snaps.remove(name).ok_or("there is no such snapshot")?;
                self.with_pool(move |pool| async move {
                    pool.remove_snap(id).await.map_err(|e| e.to_string())
                })?;
            }
            ["scrub" | "deep-scrub" | "repair"] => self.scrub(words[0])?,
            ["errors"] => self.scrub_errors(true)?,
            ["no", "errors"] => self.scrub_errors(false)?,
            ["state", word, "within", time] => {
                let seen = |page: &Page| page.pg_stats.iter().any(|pg| pg.is(word));
                self.until(seconds(time)?, pg::Ls::default(), seen)?;
            }
            ["health", code, "within", time] => self.health(code, true, seconds(time)?)?,
            ["no", "health", code, "within", time] => self.health(code, false, seconds(time)?)?,
            ["fsck"] => {
                let problems = self.cluster.fsck_all();
                if !problems.is_empty() {
                    return Err(problems.join("; "));
                }
            }
            ["reached", ..] => self.reached.push(line["reached".len()..].trim().into()),
            [client, "image", ref rest @ ..] => self.image(client, rest)?,
            [client, "omap", object, ref rest @ ..] => self.omap(client, object, rest)?,
            [client, "fill", prefix, count, id] => {
                for at in 0..number::<u32>(count)? {
                    self.must(client, &format!("{prefix}{at}"), Action::WriteFull(number(id)?))?;
                }
            }
            [client, "finds", prefix, count, id] => {
                let wanted = Answer::Content(Some(vec![number(id)?]));
                for at in 0..number::<u32>(count)? {
                    let answer =
                        self.perform(client, &format!("{prefix}{at}"), Action::Read, PATIENCE)?;
                    if answer != wanted {
                        return Err(format!("{prefix}{at} is {answer:?}"));
                    }
                }
            }
            [client, "append", object, id] => {
                self.must(client, object, Action::Append(number(id)?))?
            }
            [client, "remove", object] => self.must(client, object, Action::Remove)?,
            [client, "cannot", "write", object, id, "within", time] => {
                let answer =
                    self.perform(client, object, Action::WriteFull(number(id)?), seconds(time)?)?;
                if answer != Answer::Unknown {
                    return Err(format!("answered {answer:?}"));
                }
            }
            [client, "tries", verb, object, ref rest @ .., "for", time] => {
                let _ = self.perform(client, object, action(verb, rest)?, seconds(time)?)?;
            }
            [client, "read", object, "fails", "within", time] => {
                let answer = self.perform(client, object, Action::Read, seconds(time)?)?;
                if answer != Answer::Unknown {
                    return Err(format!("it is {answer:?}"));
                }
            }
            [client, verb @ ("read" | "write"), object, "gives", "EIO"] => {
                let (object, reads) = (object.to_string(), verb == "read");
                self.as_client(client, async move |pool| {
                    let result = match reads {
                        true => pool.object(object).read(0, BLOCK).await.map(drop),
                        false => pool.object(object).write_full(vec![0]).await,
                    };
                    let is_eio =
                        result.as_ref().is_err_and(|e| e.code == nacre_wire::ErrorCode::Io);
                    if is_eio { Ok(()) } else { Err(format!("it gives {result:?}")) }
                })?;
            }
            [client, "read", object, "at", snap, "is", id] => {
                let snap = *self.memory.snaps.get(snap).ok_or("there is no such snapshot")?;
                let (object, unit) = (object.to_string(), self.cluster.world.options.unit);
                let answer = self.as_client(client, move |pool| async move {
                    Ok(Units(unit).perform(&pool.at_snap(snap), &object, &Action::Read).await)
                })?;
                let wanted = if id == "absent" { None } else { Some(vec![number(id)?]) };
                if answer != Answer::Content(wanted) {
                    return Err(format!("it is {answer:?}"));
                }
            }
            [client, "read", object, "is", "not", "absent", "within", time] => {
                let answer = self.perform(client, object, Action::Read, seconds(time)?)?;
                if answer == Answer::Content(None) {
                    return Err("it is absent".into());
                }
            }
            [client, "read", object, "is", "absent"] => self.reads(client, object, &[None])?,
            [client, "read", object, "is", a, "or", b] => {
                let content = |word: &str| {
                    if word == "absent" { Ok(None) } else { number(word).map(|id| Some(vec![id])) }
                };
                self.reads(client, object, &[content(a)?, content(b)?])?;
            }
            [client, "read", object, "is", ref ids @ ..]
                if ids.len() > 1 && ids[0] != "not" && ids[1] != "within" =>
            {
                let ids = ids.iter().map(|id| number(id)).collect::<Result<Vec<u64>, _>>()?;
                self.reads(client, object, &[Some(ids)])?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn osd(&mut self, node: &str) -> Result<&mut crate::nodes::OsdNode, String> {
        let node = self.node(node)?;
        let slot = self.cluster.world.nodes.get_mut(&node);
        slot.and_then(|slot| slot.node.osd()).ok_or_else(|| "it is no OSD that runs".into())
    }

    fn passing(&mut self, what: &str, node: &str, permille: u64) -> Result<(), String> {
        let NodeId::Osd(at) = self.node(node)? else { return Err("not an OSD".into()) };
        let flaky = match what {
            "reads" => Flaky { reads: permille, ..Flaky::default() },
            "writes" => Flaky { writes: permille, ..Flaky::default() },
            "flushes" => Flaky { flushes: permille, ..Flaky::default() },
            _ => return Err("reads, writes or flushes".into()),
        };
        self.cluster.with_disk(at, |disk, _| disk.set_flaky(flaky));
        Ok(())
    }

    fn everything(&mut self, verb: &str) -> Result<(), String> {
        if verb == "starts" {
            self.cluster.start_everything();
            return Ok(());
        }
        if !matches!(verb, "crashes" | "powers") {
            return Err("it crashes, powers or starts".into());
        }
        for at in self.cluster.osds.clone() {
            self.cluster.crash_osd(at, verb == "powers");
        }
        for at in 0..self.cluster.world.options.mons {
            self.cluster.crash_mon(at);
        }
        Ok(())
    }

    fn power_after(&mut self, node: &str, count: u64) -> Result<(), String> {
        let NodeId::Osd(at) = self.node(node)? else { return Err("not an OSD".into()) };
        let until = self.osd(node)?.disk_mut().writes + count;
        for _ in 0..600_000 {
            let next = self.cluster.world.now + Duration::from_micros(100);
            self.cluster.world.run_until(next);
            if self.osd(node)?.disk_mut().writes >= until {
                self.cluster.crash_osd(at, true);
                return Ok(());
            }
        }
        Err("it does not write so much within a minute".into())
    }

    fn flip(&mut self, node: &str) -> Result<(), String> {
        let mut rng = self.cluster.world.rng.fork();
        if !self.osd(node)?.rot(&mut rng) {
            return Err("nothing is written there yet".into());
        }
        Ok(())
    }

    fn ordered(&mut self, line: &str) -> Result<(), String> {
        let from = line.find('{').ok_or("a command is JSON")?;
        let fails = line[..from].contains(" fails ");
        let mut text = line[from..].to_string();
        for (at, osd) in self.members.iter().enumerate() {
            text = text.replace(&format!("${}", char::from(b'A' + at as u8)), &osd.to_string());
        }
        let order = Request::parse(&text).map_err(|misread| misread.to_string())?;
        let answer = command(&mut self.cluster, text);
        if let (Ok(_), Request::Change(Change::PgForceCreate(order))) = (&answer, order) {
            self.cluster.world.one_writer.given_up(order.pgid.0);
        }
        match answer {
            Ok(answer) if fails => Err(format!("it succeeds: {answer}")),
            Err(why) if !fails && !line[..from].contains(" tries ") => Err(why),
            _ => Ok(()),
        }
    }

    fn cut_one_way(&mut self, words: &[&str]) -> Result<(), String> {
        let at = words.iter().position(|word| *word == "->").ok_or("which way?")?;
        let named = |words: &[&str]| {
            words.iter().map(|word| self.node(word)).collect::<Result<Vec<_>, _>>()
        };
        let from = named(&words[..at])?;
        let to = match words[at + 1..] {
            ["*"] => self
                .cluster
                .world
                .nodes
                .keys()
                .copied()
                .filter(|node| !from.contains(node))
                .collect(),
            _ => named(&words[at + 1..])?,
        };
        let now = self.cluster.world.now;
        for &a in &from {
            to.iter().for_each(|&b| self.cluster.world.network.cut(now, a, b));
        }
        self.cluster.world.take_network_events();
        Ok(())
    }

    fn must(&mut self, client: &str, object: &str, action: Action) -> Result<(), String> {
        match self.perform(client, object, action, PATIENCE)? {
            Answer::Done => Ok(()),
            answer => Err(format!("{object} answers {answer:?}")),
        }
    }

    fn reads(
        &mut self,
        client: &str,
        object: &str,
        any_of: &[Option<Vec<u64>>],
    ) -> Result<(), String> {
        let answer = self.perform(client, object, Action::Read, PATIENCE)?;
        match &answer {
            Answer::Content(content) if any_of.contains(content) => Ok(()),
            _ => Err(format!("it is {answer:?}")),
        }
    }

    /// What writers preserve from now on.
    pub(super) fn snap_context(&self) -> Option<SnapContext> {
        let mut snaps: Vec<u64> = self.memory.snaps.values().map(|snap| snap.0).collect();
        snaps.sort_unstable_by(|a, b| b.cmp(a));
        Some(SnapContext { seq: *snaps.first()?, snaps, ..SnapContext::default() })
    }

    fn with_pool<T: 'static, F>(
        &mut self,
        work: impl FnOnce(Pool) -> F + 'static,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>> + 'static,
    {
        admin(&mut self.cluster, PATIENCE, "the administrator", |handle| async move {
            work(handle.pool(POOL).await.map_err(|e| e.to_string())?).await
        })
    }

    fn as_client<T: 'static, F>(
        &mut self,
        client: &str,
        work: impl FnOnce(Pool) -> F + 'static,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>> + 'static,
    {
        let node = self.node(client)?;
        let done: Rc<RefCell<Option<Result<T, String>>>> = Rc::default();
        let result = done.clone();
        let context = self.snap_context();
        self.cluster.as_client(node, move |handle| async move {
            let value = match handle.pool(POOL).await {
                Ok(pool) => {
                    let pool = pool.with_timeout(Some(PATIENCE));
                    let pool =
                        context.map_or(pool.clone(), |context| pool.with_snap_context(context));
                    work(pool).await
                }
                Err(error) => Err(error.to_string()),
            };
            *result.borrow_mut() = Some(value);
        });
        let waiting = done.clone();
        self.cluster.run_while(PATIENCE * 2, move |_| waiting.borrow().is_none());
        let value = done.borrow_mut().take();
        value.unwrap_or_else(|| Err("no answer".into()))
    }

    fn omap(&mut self, client: &str, object: &str, rest: &[&str]) -> Result<(), String> {
        let name = object.to_string();
        let pairs = |count: u32, id: &str| -> Vec<(String, Bytes)> {
            (0..count).map(|at| (format!("key{at:06}"), Bytes::from(id.to_string()))).collect()
        };
        match *rest {
            ["clear"] => self.as_client(client, move |pool| async move {
                pool.object(name).omap_clear().await.map_err(|e| e.to_string())
            }),
            ["has", count, id] => {
                let wanted = pairs(number(count)?, id);
                let found = self.as_client(client, move |pool| async move {
                    pool.object(name).omap("").await.map_err(|e| e.to_string())
                })?;
                let same = found.len() == wanted.len()
                    && found.iter().zip(&wanted).all(|(a, b)| a.0 == b.0.as_bytes() && a.1 == b.1);
                if same {
                    Ok(())
                } else {
                    Err(format!("it has {} keys, or other values", found.len()))
                }
            }
            [count, id] => {
                let pairs = pairs(number(count)?, id);
                self.as_client(client, move |pool| async move {
                    pool.object(name).omap_set(pairs).await.map_err(|e| e.to_string())
                })
            }
            _ => Err("omap OBJECT KEYS NUMBER, has KEYS NUMBER, or clear".into()),
        }
    }

    fn image(&mut self, client: &str, rest: &[&str]) -> Result<(), String> {
        let images = self.memory.images.clone();
        let opened = |name: &str| {
            let image = images.borrow().get(&(client.to_string(), name.to_string())).cloned();
            image.ok_or_else(|| String::from("that client has not opened it"))
        };
        let text = |error: nacre_client::OpError| error.to_string();
        match *rest {
            ["make", name] => {
                let name = name.to_string();
                self.as_client(client, move |pool| async move {
                    pool.create_image(&name, CreateOptions::new(1 << 20))
                        .await
                        .map(drop)
                        .map_err(text)
                })
            }
            ["open" | "take", name] => {
                let key = (client.to_string(), name.to_string());
                let options =
                    OpenOptions { take_over: rest[0] == "take", ..OpenOptions::exclusive() };
                self.as_client(client, move |pool| async move {
                    let image = pool.open_image(&key.1, options).await.map_err(text)?;
                    images.borrow_mut().insert(key, Rc::new(image));
                    Ok(())
                })
            }
            ["write", name, block, id, ref refused @ ..] => {
                let image = opened(name)?;
                let (at, id): (u64, u8) = (number(block)?, number(id)?);
                let answer = self.as_client(client, move |_| async move {
                    image.write(at * BLOCK, vec![id; BLOCK as usize]).await.map_err(text)
                });
                match (answer, refused) {
                    (answer, []) => answer,
                    (Err(_), ["is", "refused"]) => Ok(()),
                    (Ok(()), ["is", "refused"]) => Err("it is not".into()),
                    _ => Err("not a step".into()),
                }
            }
            ["writes", name, block, id] => {
                let image = opened(name)?;
                let (at, id): (u64, u8) = (number(block)?, number(id)?);
                let node = self.node(client)?;
                self.cluster.as_client(node, move |_| async move {
                    let _ = image.write(at * BLOCK, vec![id; BLOCK as usize]).await;
                });
                Ok(())
            }
            ["snap", name, snapshot] => {
                let (name, snapshot) = (name.to_string(), snapshot.to_string());
                self.as_client(client, move |pool| async move {
                    let image =
                        pool.open_image(&name, OpenOptions::default()).await.map_err(text)?;
                    let taken = image.create_snapshot(&snapshot).await;
                    taken.and(image.close().await).map_err(text)
                })
            }
            ["flush", name] => {
                let image = opened(name)?;
                self.as_client(client, move |_| async move { image.flush().await.map_err(text) })
            }
            ["read", name, block, "is", id] => {
                let (image, name) = (opened(name), name.to_string());
                let (at, id): (u64, u8) = (number(block)?, number(id)?);
                let bytes = self.as_client(client, move |pool| async move {
                    let image = match name.split_once('@') {
                        Some((name, snapshot)) => {
                            let opened = pool.open_image(name, OpenOptions::at(snapshot)).await;
                            Rc::new(opened.map_err(text)?)
                        }
                        None => image?,
                    };
                    image.read(at * BLOCK, BLOCK).await.map_err(text)
                })?;
                if bytes.iter().all(|byte| *byte == id) {
                    Ok(())
                } else {
                    Err(format!("it is {}", bytes[0]))
                }
            }
            _ => Err("not a step".into()),
        }
    }

    fn scrub(&mut self, order: &str) -> Result<(), String> {
        let began = self.cluster.world.wall_ms();
        for pg in ask(&mut self.cluster, pg::Ls::default())?.pg_stats {
            let what = order.to_string();
            admin(&mut self.cluster, PATIENCE, order, move |handle| async move {
                let reply = handle
                    .pg_admin(pg.pgid.0, &what, "{}")
                    .await
                    .map_err(|error| error.to_string())?;
                if reply.code == 0 { Ok(()) } else { Err(reply.message) }
            })?;
        }
        let is_deep = order != "scrub";
        self.until(PATIENCE * 2, pg::Ls::default(), |page| {
            let last = |pg: &Pg| if is_deep { pg.last_deep_scrub_ms } else { pg.last_scrub_ms };
            page.pg_stats.iter().all(|pg| last(pg) >= began && !pg.is("scrubbing"))
        })
    }

    fn scrub_errors(&mut self, wanted: bool) -> Result<(), String> {
        let pgs = ask(&mut self.cluster, pg::Ls::default())?.pg_stats;
        let count: u64 = pgs.iter().map(|pg| pg.stat_sum.num_scrub_errors).sum();
        if (count > 0) == wanted { Ok(()) } else { Err(format!("there are {count}")) }
    }

    fn health(&mut self, code: &str, wanted: bool, limit: Duration) -> Result<(), String> {
        self.until(limit, Health::default(), |findings| {
            findings.checks.contains_key(code) == wanted
        })
    }

    /// Asks the monitors again and again.
    fn until<C: Command + Clone>(
        &mut self,
        limit: Duration,
        question: C,
        seen: impl Fn(&C::Answer) -> bool,
    ) -> Result<(), String> {
        let until: Instant = self.cluster.world.now + limit;
        loop {
            let answer = ask(&mut self.cluster, question.clone())?;
            if seen(&answer) {
                return Ok(());
            }
            if self.cluster.world.now >= until || self.cluster.world.failure.is_some() {
                let text: String = answer.text().chars().take(600).collect();
                return Err(format!("not seen; last: {text}"));
            }
            self.cluster.run_for(Duration::from_millis(500));
        }
    }
}
