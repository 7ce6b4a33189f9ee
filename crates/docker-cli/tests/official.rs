//! Runs this CLI and the Docker CLI against one real Docker Engine and compares output, errors, exit codes and the
//! resulting specs. Needs root privileges, `dockerd`, `docker` and `unshare`. If any of these is missing, the test
//! prints a notice and passes.
//!
//! The engine runs in its own network, mount and UTS namespaces and keeps its state in a temporary directory.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Output, Stdio};
use std::time::{Duration, Instant};
use test_skip::Capability::{LocalDisk, Ptrace};
use test_skip::{require_docker_cli, require_program, require_root};

type Result<T = ()> = std::result::Result<T, String>;

/// Under this name, the test program is our CLI. Cargo doesn't tell a test where its other programs are.
const CLI_NAME: &str = "docker";

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    if args.next().is_some_and(|program| Path::new(&program).ends_with(CLI_NAME)) {
        return docker_cli::main(args);
    }

    if !test_skip::is_selected() {
        return ExitCode::SUCCESS;
    }
    let programs = ["dockerd", "ip", "unshare", "setpriv", "tar", "ldd"];
    if !(require_root()
        && [LocalDisk, Ptrace].into_iter().all(test_skip::require)
        && programs.into_iter().all(require_program)
        && require_docker_cli())
    {
        return ExitCode::SUCCESS;
    }
    match compare() {
        Ok(count) => {
            println!("official: {count} comparisons agree");
            ExitCode::SUCCESS
        }
        Err(report) => {
            println!("official: FAILED\n{report}");
            ExitCode::FAILURE
        }
    }
}

fn compare() -> Result<usize> {
    let engine = &Engine::start()?;
    std::thread::scope(|scope| {
        // The slow commands run in the background, while the quick ones are compared.
        let mut slow = Vec::new();
        for line in lines(include_str!("official/slow.txt")) {
            let official = scope.spawn(move || engine.official(line));
            let ours = scope.spawn(move || engine.run_ours(line));
            slow.push((line, official, ours));
        }
        let (mut count, mut differences) = compare_quick(engine)?;

        for (line, official, ours) in slow {
            let official = format_output(official.join().map_err(|_| "a thread panicked")??);
            let ours = format_output(ours.join().map_err(|_| "a thread panicked")??);
            count += 1;
            if official != ours {
                differences.push_str(&diff_report(&format!("docker {line}"), &official, &ours));
            }
        }
        if differences.is_empty() { Ok(count) } else { Err(differences) }
    })
}

/// Runs the fast comparisons. Returns their count and a report of the differences.
fn compare_quick(engine: &Engine) -> Result<(usize, String)> {
    let mut differences = String::new();
    let mut count = 0;
    for line in lines(include_str!("official/services.txt")) {
        count += 1;
        differences.push_str(&engine.compare_service(line)?);
    }

    engine.populate()?;
    for line in lines(include_str!("official/commands.txt")) {
        count += 1;
        differences.push_str(&engine.compare_command(line)?);
    }

    for script in include_str!("official/scripts.txt").split("\n\n").filter(|script| lines(script).next().is_some()) {
        count += lines(script).count();
        differences.push_str(&engine.compare_script(script)?);
    }

    count += 1;
    differences.push_str(&engine.compare_progress()?);
    Ok((count, differences))
}

/// Formats a command's exit code, output and errors for comparison.
fn format_output(output: Output) -> String {
    format!("exit {:?}\n{}\nerrors:\n{}", output.status.code(), text(&output.stdout), text(&output.stderr))
}

fn lines(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.starts_with('#') && !line.is_empty())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Links this program into `folder` under the name that makes it run our CLI, and returns the link.
fn link_cli(folder: &Path) -> Result<PathBuf> {
    let exe = std::env::current_exe().map_err(|e| e.to_string())?;
    let link = folder.join(CLI_NAME);
    std::os::unix::fs::symlink(exe, &link).map_err(|e| e.to_string())?;
    Ok(link)
}

