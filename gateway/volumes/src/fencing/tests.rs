//! The rules that fence a writer, and that tell one client from another.

use super::process::{self, Process};
use super::*;
use nacre_client::image::Ownership::{Alone, Shared};
use nacre_gateway::Ending;
use nacre_gateway::listener::Peer;
use nacre_net::client::process::{current, is_over};
use std::net::{TcpListener, TcpStream};

/// A client on another machine than the test's, whose processes therefore never count as ended.
fn local(host: &str, socket: &str, program: &str, pid: u32) -> Client {
    let name = format!("boot-{host}/1/{pid}/1");
    let has_libnbd = matches!(program, "nbdcopy" | "nbdkit");
    let process = Process {
        first_of_forks: name.clone(),
        name,
        program: program.into(),
        has_libnbd,
        listens_on_tcp: program == "proxy",
    };
    Client { host: host.into(), ..through(host, socket) }.run_by(process)
}

fn through(host: &str, address: &str) -> Client {
    Client { gateway: format!("boot-{host}/1/1/1"), ..Client::at(address.into()) }
}

/// A process of this machine that has ended.
fn ended() -> String {
    format!("{}0", current())
}

/// An image's metadata, changed as owners and gateways do.
#[derive(Default)]
struct Header(Metadata);

impl Header {
    fn count_owner(&mut self, ownership: Ownership) {
        if let Some(count) = self.0.get_mut(ownership.counter()) {
            *count = (count.parse::<u8>().unwrap() + 1).to_string();
        }
    }

    fn record(&self) -> Record {
        Record::load(&self.0, None).unwrap()
    }

    fn may_write(&self, client: &Client) -> bool {
        self.record().fence_of(client).is_none()
    }

    fn write(&mut self, client: &Client, ownership: Ownership) {
        self.count_owner(ownership);
        let mut record = Record::load(&self.0, Some(ownership)).unwrap();
        assert_eq!(record.fence_of(client), None, "{client} is refused");
        record.admit(client, ownership, client.key());
        record.store(&mut self.0);
    }

    fn leave(&mut self, client: &Client, ending: Ending) {
        let mut record = self.record();
        record.leave(client.key(), client.may_return_after(ending));
        record.store(&mut self.0);
    }
}

#[test]
fn a_fenced_qemu_is_refused_on_every_gateway_and_no_other_process_is() {
    let (mut image, old) = (Header::default(), local("a", "/a", "qemu-system-x86_64", 10));
    image.write(&old, Alone);
    image.count_owner(Alone);
    for new in [local("a", "/a", "qemu-system-x86_64", 11), local("a", "/a", "nbd-client", 12)] {
        image.write(&new, Alone);
        image.leave(&new, Ending::Disconnected);
    }
    assert!(!image.may_write(&old));
    assert!(!image.may_write(&local("a", "/other", "qemu-system-x86_64", 10)));
    // A gateway in a container sees no process, or sees it under another number.
    let blind = Client { host: "container".into(), ..through("a", "/a") };
    assert!(!image.may_write(&blind));
    assert!(!image.may_write(&Client { process: "boot-a/2/7/1".into(), ..old }));
}

#[test]
fn a_client_that_may_return_in_another_process_is_fenced_by_its_address() {
    for program in ["nbd-client", "socat", "nbdkit", "qemu-storage-daemon", "unheard-of"] {
        let mut image = Header::default();
        image.write(&local("a", "/a", program, 10), Alone);
        image.count_owner(Alone);
        assert!(!image.may_write(&local("a", "/a", program, 11)), "{program}");
        assert!(image.may_write(&local("a", "/b", program, 11)));
        assert!(image.may_write(&local("b", "/a", program, 10)));
        assert!(image.may_write(&local("a", "/a", "nbdcopy", 11)));
    }
    let mut image = Header::default();
    image.write(&through("a", "10.0.0.5"), Alone);
    image.write(&through("a", "10.0.0.6"), Alone);
    assert!(!image.may_write(&through("b", "10.0.0.5")));
}

#[test]
fn a_certificate_is_fenced_at_any_address_and_no_other_is() {
    let certified = |subject: &str, address| through("a", address).with_subject(subject.into());
    let mut image = Header::default();
    image.write(&certified("CN=old", "10.0.0.5"), Alone);
    image.write(&certified("CN=new", "10.0.0.5"), Alone);

    assert!(!image.may_write(&certified("CN=old", "10.0.0.6")));
    assert!(image.may_write(&certified("CN=new", "10.0.0.5")));
    assert!(!image.may_write(&through("b", "10.0.0.5")), "another gateway goes by the address");
}

