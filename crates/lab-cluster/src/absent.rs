//! Stand-ins for programs that tutorials use but that can't work in a node. Each says what to do instead.

use std::process::ExitCode;

/// The programs' names.
pub const NAMES: [&str; 5] = ["apt", "apt-get", "dnf", "yum", "docker-compose"];

/// Prints the advice for one of the [`NAMES`].
pub fn main(name: &str) -> ExitCode {
    let advice = match name {
        "docker-compose" => "in a swarm, run a Compose file with `docker stack deploy -c FILE NAME`",
        _ => "a node uses your own machine's programs, so install the package there, or run it in a container",
    };
    eprintln!("{name} isn't available here: {advice}.");
    ExitCode::FAILURE
}
