//! A standalone build of the CLI, for manual testing.

fn main() -> std::process::ExitCode {
    docker_cli::main(std::env::args_os().skip(1))
}
