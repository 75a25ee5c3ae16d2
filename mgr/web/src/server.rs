//! Routes: logging in and out, pages, and starting actions.

use crate::actions::Action;
use crate::cache::Cache;
use crate::client::Clients;
use crate::history::{History, IDLE_PERIOD, Sample};
use crate::openid::{Admit, OpenId};
use crate::query::{Query, link};
use crate::runner::Run;
use crate::sessions::{Principal, SecretTable, Session, digest, secret};
use crate::view::{MONITOR_TIMEOUT, View};
use crate::{format, guard, layout, pages};
use flate2::{Compression, write::GzEncoder};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use maud::Markup;
use nacre_admin::{Command, osd_perf, status};
use nacre_client::ErrorCode;
use nacre_http::{Request, Response, response, text};
use nacre_net::direct::ask_monitor;
use nacre_net::tls::Credentials;
use std::cell::{OnceCell, RefCell};
use std::io::Write as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

const CODE_LIFETIME: Duration = Duration::from_secs(300);
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Connections and cached replies that no page has used for this long are dropped.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// Actions that run at once. More are refused.
const RUNS_MAX: usize = 8;
/// Results that a session keeps.
const RESULTS_MAX: usize = 4;
/// An action that takes longer continues behind a page that shows its state.
const RUN_WAIT: Duration = Duration::from_secs(2);
/// Passwords are checked one at a time, each after this delay.
const PASSWORD_DELAY: Duration = Duration::from_millis(200);
/// Further attempts are refused, so that they do not use up the connections.
const PASSWORD_WAITERS_MAX: usize = 16;

