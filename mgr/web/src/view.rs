//! What one request can read: its parameters, and the cluster as its session sees it.

use crate::actions::{Action, Needs};
use crate::cache::Data;
use crate::client::Client;
use crate::history::Sample;
use crate::query::{Query, link};
use crate::server::Dashboard;
use crate::sessions::Session;
use maud::{Markup, html};
use nacre_admin::full_status::{FullOverview, FullStatus};
use nacre_admin::stale::StaleRead;
use nacre_admin::{Command, auth, osd_perf};
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_explain::{Explanation, Question, Top};
use nacre_maps::{Access, Caps, OsdMap};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

pub const UNRESPONSIVE: &str = "OSD_UNRESPONSIVE";
const MONITOR_PERIOD: Duration = Duration::from_secs(1);
/// For what is read from OSDs.
pub const OSD_PERIOD: Duration = Duration::from_secs(5);
/// Longer than an election, and short enough to report a lost quorum promptly.
pub const MONITOR_TIMEOUT: Duration = Duration::from_secs(4);

pub struct View<'a> {
    pub dashboard: &'a Dashboard,
    pub session: &'a Session,
    pub client: Rc<Client>,
    pub query: Query,
    pub status: Data<FullOverview>,
    pub latencies: Data<osd_perf::Latencies>,
    /// From any monitor, also one without a quorum.
    pub osdmap: Option<Rc<OsdMap>>,
    own_entity: Data<auth::Entity>,
    began: Instant,
}

async fn ask<C: Command>(
    dashboard: &Dashboard,
    client: &Rc<Client>,
    began: Instant,
    question: C,
) -> Data<C::Answer> {
    let key = question.to_json();
    let read = async move |cluster: Cluster| cluster.ask_within(&question, MONITOR_TIMEOUT).await;
    dashboard.cache.get(key, MONITOR_PERIOD, Some(began), client.clone().query(read)).await
}

