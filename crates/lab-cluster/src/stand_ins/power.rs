//! The stand-ins for `reboot`, `poweroff`, `halt` and `shutdown`.

use std::ffi::OsString;
use std::process::ExitCode;

use lab_sandbox::service::{Power, Request};

use super::init::{Init, InitError};

/// Runs the program `name`.
pub fn main(name: &str, args: &[OsString]) -> ExitCode {
    let args = Vec::from_iter(args.iter().map(|arg| arg.to_string_lossy()));
    let Some(power) = parse(name, &Vec::from_iter(args.iter().map(AsRef::as_ref))) else {
        eprintln!(
            "{name}: this is swarmlab's stand-in, which acts immediately. Use `reboot`, `poweroff`, `shutdown -r now` or \
             `shutdown -h now`."
        );
        return ExitCode::FAILURE;
    };

    match Init::connect().and_then(|init| shut_down(&init, power)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns what a command line asks for, or `None` if it's anything but an immediate reboot or power-off.
fn parse(name: &str, args: &[&str]) -> Option<Power> {
    let mut power = if name == "reboot" { Power::Reboot } else { Power::Off };
    let mut is_immediate = name != "shutdown";
    for arg in args {
        match *arg {
            "-r" | "--reboot" => power = Power::Reboot,
            "-h" | "-H" | "-P" | "-p" | "--halt" | "--poweroff" => power = Power::Off,
            "now" | "0" | "+0" => is_immediate = true,
            "-f" | "--force" | "--no-wall" => {}
            _ => return None,
        }
    }
    is_immediate.then_some(power)
}

/// Stops Docker. The node goes down as soon as this process has exited.
pub fn shut_down(init: &Init, power: Power) -> Result<(), InitError> {
    match power {
        Power::Reboot => eprintln!("The system will reboot now!"),
        Power::Off => {
            let node = nix::unistd::gethostname().unwrap_or_default();
            eprintln!("The system will power off now! To switch it on, run `swarmlab fault start {}`.", node.display());
        }
    }

    match init.ask(Request::ShutDown(power)) {
        Ok(_) | Err(InitError::NoDaemon) => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_immediate_shutdown_is_carried_out() {
        assert_eq!(parse("reboot", &[]), Some(Power::Reboot));
        assert_eq!(parse("shutdown", &["-r", "now"]), Some(Power::Reboot));
        assert_eq!(parse("shutdown", &["-h", "now"]), Some(Power::Off));
        for args in [&[][..], &["-r"], &["-r", "+5"], &["-c"], &["--help"]] {
            assert_eq!(parse("shutdown", args), None, "{args:?}");
        }
    }
}