struct Engine {
    process: Child,
    folder: tempfile::TempDir,
    ours: PathBuf,
}

impl Engine {
    fn start() -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("swarmlab-official-").tempdir().map_err(|e| e.to_string())?;
        let ours = link_cli(folder.path())?;

        let d = folder.path().display();
        // Give the engine an unreachable DNS server, so that pulls fail immediately instead of timing out. A private
        // `/run` isolates this engine from any other engine on the machine.
        let script = format!(
            "hostname clinode; ip link set lo up; ip addr add 10.79.0.1/24 dev lo; echo nameserver 127.0.0.1 > {d}/resolv.conf; \
             mount -t tmpfs tmpfs /run; mkdir -p /run/docker; mount --bind {d}/resolv.conf /etc/resolv.conf; \
             exec dockerd --data-root {d}/data --exec-root {d}/exec --pidfile {d}/pid -H unix://{d}/sock"
        );

        let log = std::fs::File::create(folder.path().join("log")).map_err(|e| e.to_string())?;
        let errors = log.try_clone().map_err(|e| e.to_string())?;
        let process = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", "unshare", "--net", "--mount", "--uts", "sh", "-c", &script])
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .process_group(0)
            .spawn()
            .map_err(|e| format!("cannot start dockerd: {e}"))?;
        let engine = Self { process, folder, ours };

