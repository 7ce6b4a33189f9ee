//! `cargo bench --bench images`: the time to pull an image from a local registry. It is compared with `tar -x` on the
//! same layers, and with Docker Engine if you start it as root with `tests/oracle/with-docker`.
//!
//! The image has three layers of generated files, some of them large. It is 300 MB in total and compresses to a third.
//! Everything runs on one node, so the network isn't measured.
#![allow(clippy::disallowed_methods)]

mod common;

use std::fs;
use std::path::Path;
use std::time::Instant;

use common::layers::{fill, time_tar_extract};
use common::report::{Figure, Goal, RUNS, is_bench_run, run_parallel};
use common::{BenchResult, Cluster};

const LAYERS: [&str; 3] = ["system", "packages", "program"];
const IMAGE: &str = "localhost:5000/bench:1";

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
        let baseline = time_tar_extract(context, &LAYERS)?;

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
