//! Tests the API at the connection level: errors for requests that are still being sent, and output that arrives before
//! the client reads it.
#![allow(clippy::unwrap_used)]

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::support::Cluster;

fn connect(cluster: &Cluster) -> UnixStream {
    let stream = UnixStream::connect(cluster.socket("manager1")).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream
}

#[test]
fn client_that_is_still_sending_receives_the_error() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let mut stream = connect(&c);
    let body = vec![b' '; 2 << 20];
    write!(stream, "POST /v1.99/services/create HTTP/1.1\r\nHost: d\r\nContent-Length: {}\r\n\r\n", body.len())
        .unwrap();
    stream.write_all(&body).unwrap();
    let mut answer = [0; 1024];
    let length = stream.read(&mut answer).unwrap();
    let answer = String::from_utf8_lossy(&answer[..length]);
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("client version 1.99 is too new"), "{answer}");
}

#[test]
fn accepts_requests_as_sdks_send_them() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let body = r#"{
        "Image": "swarmlab/tools:1.0", "Cmd": ["sh", "-c", "head -c 5000 /dev/zero >/root/file; echo word"],
        "Env": ["BARE", "COLOUR=red and blue"], "Labels": {"shop": "tea", "other": "x"}, "Volumes": {"/data": {}},
        "HostConfig": {"Binds": ["/tmp:/data"], "LogConfig": {"Type": "json-file", "Config":
            {"env": "COLOUR", "labels-regex": "^sh", "tag": "{{.Name}}", "compress": "true", "mode": "non-blocking"}}}
    }"#;

    let mut stream = connect(&c);
    let head =
        "POST /containers/create?name=plain HTTP/1.1\r\nHost: d\r\nConnection: close\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 201 "), "{answer}");

    // The bind mount replaces the volume at `/data`, so there is one mount.
    let shown = c.ok("manager1 inspect --format '{{json .Config.Env}}{{len .Mounts}}' plain");
    assert!(shown.starts_with(r#"["BARE","COLOUR=red and blue""#) && shown.ends_with("]1"), "{shown}");

    c.ok("manager1 start -a plain");
    assert_eq!(c.ok("manager1 logs --details plain"), "COLOUR=red+and+blue,shop=tea,tag=plain word");

    let freed = c.ok("manager1 container prune -f");
    assert!(freed.contains("Total reclaimed space: 5kB"), "{freed}");
}

#[test]
fn exec_output_waits_until_the_response_headers_are_read() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 run -d --name plain swarmlab/tools:1.0 sleep 1000");

    for _ in 0..10 {
        let mut answer = String::new();
        let exec = r#"{"AttachStdout": true, "Cmd": ["echo", "word"]}"#;
        post(&c, "/containers/plain/exec", "Connection: close\r\n", exec).read_to_string(&mut answer).unwrap();
        let (_, from_id) = answer.split_once(r#""Id":""#).unwrap();
        let (id, _) = from_id.split_once('"').unwrap();

        let mut stream = post(&c, &format!("/exec/{id}/start"), "Connection: Upgrade\r\nUpgrade: tcp\r\n", "{}");
        // Wait longer than `echo` takes to run. The first read must still return only the headers.
        std::thread::sleep(Duration::from_millis(60));
        let mut bytes = [0; 4096];
        let length = stream.read(&mut bytes).unwrap();
        assert!(bytes[..length].ends_with(b"\r\n\r\n"), "{:?}", String::from_utf8_lossy(&bytes[..length]));

        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).unwrap();
        assert!(rest.ends_with(b"word\n"), "{rest:?}");
    }
}

/// Sends a JSON request, and returns the connection with the response unread. Each of `headers` ends with CRLF.
fn post(c: &Cluster, path: &str, headers: &str, body: &str) -> UnixStream {
    let mut stream = connect(c);
    let length = body.len();
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: d\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
    )
    .unwrap();
    stream
}
