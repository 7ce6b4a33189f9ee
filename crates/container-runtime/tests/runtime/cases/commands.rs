//! The network commands of the built-in images.

use container_runtime::config::*;
use container_runtime::*;

use crate::support::*;

pub async fn the_images_have_their_own_network_commands_first_on_the_path(lab: Lab) -> Lab {
    for image in ["swarmlab/tools:1.0", "swarmlab/web:1.0"] {
        let mut config = sh("for c in curl nc nslookup ping; do command -v $c; done; ls -l /.swarmlab/applets/ping");
        config.image = image.into();
        config.entrypoint = Some(vec![]);
        let (code, out) = lab.run(config).await;
        assert_eq!(code, 0, "{out}");
        assert!(
            out.starts_with(
                "/.swarmlab/applets/curl\n/.swarmlab/applets/nc\n/.swarmlab/applets/nslookup\n/.swarmlab/applets/ping\n"
            ),
            "{out}"
        );
        assert!(out.contains("/.swarmlab/applets/ping -> /.swarmlab/bin\n"), "{out}");
    }
    lab
}

pub async fn curl_fetches_from_the_web_server_and_uses_curls_exit_codes(lab: Lab) -> Lab {
    let id = start_healthy_web_server(&lab, "swarmlab/web:2.0", "web-1").await;

    let (code, out) = lab.exec(&id, "curl -s localhost").await;
    assert!(code == 0 && out.contains("version: 2.0\nhostname: web-1\n"), "{code} {out}");
    let run = async |line: &str| lab.exec(&id, line).await;
    assert_eq!(
        run("curl -so /dev/null -w '%{http_code} %{remote_ip}\\n' http://localhost/health").await,
        (0, "200 127.0.0.1\n".into())
    );
    assert_eq!(
        run("curl -s -o /dev/null -o /dev/null -w '%{http_code}' localhost/nope localhost/").await,
        (0, "404200".into())
    );

    assert_eq!(
        run("curl -fsS localhost/nope").await,
        (22, "curl: (22) The requested URL returned error: 404\n".into())
    );
    assert_eq!(run("curl -fs localhost/nope").await, (22, String::new()));
    assert_eq!(
        run("curl localhost:81").await,
        (7, "curl: (7) Failed to connect to localhost port 81: Connection refused\n".into())
    );
    assert_eq!(run("curl nowhere.").await, (6, "curl: (6) Could not resolve host: nowhere.\n".into()));

    let (code, out) = run("curl -sI localhost").await;
    assert!(code == 0 && out.starts_with("HTTP/1.1 200 OK\r\n") && out.ends_with("\r\n\r\n"), "{code} {out}");
    lab
}

pub async fn nc_reports_open_and_closed_udp_and_tcp_ports(lab: Lab) -> Lab {
    let id = start_healthy_web_server(&lab, "swarmlab/web:2.0", "web-1").await;
    let run = async |line: &str| lab.exec(&id, line).await;

    // The server also answers over UDP.
    let (code, out) = run("echo | nc -u -W 1 127.0.0.1 80").await;
    assert!(code == 0 && out.contains("client: 127.0.0.1\n") && out.contains("version: 2.0\n"), "{code} {out}");
    assert_eq!(
        run("echo | nc -u 127.0.0.1 81").await,
        (1, "nc: 127.0.0.1 (127.0.0.1) 81 (udp): Connection refused\n".into())
    );

    assert_eq!(
        run("nc -zv 127.0.0.1 80; nc -zv 127.0.0.1 81").await,
        (
            1,
            "Connection to 127.0.0.1 (127.0.0.1) 80 port [tcp/*] succeeded!\n\
             nc: connect to 127.0.0.1 (127.0.0.1) port 81 (tcp) failed: Connection refused\n"
                .into()
        )
    );
    lab
}

async fn start_healthy_web_server(lab: &Lab, image: &str, hostname: &str) -> ContainerId {
    let mut config = ContainerConfig { image: image.into(), ..Default::default() };
    config.hostname = Some(hostname.into());
    let id = lab.create(config).await;
    lab.runtime.start(&id).await.unwrap();
    let mut state = lab.runtime.watch(&id).unwrap();
    within(state.wait_for(|s| s.health.as_ref().is_some_and(|h| h.status == HealthStatus::Healthy))).await.unwrap();
    id
}