#[test]
fn of_two_hosts_that_share_a_certificate_the_second_fences_the_first() {
    let certified = |address| through("a", address).with_subject("CN=both".into());
    let mut image = Header::default();
    image.write(&certified("10.0.0.5"), Alone);
    image.write(&certified("10.0.0.5"), Alone);
    image.write(&certified("10.0.0.6"), Alone);
    assert!(!image.may_write(&certified("10.0.0.5")));

    let on_loopback = |host: &str| {
        Client { host: host.into(), ..through(host, "127.0.0.1:10809") }
            .with_subject("CN=both".into())
    };
    let mut image = Header::default();
    image.write(&on_loopback("a"), Alone);
    image.write(&on_loopback("b"), Alone);
    assert!(!image.may_write(&on_loopback("a")));
}

#[test]
fn a_local_qemu_with_a_certificate_stays_fenced_on_the_gateway_of_another_host() {
    let vm = local("a", "127.0.0.1:10809", "qemu-system-x86_64", 10).with_subject("CN=a".into());
    let mut image = Header::default();
    image.write(&vm, Alone);
    image.count_owner(Alone);
    assert!(!image.may_write(&through("b", "10.0.0.5").with_subject("CN=a".into())));
}

#[test]
fn a_program_does_not_fail_over_from_a_dead_gateway_after_a_takeover() {
    let old = local("a", "/a", "nbdcopy", 10);
    let elsewhere = local("a", "/b", "nbdcopy", 10);
    assert!(!old.may_be(&elsewhere));
    assert!(Client { gateway: ended(), ..old }.may_be(&elsewhere));
}

#[test]
fn an_interrupted_writer_continues_unless_the_image_had_another_owner() {
    let (mut image, vm) = (Header::default(), through("a", "10.0.0.5"));
    for ending in [None, Some(Ending::Interrupted), Some(Ending::Closed)] {
        image.write(&vm, Alone);
        if let Some(ending) = ending {
            image.leave(&vm, ending);
        }
        assert_eq!(image.record().clients().admitted, std::slice::from_ref(&vm));
    }
    for ownership in [Alone, Shared] {
        let mut image = Header(image.0.clone());
        image.count_owner(ownership);
        assert!(!image.may_write(&vm));
        // The same holds if the other owner came while the gateway waited for the lock.
        image.count_owner(Alone);
        assert!(Record::load(&image.0, Some(Alone)).unwrap().fence_of(&vm).is_some());
    }
}

#[test]
fn writers_that_finish_leave_nothing_behind() {
    let mut image = Header::default();
    let (there, back) = (through("a", "10.0.0.5"), local("b", "/b", "fio", 10));
    for (client, ending) in [(&there, Ending::Disconnected), (&back, Ending::Closed)].repeat(2) {
        image.write(client, Alone);
        image.leave(client, ending);
        assert_eq!(image.0, Metadata::new());
    }
    assert!(local("a", "/a", "sshd", 10).may_return_after(Ending::Closed));
    assert!(local("a", "/a", "proxy", 10).may_return_after(Ending::Closed));
    let dead = Client { process: ended(), ..local("a", "/a", "qemu-io", 10) };
    image.write(&dead, Alone);
    image.write(&there, Alone);
    assert_eq!(image.record().clients().fenced, []);
}

#[test]
fn of_two_programs_at_one_socket_only_the_displaced_one_is_fenced() {
    let (mut image, [first, second]) =
        (Header::default(), [1, 2].map(|n| local("a", "/a", "x", n)));
    image.write(&first, Alone);
    image.write(&second, Alone);
    assert!(!image.may_write(&first) && image.may_write(&second));
}

#[test]
fn a_displaced_tunnel_stays_fenced_when_it_is_dialled_again() {
    let (mut image, [first, second, redialled]) =
        (Header::default(), [1, 2, 3].map(|n| local("a", "/a", "sshd", n)));
    image.write(&first, Alone);
    image.leave(&first, Ending::Interrupted);
    image.write(&second, Alone);
    image.leave(&second, Ending::Disconnected);
    assert!(!image.may_write(&redialled));
}

#[test]
fn a_tunnel_whose_process_is_gone_has_reconnected() {
    let here = |process| Client { process, gateway: current(), ..local("a", "/a", "sshd", 1) };
    for former in [here(ended()), local("a", "/a", "sshd", 1)] {
        let mut image = Header::default();
        image.write(&former, Alone);
        image.write(&here(current()), Alone);
        assert!(image.may_write(&here(current())));
    }
}

#[test]
fn a_proxy_fails_over_from_a_hung_gateway_only_without_a_takeover() {
    let (mut image, [hung, other]) =
        (Header::default(), ["/a", "/b"].map(|socket| local("a", socket, "haproxy", 10)));
    image.write(&other, Alone);
    image.write(&hung, Alone);
    assert_eq!(image.record().clients().fenced, []);
    image.count_owner(Alone);
    assert!(!image.may_write(&other));
}

