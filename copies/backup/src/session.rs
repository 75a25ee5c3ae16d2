//! What every command and job works with: the cluster, an open repository, and a report.

use crate::pacer::Pacer;
use crate::repository::{Access, Repository};
use anyhow::{Context as _, Result, anyhow, ensure};
use nacre_admin::job::{GetRemote, Id, Job, Kind, Remote};
use nacre_admin::text::human_bytes;
use nacre_client::{Cluster, if_found};
use nacre_console::output::{self, progress};
use nacre_console::{Context, explain_old_leader, sentence};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

const REPORT_PERIOD: Duration = Duration::from_secs(10);
/// The monitor kills a job that reports no progress for an hour.
const JOB_LOCK_WAIT: Duration = Duration::from_secs(1_800);
/// Every request has its reply by then, and the OSDs are busy trimming the previous snapshot.
const GOODBYE_TIMEOUT: Duration = Duration::from_millis(50);

/// A source with more failures than this fails as a whole.
const SKIPPED_MAX: u32 = 100;

pub struct Session {
    pub cluster: Cluster,
    pub repository: Rc<Repository>,
    pub pacer: Pacer,
    /// The repository's name in this cluster.
    pub name: String,
    /// What was left out on purpose.
    pub notes: RefCell<Vec<String>>,
    /// What has failed, while the rest went on.
    pub problems: RefCell<Vec<String>>,
    subject: RefCell<String>,
    entries: Cell<u64>,
    /// The files or objects of the present source that could not be read.
    pub skipped: Cell<u32>,
    bar: indicatif::ProgressBar,
}

pub fn checked_id(kind: Kind, name: &str) -> Result<Id> {
    format!("{kind}/{name}").parse().map_err(|why| anyhow!("'{name}' is not a valid name: {why}"))
}

/// Stores a repository's address and secrets in the monitors. Returns whether it had to be created.
pub async fn add_repository(cluster: &Cluster, name: &str, access: &Access) -> Result<bool> {
    let id = checked_id(Kind::Backup, name)?;
    ensure!(!access.password.is_empty(), "the repository's password must not be empty");
    if let Some(Remote { address, .. }) = if_found(cluster.ask(&GetRemote::new(id.clone())).await)?
    {
        ensure!(
            address == access.location,
            "the repository '{name}' is at {address}: choose another name, or first run \
             `nacre backup repo rm {name}`"
        );
    }
    let is_new = Repository::create(access).await?;
    let access =
        &Access { opened: Some(Repository::open(access).await?.opened()), ..access.clone() };
    cluster.ask(&Remote::new(id, access.location.clone(), serde_json::to_string(access)?)).await?;
    Ok(is_new)
}

impl Session {
    /// Runs `work`, and reports its progress to the job or the terminal.
    pub fn run<T>(
        context: &Context,
        name: &str,
        job: Option<&Job>,
        work: impl AsyncFnOnce(&Session) -> Result<T>,
    ) -> Result<T> {
        let run = async |cluster: Cluster| {
            let session = Session::open(cluster, name).await?;
            session.repository.patience.set(job.map_or(context.timeout, |_| JOB_LOCK_WAIT));
            tokio::select! {
                result = Box::pin(work(&session)) => result,
                () = session.report_progress(job) => unreachable!("it never ends"),
            }
        };
        let credentials = context.credentials()?;
        let result = nacre_net::reactor::block_on(async {
            let connection = context.connect(credentials).await?;
            let result = Box::pin(run(connection.cluster())).await;
            if tokio::time::timeout(GOODBYE_TIMEOUT, connection.shutdown()).await.is_err() {
                // The sessions are closed now, and this lets their last packets leave.
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            result
        })?;
        result.map_err(explain_old_leader)
    }

    async fn open(cluster: Cluster, name: &str) -> Result<Session> {
        let remote = if_found(cluster.ask(&GetRemote::new(checked_id(Kind::Backup, name)?)).await)?;
        let remote = remote.with_context(|| {
            format!("this cluster knows no repository '{name}': run `nacre backup repo add`")
        })?;
        let repository = Repository::open(&serde_json::from_str(&remote.secret)?).await?;
        let (pacer, notes, problems, subject, entries, skipped) = Default::default();
        let (name, bar) = (name.into(), progress::waiting(name));
        Ok(Session {
            cluster,
            repository,
            pacer,
            name,
            notes,
            problems,
            subject,
            entries,
            skipped,
            bar,
        })
    }

    async fn report_progress(&self, job: Option<&Job>) {
        let mut reported = 0;
        loop {
            tokio::time::sleep(job.map_or(progress::REDRAW_PERIOD, |_| REPORT_PERIOD)).await;
            let backend = &self.repository.backend;
            let entries = self.entries.get() + backend.removed_files.get();
            let content = self.repository.content_bytes.get();
            let moved = backend.read_bytes.get() + backend.written_bytes.get();
            let [done, sent] = [content, moved].map(human_bytes);
            let text = format!("{}{done} of data, {sent} transferred", self.subject.borrow());
            self.bar.set_message(text.clone());
            if let Some(job) = job.filter(|_| reported != entries + content + moved) {
                reported = entries + content + moved;
                // A lost report must not end the run.
                let _ = self.cluster.ask(&job.progress_report(text)).await;
            }
        }
    }

    pub fn begin(&self, subject: &dyn Display) {
        self.subject.replace(format!("{subject}: "));
        self.skipped.set(0);
        self.advance();
    }

    /// Records progress that moves no data.
    pub fn advance(&self) {
        self.entries.update(|count| count + 1);
    }

    pub fn note(&self, text: String) {
        self.notes.borrow_mut().push(text);
    }

    /// Records a failure that must not keep the remaining work from being done.
    pub fn attempt<T>(
        &self,
        subject: impl Display,
        result: Result<T, impl Into<anyhow::Error>>,
    ) -> Option<T> {
        let describe = |error: anyhow::Error| format!("{subject}: {}", sentence(&error));
        result.map_err(|error| self.problems.borrow_mut().push(describe(error.into()))).ok()
    }

    /// Leaves out a file or an object that has failed, so that the rest of its source is saved.
    pub fn skip_on_error<T>(&self, result: Result<T>) -> Result<Option<T>> {
        let Err(error) = &result else { return result.map(Some) };
        self.repository.check_uploads()?;
        if self.skipped.replace(self.skipped.get() + 1) >= SKIPPED_MAX {
            return result.map(Some);
        }
        self.problems.borrow_mut().push(format!("{}{}", self.subject.borrow(), sentence(error)));
        Ok(None)
    }

    /// Prints the result with the notes, and fails if there were problems.
    pub fn finish(&self, context: &Context, mut json: Value, summary: String) -> Result<()> {
        self.bar.finish_and_clear();
        let (notes, problems) = (self.notes.take(), self.problems.take());
        (json["notes"], json["problems"]) = (notes.clone().into(), problems.clone().into());
        let lines: Vec<_> = notes.iter().map(|note| format!("note: {note}\n")).collect();
        output::print(context.format, &json, |_| lines.concat() + &summary);
        ensure!(problems.is_empty(), "{}", problems.join("\n"));
        Ok(())
    }
}
