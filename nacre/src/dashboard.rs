//! `nacre dashboard`: login links for the monitors' dashboards, or a dashboard on this host.

use crate::admin::Context;
use crate::output;
use anyhow::{Context as _, ensure};
use clap::Args;
use futures_util::future::join_all;
use nacre_admin::Command as _;
use nacre_admin::explain::Explain;
use nacre_monitor::web::LOGIN_COMMAND;
use nacre_net::direct::ask_monitor;
use nacre_net::reactor::block_on;
use nacre_net::tls::{Credentials, MonAddress};
use nacre_web::{Dashboard, Mode, Principal};
use nacre_wire::{ErrorCode, OpError};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// How long a monitor that does not reply delays the links of the others.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct DashboardArgs {
    /// Serve the dashboard from this process, on loopback, until interrupted. Its URL contains a
    /// secret, and the browser needs no certificate.
    #[arg(long)]
    pub local: bool,
    /// Loopback address and port for --local. Default: 127.0.0.1 and a free port.
    #[arg(long, requires = "local", value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Print the certificate of the cluster's CA, which signs the monitors' HTTPS certificates.
    #[arg(long, conflicts_with = "local")]
    ca: bool,
}

impl DashboardArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let credentials = context.credentials()?;
        if self.ca {
            let pem = nacre_host::rotation::trusted_cas(context)?;
            output::print(context.format, &json!({ "certificate": pem }), |_| pem.clone());
            Ok(())
        } else if self.local {
            let listen = self.listen.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
            block_on(serve(context, credentials, listen))?
        } else {
            block_on(print_links(context, &credentials))?
        }
    }
}

/// The current monmap, from any monitor. This needs no quorum.
async fn monitors(
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Vec<MonAddress>, OpError> {
    let question = Explain { osds: Vec::new(), pgid: None, entity: None, local: true };
    let reply = ask_monitor(credentials, None, question.to_json(), timeout).await?;
    let answer = Explain::answer(&reply.json)
        .map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))?;
    let address = |mon: nacre_admin::auth::Mon| MonAddress { name: mon.name, address: mon.address };
    Ok(answer.mons.into_iter().map(address).collect())
}

async fn print_links(context: &Context, credentials: &Credentials) -> anyhow::Result<()> {
    let timeout = context.timeout.min(REPLY_TIMEOUT);
    let monitors = monitors(credentials, timeout).await;
    let monitors = monitors.unwrap_or_else(|_| credentials.monitors.clone());
    let command = json!({ "prefix": LOGIN_COMMAND }).to_string();
    let ask = |mon| ask_monitor(credentials, Some(mon), command.clone(), timeout);
    let (mut links, mut urls, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    for (mon, reply) in monitors.iter().zip(join_all(monitors.iter().map(ask)).await) {
        let name = format!("mon.{}", mon.name);
        match reply {
            Ok(reply) => {
                let url = format!("https://{}/login?code={}", mon.address, reply.message);
                links.push(json!({ "mon": mon.name, "url": url }));
                urls.push(url);
            }
            Err(error) if error.code == ErrorCode::InvalidArgument => {
                errors.push(format!("{name} has no dashboard: upgrade it, or add --local"));
            }
            Err(error) => errors.push(format!("{name}: {}", error.message)),
        }
    }
    ensure!(!urls.is_empty(), "no monitor issued a login link. {}", errors.join("; "));
    let answer = json!({ "url": urls[0], "links": links, "errors": errors });
    output::print(context.format, &answer, |_| {
        errors.iter().for_each(|error| eprintln!("warning: {}", output::harmless(error)));
        eprintln!("Each link logs in as {}, once, within 5 minutes:", credentials.entity);
        urls.join("\n")
    });
    Ok(())
}

async fn serve(
    context: &Context,
    credentials: Credentials,
    listen: SocketAddr,
) -> anyhow::Result<()> {
    ensure!(
        listen.ip().is_loopback(),
        "--local serves plain HTTP, so {listen} must be a loopback address. From another host, use \
         `ssh -L`, or the links of `nacre dashboard`"
    );
    // Other failures are for the dashboard to show.
    if let Err(error) = monitors(&credentials, context.timeout.min(REPLY_TIMEOUT)).await {
        ensure!(error.code != ErrorCode::NotPermitted, "cannot use the dashboard: {error}");
    }
    let listener = TcpListener::bind(listen).await;
    let listener = listener.with_context(|| format!("cannot listen on {listen}"))?;
    let address = listener.local_addr()?;
    let dashboard = Dashboard::start(Mode::Local, address.port(), credentials.clone());
    if let Some(dir) = nacre_console::dev_dir(context) {
        dashboard.set_dev_dir(&dir);
    }
    let code = dashboard.login_code(Principal::new(credentials, || true));
    let url = format!("http://{address}/login?code={code}");
    output::print(context.format, &json!({ "url": url }), |_| url.clone());
    tokio::select! {
        () = nacre_http::serve(listener, async move |request| dashboard.handle(request).await) => {}
        () = nacre_process::shutdown() => {}
    }
    Ok(())
}
