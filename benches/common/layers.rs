//! Generates image layers of 100 MiB, and extracts them with `tar` for comparison.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::BenchResult;

/// The number of files in each layer.
const FILES: usize = 4000;
/// The total size of each layer's files, in bytes.
const BYTES: usize = 100 << 20;

/// Fills a directory with data that compresses like executables do. The same seed gives the same data.
pub fn fill(folder: &Path, seed: u64) -> BenchResult<()> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut left = BYTES;

    for file in 0..FILES {
        let folder = folder.join(format!("part{}", file % 50));
        fs::create_dir_all(&folder)?;

        // Every hundredth file is large: it gets half of the bytes that remain to be written.
        let size = if file % 100 == 99 { left / 2 } else { random.usize(..16_384).min(left) };
        left -= size;

        let mut text = Vec::with_capacity(size + 8);
        while text.len() < size {
            // Alternate four random bytes with four constant ones.
            text.extend_from_slice(&random.u32(..).to_le_bytes());
            text.extend_from_slice(b"\0\0\x48\x89");
        }
        text.truncate(size);
        fs::write(folder.join(format!("file{file}")), text)?;
    }
    Ok(())
}

/// Returns the time that `tar -x` takes to extract the layers sequentially. It first packs each directory
/// `context/LAYER` into `context/LAYER.tar.gz`, unless that exists.
pub fn time_tar_extract(context: &Path, layers: &[&str]) -> BenchResult<Duration> {
    let target = context.join("unpacked");
    fs::create_dir_all(&target)?;

    let mut took = Duration::ZERO;
    for layer in layers {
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

fn run(command: &mut Command) -> BenchResult<()> {
    let status = command.status()?;
    if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}").into()) }
}
