//! Breaks an imitated machine, and follows the remedy that swarmlab prints. `tests/in-docker` does so for a container's options.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;

use crate::private_machine;
use crate::support::{CommandResult, Learner, Terminal, write_program};

const CHAPTER: &str =
    "# A lab\n\n```console {step=look}\nmanager1$ docker run --rm --entrypoint echo swarmlab/web:1.0 hi\nhi\n```\n";
const LAB: &str =
    "format_version = 1\ntitle = 'A lab'\ncluster = { managers = 1, workers = 0 }\n[[step]]\nid = 'look'\n";

/// Runs its arguments without capabilities, in a user namespace that forbids further ones. The limit belongs to that
/// namespace, so the real machine is unchanged. A process that keeps its capabilities does the work of `sudo`.
const FORBIDDING: &str = r#"
mount -t tmpfs empty /mnt && mkfifo /mnt/asked /mnt/done && exec 8<>/mnt/asked
echo 0 >/proc/sys/user/max_user_namespaces
(read -r line <&8; echo "$line" >>"$HOME/sudo.log"; $line; echo >/mnt/done) >/dev/null 2>&1 &
PATH=$HOME:$PATH setpriv --inh-caps -all --ambient-caps -all "$@" 8<&-
status=$?; kill $! 2>/dev/null; exit $status
"#;

fn without_namespaces(learner: &Learner, line: &str) -> Command {
    let sudo = learner.home.join("sudo");
    if !sudo.exists() {
        write_program(&sudo, "#!/bin/sh\necho \"$*\" >/mnt/asked; cat /mnt/done\n".as_bytes());
    }

    let swarmlab = learner.command(&[]);
    let mut command = Command::new("unshare");
    command.args(["--map-user=54322", "--map-group=54322", "--keep-caps", "--mount", "sh", "-c", FORBIDDING, "sh"]);
    command.arg(swarmlab.get_program()).args(line.split(' ')).current_dir(&learner.home).env_clear();
    command.envs(swarmlab.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
}

#[test]
fn a_remedy_that_needs_root_is_applied_only_after_a_yes() {
    needs!(Root, Program("sysctl"), Program("setpriv"));
    const REMEDY: &str = "sudo sysctl -w user.max_user_namespaces=28633";
    let learner = Learner::all(CHAPTER, LAB).next().unwrap();
    let log = learner.home.join("sudo.log");

    for line in ["run 7", "start 7", "cluster up", "doctor"] {
        let done = CommandResult::of(without_namespaces(&learner, line).output().unwrap());
        let output = format!("{}{}", done.out, done.err);
        assert!(done.code != Some(0) && output.contains(REMEDY) && !output.contains("[y/N]"), "{line}: {done:?}");
    }

    for (answer, code) in [("\n", 2), ("y\n", 0)] {
        assert!(!log.exists());
        let mut terminal = Terminal::open(without_namespaces(&learner, "run 7"), (40, 200));
        terminal.until("[y/N]");
        terminal.types(answer);

        let (status, output) = terminal.finish_with_output();
        assert_eq!(status, Some(code), "{output}");
    }
    assert_eq!(format!("sudo {}", fs::read_to_string(log).unwrap().trim()), REMEDY);
}

#[test]
fn a_file_system_that_cannot_hold_containers_is_refused_before_the_boot() {
    private_machine::run(|| {
        let learner = Learner::all(CHAPTER, LAB).next().unwrap();
        fs::create_dir("/run/odd").unwrap();
        nix::mount::mount(Some("odd"), "/run/odd", Some("tmpfs"), nix::mount::MsFlags::empty(), Some("nr_inodes=12"))
            .unwrap();

        let done =
            CommandResult::of(learner.command(&["run", "7"]).env("SWARMLAB_STATE_DIR", "/run/odd").output().unwrap());
        assert!(
            done.code == Some(2) && done.out.contains("overlayfs: ") && done.out.contains("set SWARMLAB_STATE_DIR"),
            "{done:?}"
        );

        assert!(
            learner.command(&["run", "7"]).env("SWARMLAB_STATE_DIR", "/run/labs").output().unwrap().status.success()
        );
    });
}
