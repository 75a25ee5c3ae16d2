//! The kubelet finds the driver.

use super::client::{DRIVER, Driver, call, connect};
use nacre_csi::proto::*;

const SERVICE: &str = "/pluginregistration.Registration";

#[tokio::test]
async fn the_kubelet_learns_name_and_socket() {
    let driver = Driver::start().await;
    let sockets = std::fs::read_dir(driver.path("")).unwrap().map(|entry| entry.unwrap().path());
    let socket = sockets.into_iter().find(|path| path.to_str().unwrap().contains(DRIVER)).unwrap();
    // The kubelet names the socket's path as the server's, with slashes as `%2F`.
    let path = socket.to_str().unwrap().trim_start_matches('/').replace('/', "%2F");
    let kubelet =
        connect(&socket).origin(format!("http://%2F{path}").parse().unwrap()).connect_lazy();
    let info: PluginInfo =
        call(&kubelet, &format!("{SERVICE}/GetInfo"), InfoRequest {}).await.unwrap();
    assert_eq!((info.r#type.as_str(), info.name.as_str()), ("CSIPlugin", DRIVER));
    assert_eq!(info.endpoint, driver.text("csi.sock"));
    assert_eq!(info.supported_versions, ["1.0.0"]);
    let status = RegistrationStatus { plugin_registered: true, error: String::new() };
    let done = call(&kubelet, &format!("{SERVICE}/NotifyRegistrationStatus"), status).await;
    let RegistrationStatusResponse {} = done.unwrap();
    drop(kubelet);
    driver.stop().await;
}
