//! `cargo bench --bench images`: the time to pull an image from a local registry. It is compared with `tar -x` on the
//! same layers, and with Docker Engine if possible (requires root and `dockerd`).
//!
//! The image has three layers of generated files, some of them large. It is 300 MB in total and compresses to a third.
//! Everything runs on one node, so the network isn't measured.

mod common;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use common::report::{Figure, Goal, RUNS, is_bench_run, run_parallel};
use common::{BenchResult, Cluster};

const LAYERS: [&str; 3] = ["system", "packages", "program"];
/// The number of files in each layer.
const FILES: usize = 4000;
/// The total size of each layer's files, in bytes.
const BYTES: usize = 100 << 20;
const IMAGE: &str = "localhost:5000/bench:1";

/// Fills a directory with data that compresses like executables do. The same seed gives the same data.
fn fill(folder: &Path, seed: u64) -> BenchResult<()> {
    let mut random = seed;
    let mut next = move || {
        // xorshift64 (Marsaglia, 2003)
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random
    };
    let mut left = BYTES;
    for file in 0..FILES {
        let folder = folder.join(format!("part{}", file % 50));
        fs::create_dir_all(&folder)?;
        // Every hundredth file is large: it gets half of the bytes that remain to be written.
        let size = if file % 100 == 99 { left / 2 } else { (next() % 16_384) as usize }.min(left);
        left -= size;
        let mut text = Vec::with_capacity(size + 8);
        while text.len() < size {
            // Alternate four random bytes with four constant ones.
            text.extend_from_slice(&next().to_le_bytes()[..4]);
            text.extend_from_slice(b"\0\0\x48\x89");
        }
        text.truncate(size);
        fs::write(folder.join(format!("file{file}")), text)?;
    }
    Ok(())
}

/// Returns the time that `tar -x` takes to extract the layers sequentially.
fn time_tar_extract(context: &Path) -> BenchResult<Duration> {
    let run = |command: &mut Command| -> BenchResult<()> {
        let status = command.status()?;
        if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}").into()) }
    };
    let target = context.join("unpacked");
    fs::create_dir_all(&target)?;
    let mut took = Duration::ZERO;
    for layer in LAYERS {
        let archive = context.join(format!("{layer}.tar.gz"));
        if !archive.exists() {
            run(Command::new("tar").arg("-czf").arg(&archive).arg("-C").arg(context).arg(layer))?;
        }
        let began = Instant::now();
        run(Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(&target))?;
        took += began.elapsed();
    }
    fs::remove_dir_all(target)?;
    Ok(took)
}

fn measure(engine: &'static str, context: &Path) -> BenchResult<Vec<Figure>> {
    Cluster::pack_images(engine)?;
    let (cluster, _) = Cluster::up(engine, false)?;
    cluster.load_images()?;
    cluster.docker(&["run", "-d", "--name", "registry", "-p", "5000:5000", "swarmlab/registry:1.0"])?;
    let folder = context.display().to_string();
    cluster.docker(&["build", "-q", "-t", IMAGE, &folder])?;
    cluster.docker(&["push", "-q", IMAGE])?;
    let mut pull = Figure::new("pulled and unpacked, 300 MB in 3 layers", "s", Vec::new());
    let mut speed = Figure::new("speed relative to tar -x", "times", Vec::new());
    if engine == "embedded" {
        speed = speed.goal(Goal::AtLeast(0.7));
    }
    for _ in 0..RUNS {
        cluster.docker(&["rmi", IMAGE])?;
        let baseline = time_tar_extract(context)?;
        let began = Instant::now();
        cluster.docker(&["pull", "-q", IMAGE])?;
        let took = began.elapsed();
        pull.values.push(took.as_secs_f64());
        speed.values.push(baseline.as_secs_f64() / took.as_secs_f64());
    }
    Ok(vec![pull, speed])
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let context = tempfile::tempdir()?;
    let mut steps = String::from("FROM scratch\n");
    for (seed, layer) in (1..).zip(LAYERS) {
        fill(&context.path().join(layer), seed)?;
        steps += &format!("COPY {layer} /{layer}/\n");
    }
    fs::write(context.path().join("Dockerfile"), steps)?;
    fs::write(context.path().join(".dockerignore"), "*.tar.gz\nunpacked\n")?;
    run_parallel("images.json", |engine| measure(engine, context.path()))
}
