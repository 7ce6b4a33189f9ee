//! A node's `ufw`: a stand-in with the everyday commands and the messages of ufw 0.36. It needs no other program.
//!
//! `command` and `rule` parse a command line, `firewall` edits the configuration, and `status` displays it. None of them does
//! I/O. `store` keeps the configuration in `/etc/ufw`, and `kernel` loads it into the node's nftables.

mod command;
mod error;
mod firewall;
mod kernel;
mod rule;
mod status;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use std::ffi::OsString;
use std::io::{self, BufRead, Read, Write};
use std::path::Path;
use std::process::ExitCode;

use command::Command;
use error::UfwError;
use firewall::Firewall;
use store::Store;

const DIR: &str = "/etc/ufw";
const STAND_IN: &str = "This is swarmlab's stand-in for ufw 0.36, not the real program.";
const HELP: &str = "\
It has ufw's everyday commands, and loads real nftables rules into this node.

Usage: ufw [--force] COMMAND

Commands:
 enable, disable                   turn the firewall on or off, now and at every boot
 status [verbose|numbered]         show whether it's on, and its rules
 show added                        show the rules as commands, even if it's off
 default ACTION [DIRECTION]        set the policy for incoming, outgoing or routed packets
 RULE                              add a rule after the others; the first match decides
 insert NUM RULE, prepend RULE     add a rule before another one, or before all
 delete RULE, delete NUM           delete a rule
 reload                            load the rules in /etc/ufw again
 reset                             turn the firewall off, and delete all rules

An ACTION is allow, deny or reject. A RULE has one of these forms, and may end in `comment TEXT`:
 ACTION [in|out] PORTS[/PROTOCOL]
 ACTION [in|out [on INTERFACE]] [proto PROTOCOL] [from ADDRESS [port PORTS]] [to ADDRESS [port PORTS]]

Examples:
 ufw allow 4789/udp
 ufw deny 8000:8100/tcp
 ufw allow from 10.77.0.0/24 to any port 2377,7946 proto tcp

As on any Docker host, published ports bypass these rules.
Only the real ufw has limit, route, logging, application profiles and --dry-run.";

/// Runs `ufw`.
pub fn main(args: &[OsString]) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();

    match command::parse(&words).and_then(run) {
        Ok(text) => {
            // A reader such as `head` may have left.
            let _ = writeln!(io::stdout(), "{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("ERROR: {error}");
            if matches!(error, UfwError::Syntax) {
                eprintln!("\n{STAND_IN}\n{HELP}");
            }
            ExitCode::FAILURE
        }
    }
}

/// Runs a command and returns its output.
fn run(command: Command) -> Result<String, UfwError> {
    let store = Store::at(Path::new(DIR));
    match command {
        Command::Help => Ok(format!("{STAND_IN}\n{HELP}")),
        Command::Version => Ok(STAND_IN.to_owned()),
        // Anywhere else, the files and the kernel's rules belong to a real machine.
        _ if !Path::new(lab_sandbox::NODE_MARKER).exists() => Err(UfwError::OutsideNode),

        Command::Status(_) if !kernel::is_loaded()? => Ok("Status: inactive".to_owned()),
        Command::Status(view) => Ok(status::table(&store.read()?, view)),
        Command::ShowAdded => Ok(status::added(&store.read()?)),

        Command::Reload => {
            let _lock = store.lock()?;
            if !store.read_settings()?.is_enabled {
                return Ok("Firewall not enabled (skipping reload)".to_owned());
            }
            kernel::load(&store.read()?).map(|()| "Firewall reloaded".to_owned())
        }
        Command::Enable => change(&store, |firewall| {
            firewall.is_enabled = true;
            Ok("Firewall is active and enabled on system startup".to_owned())
        }),
        Command::Disable => change(&store, |firewall| {
            firewall.is_enabled = false;
            Ok("Firewall stopped and disabled on system startup".to_owned())
        }),
        Command::Default(traffic, action) => change(&store, |firewall| Ok(firewall.set_policy(traffic, action))),
        Command::Edit(edit, rule, families) => change(&store, |firewall| firewall.edit(edit, &rule, &families)),

        Command::DeleteNumber { number, is_forced } => {
            let (family, rule) = store.read()?.numbered(number)?;
            if !is_forced && !confirm(&format!("Deleting:\n {rule}\n")) {
                return Ok("Aborted".to_owned());
            }
            change(&store, |firewall| firewall.edit(firewall::Edit::Delete, &rule, &[family]))
        }
        Command::Reset { is_forced } => {
            if !is_forced && !confirm("Resetting all rules to installed defaults. ") {
                return Ok("Aborted".to_owned());
            }
            let _lock = store.lock()?;
            kernel::unload()?;
            store.reset(&jiff::Zoned::now().strftime("%Y%m%d_%H%M%S").to_string())
        }
    }
}

/// Changes the configuration. The kernel gets it first, so that rules which it refuses aren't stored.
fn change(store: &Store, edit: impl FnOnce(&mut Firewall) -> Result<String, UfwError>) -> Result<String, UfwError> {
    let _lock = store.lock()?;
    let mut firewall = store.read()?;
    let output = edit(&mut firewall)?;

    if firewall.is_enabled {
        kernel::load(&firewall)?;
    } else {
        kernel::unload()?;
    }
    store.write(&firewall)?;
    Ok(output)
}

fn confirm(announcement: &str) -> bool {
    const MAX_ANSWER_BYTES: u64 = 100;
    let _ = write!(io::stdout(), "{announcement}Proceed with operation (y|n)? ").and_then(|()| io::stdout().flush());

    let mut answer = String::new();
    let _ = io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer);
    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}