pub async fn ping_counts_its_replies(lab: Lab) -> Lab {
    let (code, out) = lab.sh("ping -c 2 -i 0.05 127.0.0.9").await;
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!(code, 0, "{out}");
    let [header, first_reply, second_reply, blank, title, counts, times, ..] = lines[..] else { panic!("{out}") };
    assert_eq!(header, "PING 127.0.0.9 (127.0.0.9): 56 data bytes");
    for (seq, reply) in [first_reply, second_reply].into_iter().enumerate() {
        let start = format!("64 bytes from 127.0.0.9: seq={seq} ttl=64 time=");
        assert!(reply.starts_with(&start) && reply.ends_with(" ms"), "{out}");
    }
    assert_eq!(blank, "");
    assert_eq!(title, "--- 127.0.0.9 ping statistics ---");
    assert_eq!(counts, "2 packets transmitted, 2 packets received, 0% packet loss");
    assert!(times.starts_with("round-trip min/avg/max = "), "{out}");

    let (code, out) = lab.sh("ping -q -c 1 localhost").await;
    assert!(code == 0 && !out.contains("64 bytes"), "{out}");

    // This container has no default route.
    assert_eq!(lab.sh("ping -c 1 192.0.2.1 2>&1 | tail -n 1").await.1, "ping: sendto: Network is unreachable\n");
    assert_eq!(lab.sh("ping -c 1 nowhere.").await, (1, "ping: bad address 'nowhere.'\n".into()));
    lab
}

pub async fn ping_as_pid_1_prints_its_summary_when_stopped(lab: Lab) -> Lab {
    let id =
        lab.create(ContainerConfig { cmd: Some(["ping", "127.0.0.1"].map(String::from).to_vec()), ..sh("") }).await;
    lab.runtime.start(&id).await.unwrap();
    let mut logs = lab.runtime.logs(&id, LogOptions { follow: true, ..Default::default() }).await.unwrap();
    // Wait for the first reply.
    while !String::from_utf8_lossy(&within(logs.recv()).await.unwrap().unwrap().bytes).contains("seq=0") {}
    lab.runtime.stop(&id, None, None).await.unwrap();
    assert_eq!(lab.runtime.inspect(&id).unwrap().state.exit_code, 0);
    assert!(lab.log(&id).await.contains(" 0% packet loss\n"));
    lab
}

pub async fn ping_needs_no_capability_where_the_kernel_has_a_socket_for_it(lab: Lab) -> Lab {
    let mut config = sh("ping -c 1 127.0.0.1");
    config.cap_drop = vec!["NET_RAW".into()];
    let (code, out) = lab.run(config).await;
    match lab.rootless {
        // In the rootless run, `ping_group_range` can't be set, so `ping` fails.
        true => assert_eq!((code, out.as_str()), (1, "ping: cannot open a socket for ICMP: Permission denied\n")),
        false => assert!(code == 0 && out.contains("64 bytes from 127.0.0.1: seq=0 time="), "{code} {out}"),
    }
    lab
}

pub async fn nslookup_reports_unreachable_servers(lab: Lab) -> Lab {
    // The applet lacks MX records, so it would hand that line to any other `nslookup` on the `PATH`.
    let mut config = sh("nslookup web || nslookup web 127.0.0.1; \
                         PATH=/.swarmlab/applets nslookup -type=mx web 2>&1 | head -n 1; nslookup a..b 2>&1 | head -n 1");
    config.dns = Dns { servers: vec!["127.0.0.7".into()], ..Default::default() };
    let (code, out) = lab.run(config).await;
    let timed_out = |server| {
        format!(
            "Server:\t\t{server}\nAddress:\t{server}:53\n\n;; connection timed out; no servers could be reached\n\n"
        )
    };
    assert_eq!(code, 0, "the exit code comes from head");
    let expected = timed_out("127.0.0.7")
        + &timed_out("127.0.0.1")
        + "nslookup: unsupported record type 'mx'\nnslookup: 'a..b' is not a valid DNS name\n";
    assert_eq!(out, expected);
    lab
}
