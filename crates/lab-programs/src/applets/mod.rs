//! The commands in the built-in images: `nslookup`, `ping`, `curl`, `nc`, `tcpdump`, `promtool` and `htpasswd`.
//!
//! These commands come first on the images' `PATH`, so they take precedence over the learner's programs with the same
//! names. A lab therefore prints the same output on every machine, and the real programs don't have to be installed.
//! The commands don't use the C library's resolver, which sorts addresses and would hide the order in which the DNS
//! server returned them.
//!
//! Only the options that the labs use are implemented. [`applet_supports`] decides from the command line alone whether an
//! applet runs it, so its results and errors never depend on the machine. Any other command line goes to the machine's program
//! of the same name, or is rejected if there is none.

mod curl;
mod nc;
mod nslookup;
mod ping;
mod tcpdump;

use std::process::ExitCode;

/// The names of the commands (applets) that the built-in images provide. Each is a link in [`DIR`] that points to the
/// swarmlab binary.
pub const APPLETS: [&str; 7] = ["curl", "htpasswd", "nc", "nslookup", "ping", "promtool", "tcpdump"];

/// The directory that holds the applet links in a container.
pub const DIR: &str = "/.swarmlab/applets";

/// Returns whether the applet called `name` handles these arguments itself, or `None` if there is no such applet.
pub fn applet_supports(name: &str, args: &[String]) -> Option<bool> {
    Some(match name {
        "curl" => curl::supports(args),
        "htpasswd" => crate::registry::users::parse_user(args).is_some(),
        "nc" => nc::supports(args),
        "nslookup" => nslookup::supports(args),
        "ping" => ping::supports(args),
        "promtool" => crate::monitor::tool::supports(args),
        "tcpdump" => tcpdump::supports(args),
        _ => return None,
    })
}

/// Runs the applet called `name`, or returns `None` if there is none.
pub(super) fn main(name: &str, args: Vec<String>) -> Option<ExitCode> {
    if !applet_supports(name, &args)? {
        crate::exec_installed(name, &args);
    }

    Some(match name {
        "curl" => curl::main(args),
        "htpasswd" => crate::registry::users::htpasswd(args),
        "nc" => nc::main(args),
        "nslookup" => nslookup::main(args),
        "ping" => ping::main(args),
        "promtool" => crate::monitor::tool::main(args),
        "tcpdump" => tcpdump::main(args),
        _ => return None,
    })
}

/// Returns the OS error message without the `(os error N)` suffix that Rust adds.
fn reason(error: &std::io::Error) -> String {
    error.raw_os_error().map_or_else(|| error.to_string(), |code| nix::errno::Errno::from_raw(code).desc().to_owned())
}

/// An argument parser that splits combined short options: `-sm 2` is `-s -m 2`, and `-c3` is `-c 3`.
struct Arguments {
    rest: std::vec::IntoIter<String>,
    letters: String,
    only_operands: bool,
}

enum Argument {
    /// An option such as `-c` or `--name`. Call [`Arguments::value`] to get its value.
    Option(String),
    Operand(String),
}

impl Arguments {
    fn new(args: Vec<String>) -> Self {
        Self { rest: args.into_iter(), letters: String::new(), only_operands: false }
    }

    /// Returns the next argument. A group such as `-sm` is kept in `letters`, and returned one option at a time.
    fn next(&mut self) -> Option<Argument> {
        if !self.letters.is_empty() {
            return Some(Argument::Option(format!("-{}", self.letters.remove(0))));
        }

        let arg = self.rest.next()?;
        if self.only_operands || arg == "-" || !arg.starts_with('-') {
            return Some(Argument::Operand(arg));
        }
        if arg == "--" {
            self.only_operands = true;
            return self.next();
        }
        if arg.starts_with("--") {
            return Some(Argument::Option(arg));
        }

        self.letters = arg[1..].to_owned();
        self.next()
    }

    /// Returns the value of the option that was just parsed: the rest of the same argument (`-c3`), or else the next
    /// argument (`-c 3`).
    fn value(&mut self) -> Option<String> {
        match self.letters.is_empty() {
            true => self.rest.next(),
            false => Some(std::mem::take(&mut self.letters)),
        }
    }

    /// Parses the value of the current option as a positive integer.
    fn count(&mut self) -> Option<u64> {
        self.value()?.parse().ok().filter(|count| *count > 0)
    }

    /// Parses the value of the current option as a number of seconds.
    fn seconds(&mut self) -> Option<std::time::Duration> {
        let seconds: f64 = self.value()?.parse().ok()?;
        std::time::Duration::try_from_secs_f64(seconds).ok()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn short_options_can_be_combined() {
        let words = ["-sSm2", "-o", "-", "--fail", "url", "--", "-x"].map(str::to_owned).to_vec();
        let mut arguments = Arguments::new(words);
        let mut seen = Vec::new();
        while let Some(argument) = arguments.next() {
            seen.push(match argument {
                Argument::Option(name) if name == "-m" || name == "-o" => {
                    format!("{name}={}", arguments.value().unwrap())
                }
                Argument::Option(name) => name,
                Argument::Operand(text) => format!("[{text}]"),
            });
        }
        assert_eq!(seen, ["-s", "-S", "-m=2", "-o=-", "--fail", "[url]", "[-x]"]);
    }
}
