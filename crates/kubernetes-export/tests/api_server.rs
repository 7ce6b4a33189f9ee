//! A real `kube-apiserver` on loopback validates the manifests. `.ci/run kubernetes_accepts_exports` installs it, and runs this test.
#![allow(clippy::unwrap_used)]

use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// A process that is killed when the test ends.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn command(line: &str, directory: &Path) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    command.args(words).current_dir(directory);
    command
}

fn stack_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(stack_files(&path));
        } else if is_stack(&path) {
            files.push(path);
        }
    }
    files
}

fn is_stack(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "yml")
        && std::fs::read_to_string(path).unwrap().lines().any(|line| line == "services:")
}

fn run_kubectl(home: &Path, port: u16, arguments: &str, input: &str) -> Output {
    let line = format!(
        "kubectl --server https://127.0.0.1:{port} --insecure-skip-tls-verify --token test --cache-dir . {arguments}"
    );
    let mut kubectl = command(&line, home);
    kubectl.env("KUBECONFIG", "/dev/null").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = kubectl.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

/// A running API server. The fields are dropped in order, so it stops before its etcd.
struct ControlPlane {
    port: u16,
    _server: Server,
    _etcd: Server,
}

/// Starts etcd and the API server with their files in `home`, and waits until the API server is ready.
fn start_control_plane(home: &Path) -> ControlPlane {
    // Find three free ports. The listeners close again as soon as their ports are known.
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [etcd_port, peer_port, port] = listeners.map(|listener| listener.local_addr().unwrap().port());
    assert!(command("openssl genrsa -out key.pem 2048", home).output().unwrap().status.success());
    std::fs::write(home.join("tokens"), "test,admin,1,system:masters\n").unwrap();

    let start = |line: String| Server(command(&line, home).stderr(Stdio::null()).spawn().unwrap());
    let etcd = format!("http://127.0.0.1:{etcd_port}");
    let _etcd = start(format!(
        "etcd --listen-client-urls {etcd} --advertise-client-urls {etcd} \
         --listen-peer-urls http://127.0.0.1:{peer_port}"
    ));

    // The advertised address is for documentation (RFC 5737), and nothing connects to it. Loopback isn't allowed there.
    let _server = start(format!(
        "kube-apiserver --etcd-servers {etcd} --bind-address 127.0.0.1 --secure-port {port} --cert-dir . \
         --advertise-address 192.0.2.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 \
         --allow-privileged --token-auth-file tokens --service-account-issuer test --service-account-key-file key.pem \
         --service-account-signing-key-file key.pem"
    ));

    let succeeds = |arguments: &str| run_kubectl(home, port, arguments, "").status.success();
    let is_ready = || succeeds("get --raw /readyz") && succeeds("get namespace default");
    let deadline = Instant::now() + Duration::from_secs(180);
    while !is_ready() {
        assert!(Instant::now() < deadline, "kube-apiserver didn't start");
        std::thread::sleep(Duration::from_millis(500));
    }
    ControlPlane { port, _server, _etcd }
}

#[test]
#[ignore = "needs etcd, kube-apiserver, kubectl and openssl"]
fn the_api_server_accepts_the_manifests() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let cluster = start_control_plane(home);
    let kubectl = |arguments: &str, input: &str| run_kubectl(home, cluster.port, arguments, input);

    // Each set of manifests gets its own namespace, so that names can't collide.
    let mut namespaces = 0..;
    let mut create = |manifests: &str| {
        let namespace = format!("stack-{}", namespaces.next().unwrap());
        assert!(kubectl(&format!("create namespace {namespace}"), "").status.success());
        kubectl(&format!("create --namespace {namespace} --validate=strict -f -"), manifests)
    };

    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let everything = kubernetes_export::export(&[root.join("tests/everything.yml")]).unwrap();
    // Check that the server validates at all: a pod's hostname can't contain a dot.
    assert!(!create(&everything.replace("hostname: back", "hostname: a.b")).status.success(), "nothing is validated");

    // Some of the labs' files are meant to be wrong, or to be merged with others.
    let from_labs = stack_files(&root.join("../../labs"));
    let from_labs = from_labs.into_iter().filter_map(|path| kubernetes_export::export(&[path]).ok());
    let all: Vec<String> = from_labs.chain([everything]).collect();
    assert!(all.len() > 3, "the labs' stack files weren't found");

    // What `swarmlab class ci --for kubernetes` writes.
    let jobs = std::fs::read_to_string(root.join("../lab-teach/src/grader/ci/kubernetes.yaml")).unwrap();
    let hosting = std::fs::read_to_string(root.join("../../packaging/hosting/class-kubernetes.yaml")).unwrap();
    for manifests in all.into_iter().chain([jobs.replace("@SHARDS@", "3"), hosting]) {
        let output = create(&manifests);
        assert!(output.status.success(), "{}\n{manifests}", String::from_utf8_lossy(&output.stderr));
    }
}