const ASSETS: [(&str, &str, &str); 3] = [
    ("style.css", "text/css; charset=utf-8", include_str!("../assets/style.css")),
    ("script.js", "text/javascript; charset=utf-8", include_str!("../assets/script.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// HTTPS. A login code works once, for five minutes.
    Monitor,
    /// HTTP on loopback. The login code works until the process ends.
    Local,
    /// Behind a Kubernetes Service. Users log in with a password.
    Password { https: bool },
}

type PasswordCheck = Box<dyn Fn(&str) -> Option<Principal>>;

pub struct Dashboard {
    mode: Mode,
    cookie_name: String,
    codes: SecretTable<Principal>,
    password_waiters: Semaphore,
    password_turn: Semaphore,
    password_check: RefCell<Option<PasswordCheck>>,
    openid: OnceCell<OpenId>,
    sessions: SecretTable<Session>,
    clients: Clients,
    run_slots: Arc<Semaphore>,
    /// Replies from the monitors.
    pub(crate) cache: Cache,
    pub(crate) history: RefCell<History>,
    /// A development cluster's directory, quoted for the shell.
    pub(crate) dev_dir: RefCell<Option<String>>,
}

impl Dashboard {
    /// Must be called on a local runtime, in the `nacre` program. `credentials` are used only to
    /// sample the charts while nobody watches.
    pub fn start(mode: Mode, port: u16, credentials: Credentials) -> Rc<Dashboard> {
        let dashboard = Rc::new(Dashboard {
            mode,
            // Browsers do not separate cookies by port.
            cookie_name: format!("nacre-session-{port}"),
            codes: SecretTable::new(if mode == Mode::Local {
                Duration::MAX
            } else {
                CODE_LIFETIME
            }),
            password_waiters: Semaphore::new(PASSWORD_WAITERS_MAX),
            password_turn: Semaphore::new(1),
            password_check: RefCell::default(),
            openid: OnceCell::new(),
            sessions: SecretTable::new(SESSION_LIFETIME),
            clients: Clients::default(),
            run_slots: Arc::new(Semaphore::new(RUNS_MAX)),
            cache: Cache::default(),
            history: RefCell::default(),
            dev_dir: RefCell::default(),
        });
        tokio::task::spawn_local(dashboard.clone().background(credentials));
        dashboard
    }

    /// The secret of a link to `/login?code=`.
    pub fn login_code(&self, principal: Principal) -> String {
        self.codes.insert(Instant::now(), principal.credentials.entity.clone(), principal)
    }

    /// Advises `nacre dev` commands for the cluster in `dir`, instead of `nacre host start`.
    pub fn set_dev_dir(&self, dir: &std::path::Path) {
        self.dev_dir.replace(Some(nacre_net::private::shell_word(dir)));
    }

    /// For [`Mode::Password`]: `check` returns the principal if the password is right.
    pub fn set_password_check(&self, check: impl Fn(&str) -> Option<Principal> + 'static) {
        self.password_check.replace(Some(Box::new(check)));
    }

    /// Offers OpenID logins while `dir` has their settings. `admit` turns a role's entity into a principal.
    pub fn set_openid(&self, dir: &std::path::Path, admit: Admit) {
        self.openid.get_or_init(|| OpenId::new(dir, admit));
    }

    fn openid(&self) -> Option<&OpenId> {
        self.openid.get().filter(|openid| openid.file.exists())
    }

    /// A cookie holds the attempt's secret, so that only the browser that began it can finish it.
    async fn login_with_openid(
        &self,
        openid: &OpenId,
        request: &Request,
        query: &Query,
    ) -> anyhow::Result<Response> {
        let name = format!("{}-openid", self.cookie_name);
        anyhow::ensure!(query.get("error").is_empty(), "The provider has refused the login");
        if query.get("code").is_empty() {
            let secret = secret() + &secret();
            let page = redirect(&openid.begin(&secret).await?);
            return Ok(self.with_named_cookie(page, &name, &secret, CODE_LIFETIME));
        }
        let Some(secret) = guard::cookies(request, &name).next() else {
            anyhow::bail!("This login has expired: try again")
        };
        Ok(self.start_session(
            openid.finish(secret, query.get("code"), query.get("state")).await?.into(),
        ))
    }

    async fn background(self: Rc<Dashboard>, credentials: Credentials) {
        async fn ask<C: Command>(credentials: &Credentials, question: C) -> Option<C::Answer> {
            let credentials = credentials.current();
            let reply = ask_monitor(&credentials, None, question.to_json(), MONITOR_TIMEOUT).await;
            C::answer(&reply.ok()?.json).ok()
        }
        loop {
            tokio::time::sleep(IDLE_PERIOD).await;
            self.cache.drop_unused(IDLE_MAX);
            self.clients.drop_unused(IDLE_MAX);
            if !self.history.borrow().has_sample_within(Instant::now(), IDLE_PERIOD / 2) {
                let status = ask(&credentials, status::Status {}).await;
                let latencies = ask(&credentials, osd_perf::Perf {}).await;
                let sample = Sample::of(status.as_ref(), latencies.as_ref());
                self.history.borrow_mut().record(Instant::now(), sample);
            }
        }
    }

    pub async fn handle(self: &Rc<Dashboard>, request: Request) -> Response {
        let mut response = self.route(&request).await;
        guard::add_headers(&mut response);
        response
    }

    async fn route(self: &Rc<Dashboard>, request: &Request) -> Response {
        let path = request.uri().path().strip_prefix('/').unwrap_or_default();
        let has_password = matches!(self.mode, Mode::Password { .. });
        let is_form = matches!(path, "action" | "logout") || (path == "login" && has_password);
        let is_post = request.method() == Method::POST && is_form;
        // A link checker's HEAD must not use up a login code.
        let is_head = request.method() == Method::HEAD && path != "login";
        if !is_post && !is_head && request.method() != Method::GET {
            let refused =
                text(StatusCode::METHOD_NOT_ALLOWED, "this page does not take that method");
            return with_header(refused, header::ALLOW, "GET");
        }
        if self.mode == Mode::Local && !guard::has_loopback_host(request) {
            return text(StatusCode::FORBIDDEN, "open this dashboard as 127.0.0.1 or localhost");
        }
        if let Some((_, kind, body)) = ASSETS.iter().find(|(name, ..)| *name == path) {
            return response(StatusCode::OK, kind, *body);
        }
        let in_url = request.uri().query().unwrap_or_default().as_bytes();
        let query = Query::parse(if is_post { request.body() } else { in_url });
        if path == "openid"
            && let Some(openid) = self.openid()
        {
            let done = self.login_with_openid(openid, request, &query).await;
            return done.unwrap_or_else(|error| self.login_page(&format!("{error:#}")));
        }
        if path == "login" {
            return match (has_password, is_post) {
                (true, true) => self.login_with_password(request, query.get("password")).await,
                (true, false) => redirect("."),
                (false, _) => self.login(query.get("code")),
            };
        }
        let Some((cookie, session)) = self.session(request) else {
            return self.login_page(if has_password { "Log in" } else { "Log in with a link" });
        };
        // Logging out needs no token, so that compressed pages contain no secret.
        let has_token =
            path == "logout" || digest(query.get("token")) == digest(&session.form_token);
        if is_post && !(has_token && guard::is_same_origin(request)) {
            let reason =
                "nothing was changed: this form is from another site or an earlier session";
            return text(StatusCode::FORBIDDEN, reason);
        }
        if is_post && path == "logout" {
            self.sessions.remove(cookie);
            return self.with_cookie(redirect("."), "", Duration::ZERO);
        }
        let view = match self.clients.of(&session.principal).await {
            Ok(client) => View::new(self, &session, client, query).await,
            Err(error) => return text(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        };
        // Outside a monitor, only the cluster can tell that the credential is revoked.
        if let Some(error) = &view.status.error
            && error.code == ErrorCode::NotPermitted
            && self.mode != Mode::Monitor
        {
            return self.login_page(&error.message);
        }
        let page = match Action::find(view.query.get("do")).filter(|_| is_post) {
            Some(action) => match self.run(&view, action).await {
                Ok(id) => return redirect(&link("result", &[("id", &id)])),
                Err(problem) => pages::action::form(&view, action, Some(problem)),
            },
            None => pages::render(&view, path).await,
        };
        let may_compress = !matches!(path, "action" | "result")
            && guard::header(request, "accept-encoding").is_some_and(|all| all.contains("gzip"));
        let response = html(page.status, layout::page(&view, &page));
        if may_compress { compressed(response) } else { response }
    }

    fn session<'a>(&'a self, request: &'a Request) -> Option<(&'a str, Rc<Session>)> {
        let (cookie, session) = guard::cookies(request, &self.cookie_name)
            .find_map(|cookie| Some((cookie, self.sessions.get(Instant::now(), cookie)?)))?;
        if (session.principal.is_allowed)() {
            return Some((cookie, session));
        }
        self.sessions.remove(cookie);
        None
    }

    fn login(&self, code: &str) -> Response {
        let Some(principal) = self.codes.get(Instant::now(), code) else {
            return self.login_page("This link is used up or has expired");
        };
        if self.mode == Mode::Monitor {
            self.codes.remove(code);
        }
        self.start_session(principal)
    }

    async fn login_with_password(&self, request: &Request, password: &str) -> Response {
        if !guard::is_same_origin(request) {
            return text(StatusCode::FORBIDDEN, "this form is from another site");
        }
        let Ok(_waiting) = self.password_waiters.try_acquire() else {
            return text(StatusCode::TOO_MANY_REQUESTS, "too many attempts to log in: try again");
        };
        // Before the check, so that a client gains nothing by disconnecting early.
        let _turn = self.password_turn.acquire().await;
        tokio::time::sleep(PASSWORD_DELAY).await;
        match self.password_check.borrow().as_ref().and_then(|check| check(password)) {
            Some(principal) => self.start_session(Rc::new(principal)),
            None => self.login_page("Wrong password"),
        }
    }

    fn start_session(&self, principal: Rc<Principal>) -> Response {
        let entity = principal.credentials.entity.clone();
        let session = Session { principal, form_token: secret(), runs: RefCell::default() };
        let cookie = self.sessions.insert(Instant::now(), entity, session);
        self.with_cookie(redirect("."), &cookie, SESSION_LIFETIME)
    }

    fn login_page(&self, heading: &str) -> Response {
        html(StatusCode::UNAUTHORIZED, layout::login(self.mode, heading, self.openid().is_some()))
    }

    /// `Lax`, because a link from a ticket or an alert must open the page. No GET changes anything.
    fn with_cookie(&self, response: Response, value: &str, lifetime: Duration) -> Response {
        self.with_named_cookie(response, &self.cookie_name, value, lifetime)
    }

    fn with_named_cookie(
        &self,
        response: Response,
        name: &str,
        value: &str,
        lifetime: Duration,
    ) -> Response {
        let is_https = matches!(self.mode, Mode::Monitor | Mode::Password { https: true });
        let secure = if is_https { "; Secure" } else { "" };
        let seconds = lifetime.as_secs();
        let cookie = format!("{name}={value}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
        with_header(response, header::SET_COOKIE, &cookie)
    }

    /// Returns the ID of the run, which continues if the browser disconnects.
    async fn run(
        self: &Rc<Dashboard>,
        view: &View<'_>,
        action: &'static Action,
    ) -> Result<String, String> {
        let arguments = action.arguments(&view.query)?;
        let slot = self.run_slots.clone().try_acquire_owned();
        let slot = slot.map_err(|_| "Too many actions are running. Try again in a moment.")?;
        let id = secret();
        let run = Rc::new(Run { id: id.clone(), action, arguments, result: OnceCell::new() });
        view.session.runs.borrow_mut().push_front(run.clone());
        view.session.runs.borrow_mut().truncate(RESULTS_MAX);
        let (dashboard, client) = (self.clone(), view.client.clone());
        let task = tokio::task::spawn_local(async move {
            if run.execute(&client.credentials()).await {
                dashboard.cache.clear();
                client.cache.clear();
            }
            drop(slot);
        });
        let _ = tokio::time::timeout(RUN_WAIT, task).await;
        Ok(id)
    }
}

fn html(status: StatusCode, page: Markup) -> Response {
    response(status, "text/html; charset=utf-8", format::visible(page.into_string()))
}

fn redirect(target: &str) -> Response {
    with_header(text(StatusCode::SEE_OTHER, "see other"), header::LOCATION, target)
}

fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    response.headers_mut().insert(name, HeaderValue::from_str(value).expect("our own ASCII text"));
    response
}

fn compressed(response: Response) -> Response {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    match encoder.write_all(response.body()).and_then(|()| encoder.finish()) {
        Ok(body) => with_header(response.map(|_| body.into()), header::CONTENT_ENCODING, "gzip"),
        Err(_) => response,
    }
}