impl<'a> View<'a> {
    pub async fn new(
        dashboard: &'a Dashboard,
        session: &'a Session,
        client: Rc<Client>,
        query: Query,
    ) -> View<'a> {
        let began = Instant::now();
        let own = client.clone().query(async |cluster| {
            cluster.ask(&auth::Get { entity: cluster.entity().into() }).await
        });
        let (status, latencies, own_entity) = tokio::join!(
            ask(dashboard, &client, began, FullStatus {}),
            ask(dashboard, &client, began, osd_perf::Perf {}),
            client.cache.get("own entity".into(), OSD_PERIOD, Some(began), own),
        );
        let osdmap = client.cluster().current_osdmap();
        let view = View {
            dashboard,
            session,
            client,
            query,
            status,
            latencies,
            osdmap,
            own_entity,
            began,
        };
        if view.status.fresh().is_some() || view.status.error.is_some() {
            dashboard.history.borrow_mut().record(Instant::now().into_std(), view.sample());
        }
        view
    }

    /// How many OSDs are marked up, and do not respond. What they last reported may be outdated.
    pub fn unresponsive_count(&self) -> u64 {
        let finding = self.status.fresh().and_then(|status| status.health.checks.get(UNRESPONSIVE));
        finding.map_or(0, |finding| finding.summary.count)
    }

    pub fn sample(&self) -> Sample {
        Sample::of(self.status.fresh().map(|status| &status.overview), self.latencies.fresh())
    }

    /// Asks the monitors a question whose reply is the same for every entity with
    /// `mon=allow r`. All viewers share it.
    pub async fn ask<C: Command>(&self, question: C) -> Data<C::Answer> {
        ask(self.dashboard, &self.client, self.began, question).await
    }

    /// Asks for what monitors store, which one of them can answer without a quorum. The reply is
    /// not shared: audit entries and crash reports depend on who asks.
    pub async fn ask_stored<C: Command>(&self, question: C) -> Data<C::Answer> {
        let json = match self.status.error {
            None => question.to_json(),
            Some(_) => StaleRead::of(&question).to_json(),
        };
        let key = json.clone();
        let read = async move |cluster: Cluster| {
            let reply = cluster.ask_monitors(&json, MONITOR_TIMEOUT).await?;
            C::answer(&reply.json)
                .map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))
        };
        self.fetch(key, MONITOR_PERIOD, read).await
    }

    /// Reads something that only this entity's viewers share.
    pub async fn fetch<T: 'static>(
        &self,
        key: String,
        period: Duration,
        read: impl AsyncFnOnce(Cluster) -> Result<T, OpError> + 'static,
    ) -> Data<T> {
        self.client.cache.get(key, period, Some(self.began), self.client.clone().query(read)).await
    }

    /// The same without waiting, for what takes seconds if a daemon does not reply.
    pub async fn fetch_later<T: 'static>(
        &self,
        key: String,
        period: Duration,
        read: impl AsyncFnOnce(Cluster) -> Result<T, OpError> + 'static,
    ) -> Data<T> {
        self.client.cache.get(key, period, None, self.client.clone().query(read)).await
    }

    pub async fn explain(&self, question: Question) -> Data<Explanation> {
        let key = format!("explain {question}");
        let dev_dir = self.dashboard.dev_dir.borrow().clone();
        let read = async move |cluster: Cluster| {
            let mut explanation = nacre_explain::explain(&cluster, &question).await;
            for step in &mut explanation.steps {
                if let (Some(daemon), Some(dir)) = (&step.starts, &dev_dir) {
                    step.text = format!("start {daemon}");
                    step.command = Some(format!("nacre dev start {daemon} --dir {dir}"));
                }
            }
            Ok(explanation)
        };
        self.fetch_later(key, OSD_PERIOD, read).await
    }

    /// A health check's advice, with the command that starts this cluster's daemons.
    pub fn advice(&self, fix: &str) -> String {
        match &*self.dashboard.dev_dir.borrow() {
            Some(dir) => fix.replace("`nacre host start`", &format!("`nacre dev up --dir {dir}`")),
            None => fix.into(),
        }
    }

    /// For a query to every OSD: about 20 requests per second, however large the cluster is.
    pub fn all_osds_period(&self) -> Duration {
        let osds = self.status.value.as_ref().map_or(0, |status| status.osdmap.num_up_osds);
        OSD_PERIOD * (osds as u32 / 100).max(1)
    }

    pub async fn top(&self) -> Data<Top> {
        let read = async |cluster| nacre_explain::top(&cluster).await;
        self.fetch_later("top".into(), self.all_osds_period(), read).await
    }

    /// The `POOL` or `POOL/NAMESPACE` of each OSD capability that names one.
    pub fn granted_paths(&self) -> Vec<String> {
        let caps = self.own_entity.value.as_ref().and_then(|own| own.caps.get("osd"));
        let path = |grant: &str| {
            let value = |key: &str| grant.split(' ').find_map(|word| word.strip_prefix(key));
            let namespace = value("namespace=").filter(|name| !name.is_empty());
            let pool = value("pool=")?;
            Some(namespace.map_or(pool.into(), |name| format!("{pool}/{name}")))
        };
        caps.iter().flat_map(|caps| caps.split(',')).filter_map(path).collect()
    }

    pub fn may(&self, needs: Needs) -> bool {
        let Some(own) = &self.own_entity.value else { return false };
        let (service, access) = match needs {
            Needs::MonWrite => ("mon", Access::WRITE),
            Needs::MonAll => ("mon", Access::ALL),
            Needs::OsdWrite => ("osd", Access::WRITE),
        };
        let caps = own.caps.get(service).and_then(|text| text.parse::<Caps>().ok());
        caps.is_some_and(|caps| caps.allow_somewhere(access))
    }

    /// A link to an action's form, if the entity may use it. The first value names its subject.
    pub fn button(&self, label: &str, action: &Action, values: &[(&str, &str)]) -> Markup {
        let target = link("action", &[&[("do", action.id)], values].concat());
        let name = values.first().map(|(_, subject)| format!("{label}: {subject}"));
        html! {
            @if self.may(action.needs) {
                a.button.danger[action.is_destructive] href=(target) aria-label=[name] { (label) }
            }
        }
    }
}