        engine.wait_until_up()?;
        engine.create_fixtures()?;
        Ok(engine)
    }

    fn wait_until_up(&self) -> Result {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !self.official("version")?.status.success() {
            if Instant::now() > deadline {
                let log = std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
                return Err(format!("dockerd did not come up:\n{log}"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Creates the swarm, the networks and the image that the comparisons use. The image holds a few of the
    /// host's programs, and the shared libraries that `ldd` lists for them.
    fn create_fixtures(&self) -> Result {
        self.run_checked(
            "swarm init --advertise-addr 10.79.0.1 --default-addr-pool 10.90.0.0/16 && \
             for net in net-a net-b net-c; do docker network create -d overlay $net || exit 1; done && \
             tar -C / -ch bin/sh usr/bin/sleep usr/bin/cat usr/bin/echo usr/bin/ls usr/bin/head \
             $(ldd /bin/sh /usr/bin/sleep /usr/bin/ls | grep -o '/[^ ]*\\.so[^ ]*' | sort -u | sed 's|^/||') | \
             docker import -c 'CMD [\"/bin/sh\"]' -c 'ENV PATH=/bin:/usr/bin' - fixture:1",
        )?;
        Ok(())
    }

    /// Creates the services and containers that `commands.txt` refers to.
    fn populate(&self) -> Result {
        self.run_checked(
            "service create -d --name web --replicas 2 --no-resolve-image -p 8080:80 --label a=1 --env X=y \
             --constraint node.role==manager --update-delay 2s --limit-memory 64m --health-cmd true fixture:1 \
             sh -c 'i=0; while true; do echo line $i; echo err >&2; i=$((i+1)); sleep 1; done'",
        )?;
        self.run_checked("service create -d --name bad --no-resolve-image --restart-condition none fixture:1 nope")?;
        self.run_checked("service create -d --name glob --mode global --no-resolve-image fixture:1 sleep 1000")?;
        self.run_checked("run -d --name c1 -l x=y -p 9000:90 fixture:1 sleep 1000")?;
        self.run_checked("create --name c2 fixture:1 ls")?;
        // This container exits with 3 on purpose, so the command's status isn't checked.
        self.official("run --name c3 fixture:1 sh -c 'exit 3'")?;

        // Wait for the services to settle, so that lists don't change during the comparison.
        let deadline = Instant::now() + Duration::from_secs(60);
        let status_command = "service ps bad --format '{{.CurrentState}}'; docker service ls --format '{{.Replicas}}'";
        loop {
            let state = text(&self.official(status_command)?.stdout);
            let bad_has_failed = state.contains("Rejected") || state.contains("Failed");
            // `web` has two replicas, and `glob` has one task on the only node.
            if bad_has_failed && state.contains("2/2") && state.contains("1/1") {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("the services of the comparison did not settle:\n{state}"));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn shell(&self, script: &str) -> Result<Output> {
        Command::new("sh")
            .args(["-c", script])
            .env("DOCKER_HOST", format!("unix://{}/sock", self.folder.path().display()))
            .env("DOCKER_CONFIG", self.folder.path().join("config"))
            .stdin(Stdio::null())
            .output()
            .map_err(|e| e.to_string())
    }

    fn official(&self, line: &str) -> Result<Output> {
        self.shell(&format!("docker {line}"))
    }

    fn run_ours(&self, line: &str) -> Result<Output> {
        self.shell(&format!("{} {line}", self.ours.display()))
    }

    fn run_checked(&self, line: &str) -> Result<String> {
        let output = self.official(line)?;
        if !output.status.success() {
            return Err(format!("docker {line}: {}", text(&output.stderr)));
        }
        Ok(text(&output.stdout))
    }

    fn compare_command(&self, line: &str) -> Result<String> {
        let mut difference = String::new();
        // A relative time such as "5 seconds ago" may change between the two clients' runs, so try up to three times.
        for _ in 0..3 {
            let official = format_output(self.official(line)?);
            let ours = format_output(self.run_ours(line)?);
            if official == ours {
                return Ok(String::new());
            }
            difference = diff_report(&format!("docker {line}"), &official, &ours);
        }
        Ok(difference)
    }

    /// Creates and updates a service with each client, and compares the specs that the engine stores.
    /// `line` has the form `CREATE ARGUMENTS # UPDATE FLAGS`. Returns a report, which is empty if the specs agree.
    fn compare_service(&self, line: &str) -> Result<String> {
        let (create, update) = line.split_once('#').unwrap_or((line, ""));
        let official = self.stored_specs("docker", create, update)?;
        let ours = self.stored_specs(&self.ours.display().to_string(), create, update)?;
        if official == ours && !official.is_empty() {
            Ok(String::new())
        } else {
            Ok(diff_report(&format!("service create {line}"), &official, &ours))
        }
    }

    /// Creates and updates a service with the client `program`. Returns the output, with the spec after each step.
    fn stored_specs(&self, program: &str, create: &str, update: &str) -> Result<String> {
        // The engine modifies a new service when it allocates the service's ports. A `service update` that runs at
        // the same moment fails with "out of sequence", whichever CLI sends it, so retry the update.
        let print_spec = "docker service inspect -f '{{json .Spec}}' compared";
        let script = format!(
            "{program} service create -d --no-resolve-image --name compared {create} >/dev/null; {print_spec}; \
             for try in 1 2 3; do {program} service update -d --no-resolve-image {update} compared && break; done; \
             {print_spec}; docker service rm compared >/dev/null"
        );
        let output = text(&self.shell(&script)?.stdout);
        Ok(output.lines().map(sorted_env).collect::<Vec<_>>().join("\n"))
    }

    /// Runs a script line by line with each client and compares the results.
    fn compare_script(&self, script: &str) -> Result<String> {
        let run = |program: &str| lines(script).map(|line| self.run_line(program, line)).collect::<Result<Vec<_>>>();
        let official = run("docker")?;
        let ours = run(&self.ours.display().to_string())?;

        let differences = official.iter().zip(&ours).filter(|(official, ours)| official != ours);
        Ok(differences
            .map(|(official, ours)| diff_report(official.lines().next().unwrap_or(""), official, ours))
            .collect())
    }

    /// Runs one line of a script with `program` as the CLI, and describes the result.
    fn run_line(&self, program: &str, line: &str) -> Result<String> {
        // Replace the command name `docker` with the CLI under test. The `--docker` flag of `docker context` is
        // temporarily masked, so that it isn't replaced too.
        let words = line.replace("--docker ", "--\0 ").replace("docker ", &format!("{program} "));
        let output = self.shell(&words.replace('\0', "docker"))?;
        let out = text(&output.stdout);
        let err = text(&output.stderr);
        Ok(format!("{line}\nexit {:?}\n{}errors:\n{}", output.status.code(), masked(&out), masked(&err)))
    }

    /// Compares only the first and last lines of progress output, because the steps in between vary from run to run.
    fn compare_progress(&self) -> Result<String> {
        let official =
            first_and_last_lines(self.official(&create_and_scale("watched-a").replace("PROGRAM", "docker"))?);
        let program = self.ours.display().to_string();
        let ours = first_and_last_lines(self.run_ours(&create_and_scale("watched-b").replace("PROGRAM", &program))?);
        if official == ours { Ok(String::new()) } else { Ok(diff_report("service scale", &official, &ours)) }
    }
}

fn first_and_last_lines(output: Output) -> String {
    let lines: Vec<String> = text(&output.stdout).lines().skip(1).map(str::to_owned).collect();
    let mut shown: Vec<String> = lines.iter().take(4).cloned().collect();
    shown.extend(lines.iter().rev().take(2).rev().cloned());
    shown.join("\n").replace("watched-a", "watched").replace("watched-b", "watched")
}

fn create_and_scale(name: &str) -> String {
    format!(
        "service create --no-resolve-image -d --name {name} --replicas 1 --update-monitor 1s fixture:1 sleep 1000 >/dev/null; \
            PROGRAM service scale {name}=2"
    )
}

/// Replaces IDs with `ID`, because they differ on every run.
fn masked(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        let (before, word) = rest.split_at(start);
        let end = word.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(word.len());
        out.push_str(before);
        out.push_str(if is_id(&word[..end]) { "ID" } else { &word[..end] });
        rest = &word[end..];
    }
    out + rest
}

fn is_id(word: &str) -> bool {
    let hex = word.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let base36 = word.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'z'));
    // One ID in a few thousand has no digit.
    hex && matches!(word.len(), 12 | 64) || base36 && word.len() == 25
}

/// Sorts a spec's environment variables and ports, because the Docker CLI sends the variables in random order when it
/// updates a service.
fn sorted_env(spec: &str) -> String {
    let Ok(mut value) = serde_json::from_str::<serde_json::Value>(spec) else { return spec.to_owned() };
    if let Some(env) = value.pointer_mut("/TaskTemplate/ContainerSpec/Env").and_then(|env| env.as_array_mut()) {
        env.sort_by_key(|text| text.to_string());
    }
    if let Some(ports) = value.pointer_mut("/EndpointSpec/Ports").and_then(|ports| ports.as_array_mut()) {
        ports.sort_by_key(|port| port.to_string());
    }
    value.to_string()
}

/// Reports the lines that differ, each labeled with the client that printed it.
fn diff_report(title: &str, official: &str, ours: &str) -> String {
    let mut out = format!("== {title}\n");
    let official_lines: Vec<&str> = official.lines().collect();
    let our_lines: Vec<&str> = ours.lines().collect();
    for line in official_lines.iter().filter(|line| !our_lines.contains(line)).take(20) {
        out.push_str(&format!("docker: {line}\n"));
    }
    for line in our_lines.iter().filter(|line| !official_lines.contains(line)).take(20) {
        out.push_str(&format!("ours:   {line}\n"));
    }
    out
}

impl Drop for Engine {
    fn drop(&mut self) {
        let _ = self.shell(
            "docker swarm leave --force; docker ps -aq | xargs -r docker rm -f; docker volume ls -q | xargs -r docker volume rm",
        );
        let pid = nix::unistd::Pid::from_raw(self.process.id() as i32);
        let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM);
        let deadline = Instant::now() + Duration::from_secs(20);
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(50));
        }
        // Kill any remaining processes of the engine, especially containerd.
        let _ = nix::sys::signal::killpg(pid, nix::sys::signal::Signal::SIGKILL);
        let _ = self.process.wait();
    }
}
