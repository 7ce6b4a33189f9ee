//! `cargo bench --bench image_cache`: what a 200 MB image costs on five nodes. A first pull from a registry on loopback is
//! compared with `tar -x` on the same layers. Then five replicas start from the cache.
#![allow(clippy::disallowed_methods)]

mod common;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::layers::{fill, time_tar_extract};
use common::report::{Figure, Goal, RUNS, is_bench_run, report};
use common::{BenchResult, SWARMLAB};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const LAYERS: [&str; 2] = ["system", "program"];

fn output(command: &mut Command) -> BenchResult<Vec<u8>> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if output.status.success() { Ok(output.stdout) } else { Err(format!("{command:?}: {}", output.status).into()) }
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

/// Serves the compressed layers in `context` as the image `bench`, and returns the registry's address.
fn serve(context: &Path) -> BenchResult<String> {
    let files = context.join("registry");
    fs::create_dir(&files)?;
    let manifest = store_image(context, &files)?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let latest = digest(manifest.as_bytes());
    std::thread::spawn(move || listener.incoming().flatten().for_each(|client| respond(client, &files, &latest)));
    Ok(address)
}

/// Stores the layers in `context` as an image's blobs in the directory `files`, and returns its manifest.
fn store_image(context: &Path, files: &Path) -> BenchResult<String> {
    let store = |media_type: &str, content: &[u8]| store_blob(files, media_type, content);

    let mut layers = Vec::new();
    let mut diff_ids = Vec::new();
    for archive in LAYERS.map(|layer| context.join(format!("{layer}.tar.gz"))) {
        layers.push(store("layer.v1.tar+gzip", &fs::read(&archive)?)?);
        diff_ids.push(digest(&output(Command::new("gzip").arg("-dc").arg(&archive))?));
    }

    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let config =
        json!({ "architecture": architecture, "os": "linux", "rootfs": { "type": "layers", "diff_ids": diff_ids } });
    let config_descriptor = store("config.v1+json", config.to_string().as_bytes())?;
    let manifest = json!({ "schemaVersion": 2, "config": config_descriptor, "layers": layers }).to_string();
    store("manifest.v1+json", manifest.as_bytes())?;
    Ok(manifest)
}

/// Writes `content` under its digest, and returns its descriptor.
fn store_blob(files: &Path, media_type: &str, content: &[u8]) -> BenchResult<Value> {
    fs::write(files.join(digest(content)), content)?;
    let media_type = format!("application/vnd.oci.image.{media_type}");
    Ok(json!({ "mediaType": media_type, "digest": digest(content), "size": content.len() }))
}

/// Sends the file that the last segment of the request's path names.
fn respond(mut client: std::net::TcpStream, files: &Path, latest: &str) {
    let mut head = BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let request = head.next().unwrap_or_default();
    head.for_each(drop);

    let name = request.split(' ').nth(1).and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let name = if name == "latest" { latest } else { name };
    let body = fs::read(files.join(name)).unwrap_or_default();

    let headers = format!("Docker-Content-Digest: {name}\r\nContent-Length: {}\r\nConnection: close", body.len());
    let _ = write!(client, "HTTP/1.1 200 OK\r\n{headers}\r\n\r\n");
    std::thread::spawn(move || client.write_all(if request.starts_with("HEAD") { &[] } else { &body }));
}

/// Returns the disk usage of a directory in KiB.
fn disk_usage(directory: &Path) -> BenchResult<f64> {
    let printed = String::from_utf8(output(Command::new("du").arg("-skx").arg(directory))?)?;
    Ok(printed.split_whitespace().next().unwrap_or_default().parse()?)
}

/// A user with an empty cache, whose cluster is taken down when this is dropped.
struct Home(PathBuf);

impl Home {
    fn swarmlab(&self, line: &str) -> BenchResult<Vec<u8>> {
        let mut command = Command::new(&*SWARMLAB);
        command.envs(["XDG_CACHE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, &self.0)));
        command.env("SWARMLAB_STATE_DIR", self.0.join("state"));
        output(command.env_remove("SWARMLAB_OFFLINE").args(line.split_whitespace()))
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = self.swarmlab("cluster down bench");
    }
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let context = tempfile::tempdir()?;
    let mut one_copy_kib = 0.0;
    for (seed, layer) in (1..).zip(LAYERS) {
        fill(&context.path().join(layer), seed)?;
        one_copy_kib += disk_usage(&context.path().join(layer))?;
    }
    // This call creates the compressed layers that the registry serves.
    time_tar_extract(context.path(), &LAYERS)?;
    let registry = serve(context.path())?;

    let mut pull = Figure::new("first pull relative to tar -x", "times", Vec::new()).goal(Goal::AtMost(1.5));
    let mut start = Figure::new("five replicas on five nodes running", "s", Vec::new()).goal(Goal::AtMost(2.0));
    let mut disk = Figure::new("disk usage relative to one copy", "times", Vec::new()).goal(Goal::AtMost(1.2));
    for _ in 0..RUNS {
        let directory = tempfile::tempdir()?;
        let home = Home(directory.path().into());
        fs::create_dir(home.0.join("swarmlab"))?;
        fs::write(home.0.join("swarmlab/images.toml"), format!("docker_hub = \"http://{registry}\""))?;
        home.swarmlab("cluster up bench --workers 4")?;
        let kib_before = disk_usage(&home.0)?;

        let baseline = time_tar_extract(context.path(), &LAYERS)?;
        let began = Instant::now();
        home.swarmlab("image pull bench")?;
        pull.values.push(began.elapsed().div_duration_f64(baseline));

        start.values.push(time_five_replicas(&home)?.as_secs_f64());
        disk.values.push((disk_usage(&home.0)? - kib_before) / one_copy_kib);
    }
    report(&format!("median of {RUNS} runs"), "image_cache.json", &[pull, start, disk], &[])
}

/// Starts a task of the image on every node, and returns the time until all five run.
fn time_five_replicas(home: &Home) -> BenchResult<Duration> {
    // The image has only data, so its tasks run the node's `sleep`.
    let programs = ["/usr", "/lib", "/lib64"].into_iter().filter(|path| Path::new(path).exists());
    let mounts: String = programs.map(|path| format!("--mount type=bind,src={path},dst={path},ro ")).collect();
    let docker = "cluster exec bench manager1 docker";

    let began = Instant::now();
    home.swarmlab(&format!("{docker} service create -d --mode global {mounts} bench /usr/bin/sleep 1000"))?;
    while home.swarmlab(&format!("{docker} service ls --format {{{{.Replicas}}}}"))? != b"5/5\n" {
        if began.elapsed().as_secs() > 120 {
            return Err("the replicas didn't start".into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(began.elapsed())
}
