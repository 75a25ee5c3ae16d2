//! What users connect to: S3 gateways, the dashboard and the toolbox.

use serde_json::{Value, json};

use super::pod::{Pod, push};
use super::{Context, KEYRING_KEY, PASSWORD_KEY, RUN_DIR, csi};
use crate::resources::{Endpoints, GatewaySpec};

/// The gateway's port in its pod. The Service has the port of the spec.
const S3_PORT: u16 = 8080;
const CONSOLE_PORT: u16 = 8081;
/// How long a gateway that is being deleted serves on, until nodes no longer send it connections.
const S3_DRAIN_SECONDS: u32 = 5;
const TLS_DIR: &str = "/etc/nacre/tls";
const PASSWORD_DIR: &str = "/etc/nacre/password";

/// The gateways of the object store `store`, whose data is in `pool`.
pub fn s3(
    context: &Context<'_>,
    image: &str,
    store: &str,
    pool: &str,
    gateway: &GatewaySpec,
) -> Value {
    let (name, labels) = (context.s3_name(store), context.daemon_labels("s3", store));
    let mut pod = Pod::new(context, image, "s3", labels.clone());
    pod.credential(&name);
    pod.spread(&labels);
    pod.resources(gateway.resources.as_ref(), "50m", "384Mi");
    pod.spec["priorityClassName"] = "system-cluster-critical".into();
    pod.container["lifecycle"]["preStop"]["sleep"]["seconds"] = S3_DRAIN_SECONDS.into();
    let scheme = if gateway.secure_port.is_some() { "HTTPS" } else { "HTTP" };
    pod.listen(S3_PORT, Some((scheme, "/_nacre/health")));
    if let (Some(_), Some(secret)) = (gateway.secure_port, &gateway.ssl_certificate_ref) {
        pod.mount_secret("tls", TLS_DIR, secret, false);
        pod.option("tls-dir", TLS_DIR);
    }
    pod.arg("--");
    pod.option("pool", pool);
    match (gateway.secure_port, &gateway.ssl_certificate_ref) {
        (None, _) => pod.arg("--unencrypted"),
        (Some(_), Some(_)) => {}
        (Some(_), None) => {
            pod.arg("--tls");
            pod.option("tls-name", &name);
            for domain in ["", ".svc", ".svc.cluster.local"] {
                pod.option("tls-name", format!("{name}.{}{domain}", context.namespace));
            }
        }
    }
    let mut deployment = pod.deployment(&name);
    deployment["spec"]["replicas"] = gateway.instances.into();
    deployment["spec"]["strategy"] =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}});
    deployment
}

/// The endpoint of the object store `store`.
pub fn s3_service(context: &Context<'_>, store: &str, gateway: &GatewaySpec) -> Value {
    let labels = context.daemon_labels("s3", store);
    let port = json!({
        "name": if gateway.secure_port.is_some() { "https" } else { "http" },
        "port": gateway.secure_port.or(gateway.port),
        "targetPort": S3_PORT,
        "protocol": "TCP",
    });
    let spec = json!({"selector": labels, "ports": [port]});
    let mut service = context.object("v1", "Service", &context.s3_name(store), "s3", spec);
    service["metadata"]["labels"] = labels;
    service
}

/// Adds the console and the websites to the results of [`s3`] and [`s3_service`].
pub fn add_endpoints(deployment: &mut Value, service: &mut Value, endpoints: &Endpoints) {
    let container = &mut deployment["spec"]["template"]["spec"]["containers"][0];
    let Some(args) = container["args"].as_array_mut() else { return };
    args.extend(endpoints.website_domains.iter().map(|it| format!("--website-domain={it}").into()));
    if let Some(console) = &endpoints.console {
        // It is an option of `pod s3`, and the others are for the gateway.
        args.insert(2, format!("--console-port={CONSOLE_PORT}").into());
        args.push(format!("--public-url={}", console.public_url).into());
        push(&mut container["ports"], json!({"containerPort": CONSOLE_PORT, "protocol": "TCP"}));
        let port = json!({
            "name": "console", "port": console.port, "targetPort": CONSOLE_PORT, "protocol": "TCP",
        });
        push(&mut service["spec"]["ports"], port);
    }
}

fn dashboard_port(context: &Context<'_>) -> (&'static str, u16) {
    if context.spec.dashboard.ssl { ("https-dashboard", 8443) } else { ("http-dashboard", 7000) }
}

/// The dashboard's server.
pub fn dashboard(context: &Context<'_>, image: &str) -> Value {
    let mut pod = Pod::new(context, image, "dashboard", context.labels("dashboard"));
    pod.credential(&context.name("dashboard"));
    pod.mount_secret("password", PASSWORD_DIR, &context.name("dashboard-password"), false);
    pod.option("password-file", format!("{PASSWORD_DIR}/{PASSWORD_KEY}"));
    if context.spec.dashboard.ssl {
        pod.mount_secret("tls", TLS_DIR, &context.name("dashboard-tls"), true);
        pod.option("tls-dir", TLS_DIR);
    }
    pod.listen(dashboard_port(context).1, None);
    pod.resources(None, "5m", "32Mi");
    pod.deployment(&context.dashboard_name())
}

/// The dashboard's address inside Kubernetes.
pub fn dashboard_service(context: &Context<'_>) -> Value {
    let (name, port) = dashboard_port(context);
    let spec = json!({
        "selector": context.labels("dashboard"),
        "ports": [{"name": name, "port": port, "protocol": "TCP"}],
    });
    context.object("v1", "Service", &context.dashboard_name(), "dashboard", spec)
}

/// A pod in which `nacre` acts as the administrator.
pub fn toolbox(context: &Context<'_>, image: &str) -> Value {
    let mut pod = Pod::new(context, image, "toolbox", context.labels("tools"));
    pod.credential(&context.name("admin"));
    pod.mount("tmp", "/tmp", json!({"emptyDir": {}}), false);
    pod.container["workingDir"] = "/tmp".into();
    pod.env("NACRE_CLUSTER", &format!("{RUN_DIR}/{KEYRING_KEY}"));
    pod.env("NACRE_NODES_POOL", csi::NODES_POOL);
    pod.resources(None, "5m", "16Mi");
    pod.deployment(&context.name("tools"))
}