#[test]
fn a_reboot_ends_the_fence_of_a_kernel_device_but_not_of_a_tunnel() {
    for (program, may_write) in [("nbd-client", true), ("sshd", false), ("unheard-of", false)] {
        let (mut image, old) = (Header::default(), local("a", "/a", program, 10));
        image.write(&old, Alone);
        image.count_owner(Alone);
        let rebooted = Client { host: "a".into(), ..local("a2", "/a", program, 10) };
        assert_eq!(image.may_write(&rebooted), may_write, "{program}");
        assert!(!image.may_write(&old));
    }
}

#[test]
fn a_failed_attempt_to_write_does_not_fence_its_own_client() {
    let (mut image, vm) = (Header::default(), through("a", "10.0.0.5"));
    let fail = |image: &mut Header| {
        image.count_owner(Alone);
        let mut record = Record::load(&image.0, Some(Alone)).unwrap();
        record.withdraw(&vm);
        record.store(&mut image.0);
    };
    let bytes = |image: &Header| image.0.values().map(String::len).sum::<usize>();
    image.write(&vm, Alone);
    let before = bytes(&image);
    fail(&mut image);
    assert!(image.may_write(&vm) && bytes(&image) <= before);
    assert!(image.record().exclusive_instances().is_empty());
    image.count_owner(Alone);
    fail(&mut image);
    assert!(!image.may_write(&vm));
}

#[test]
fn freeing_a_name_warns_of_every_client_that_may_reconnect_to_it() {
    let (mut image, spec) = (Header::default(), "rbd/vm1".parse().unwrap());
    assert_eq!(image.record().clients().warning_about_reuse_of(&spec), None);
    image.write(&through("a", "10.0.0.5"), Alone);
    image.write(&through("a", "10.0.0.6"), Alone);
    let warning = image.record().clients().warning_about_reuse_of(&spec).unwrap();
    for part in ["rbd/vm1", "10.0.0.5", "10.0.0.6"] {
        assert!(warning.contains(part), "{warning}");
    }
}

#[test]
fn sharing_writers_are_fenced_only_by_an_exclusive_owner() {
    let (mut image, nodes) = (Header::default(), ["a", "b"].map(Client::of_node));
    for node in nodes.iter().chain(&nodes) {
        image.write(node, Shared);
    }
    assert_eq!(image.record().clients().admitted, nodes);
    image.count_owner(Alone);
    assert_eq!(image.record().clients().fenced, nodes);
}

#[test]
fn a_lock_that_an_older_release_has_broken_fences_its_writer() {
    let (mut image, vm) = (Header::default(), through("a", "10.0.0.5"));
    image.write(&vm, Alone);
    let mut record = image.record();
    record.fence_instances(&record.exclusive_instances());
    assert!(record.fence_of(&vm).is_some());
}

#[test]
fn the_record_is_bounded_and_keeps_the_fences_of_addresses() {
    let (mut image, remote) = (Header::default(), through("a", "10.0.0.5"));
    image.write(&remote, Alone);
    let vm = |pid| local("a", &"/socket".repeat(300), "qemu-io", pid);
    (0..40).for_each(|pid| image.write(&vm(pid), Alone));
    assert!(image.0.values().map(String::len).sum::<usize>() < 33 << 10);
    assert!(!image.may_write(&remote) && !image.may_write(&vm(38)) && image.may_write(&vm(39)));
}

#[test]
fn the_stored_form_stays_readable() {
    let text = r#"[{"client":{"address":"/a","host":"a","program":"qemu-io",
        "process":"boot-a/1/10/1","scope":"qemu","gateway":"boot-a/1/1/1"},
        "shared":false,"state":{"writing":"client.a:1f"}}]"#;
    let stored = [("writers.clients", text), ("writers.alone", "0"), ("writers.shared", "0")];
    let image = Header(stored.map(|(name, text)| (name.into(), text.into())).into());
    assert_eq!(image.record().clients().admitted, [local("a", "/a", "qemu-io", 10)]);
    assert_eq!(image.record().exclusive_instances(), ["client.a:1f"]);
}

#[test]
fn the_process_behind_a_local_connection_is_found() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let tcp =
        Peer::Tcp { local: stream.peer_addr().unwrap(), remote: stream.local_addr().unwrap() };
    for peer in [tcp, Peer::Unix { path: "/a".into(), pid: Some(std::process::id()) }] {
        let found = process::of_peer(&peer).unwrap();
        assert_eq!(found.name, current());
        assert!(found.program.starts_with("nacre_volumes") && !found.has_libnbd);
    }
    assert!(!is_over(&current()) && is_over(&ended()));
}

#[test]
fn a_process_with_a_listening_socket_is_seen_as_one() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let local = listener.local_addr().unwrap();
    let stream = TcpStream::connect(local).unwrap();
    let peer = Peer::Tcp { local, remote: stream.local_addr().unwrap() };
    assert!(process::of_peer(&peer).unwrap().listens_on_tcp);
}
