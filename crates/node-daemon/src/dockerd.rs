//! A node's stand-in for the `dockerd` command, which checks a configuration file and prints the version.

use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use crate::configuration::{read_file, unreadable};
use crate::daemon_json::{self, DAEMON_JSON, Mistake, Parsed};

/// Runs `dockerd --validate [--config-file FILE]` or `dockerd --version`. Anything else fails with advice.
pub fn dockerd(args: impl IntoIterator<Item = String>) -> ExitCode {
    let args: Vec<String> = args.into_iter().collect();
    let mut words = Vec::new();
    for arg in &args {
        match arg.strip_prefix("--config-file=") {
            Some(path) => words.extend(["--config-file", path]),
            None => words.push(arg.as_str()),
        }
    }

    match words[..] {
        ["--version" | "-v"] => {
            println!("Docker version {}", engine_api::ENGINE_VERSION);
            ExitCode::SUCCESS
        }
        ["--validate"] => validate(None),
        ["--validate", "--config-file", path] | ["--config-file", path, "--validate"] => validate(Some(path)),
        _ => {
            eprintln!(
                "dockerd: this stand-in only supports `--validate [--config-file FILE]` and `--version`. To change the \
                 daemon's settings, edit {DAEMON_JSON} and run `systemctl restart docker`."
            );
            ExitCode::FAILURE
        }
    }
}

fn validate(given: Option<&str>) -> ExitCode {
    let path = given.unwrap_or(DAEMON_JSON);
    let parsed = match read_file(Path::new(path)) {
        Ok(bytes) => daemon_json::parse(&bytes),
        Err(error) if error.kind() == ErrorKind::NotFound && given.is_none() => Parsed::default(),
        Err(error) => unreadable(path, &error).into(),
    };

    if let Some(mistake) = parsed.mistakes.first().filter(|first| !matches!(first, Mistake::AtStart(_))) {
        eprintln!("{}", mistake.line(path));
        return ExitCode::FAILURE;
    }
    eprintln!("configuration OK");
    ExitCode::SUCCESS
}
