//! Decides whether an installed program is one that the tests were written for. Another one is no fault of swarmlab's, so
//! its tests skip.

use std::process::{Command, Stdio};

/// The versions of one program that the tests accept.
struct Accepted {
    program: &'static str,
    /// The argument that prints the version.
    argument: &'static str,
    /// The text before the version. It also tells the program from its namesakes, such as BusyBox's.
    prefix: &'static str,
    /// The oldest major and minor version.
    oldest: [u32; 2],
    /// The newest one, if the tests compare with the program's output.
    newest: Option<[u32; 2]>,
}

const fn since(program: &'static str, argument: &'static str, prefix: &'static str, oldest: [u32; 2]) -> Accepted {
    Accepted { program, argument, prefix, oldest, newest: None }
}

/// The oldest versions are those of Debian 12, or those that CI pins.
const ACCEPTED: [Accepted; 13] = [
    since("chromium", "--version", "Chromium ", [140, 0]),
    since("curl", "--version", "curl ", [7, 88]),
    Accepted { newest: Some([29, 99]), ..since("docker-29", "--version", "Docker version ", [29, 0]) },
    since("docker-buildx", "version", "buildx ", [0, 34]),
    since("docker-compose", "--version", "Docker Compose version ", [5, 0]),
    Accepted { newest: Some([20, 10]), ..since("dockerd", "--version", "Docker version ", [20, 10]) },
    since("git", "--version", "git version ", [2, 39]),
    since("ip", "-V", "iproute2-", [6, 1]),
    since("iptables", "--version", "iptables ", [1, 8]),
    Accepted { newest: Some([1, 0]), ..since("nft", "--version", "nftables ", [1, 0]) },
    since("openssl", "version", "OpenSSL ", [3, 0]),
    since("ping", "-V", "iputils ", [20_221_126, 0]),
    since("slirp4netns", "--version", "slirp4netns version ", [1, 2]),
];

impl Accepted {
    fn of(program: &str) -> Option<&'static Self> {
        ACCEPTED.iter().find(|accepted| accepted.program == program)
    }

    fn accepts(&self, output: &str) -> bool {
        let Some((_, version)) = output.split_once(self.prefix) else { return false };
        // conda-forge's builds of Docker's plugins don't know their versions.
        if version.starts_with("dev") || version.starts_with("v0.0.0+unknown") {
            return true;
        }

        let mut numbers = version.trim_start_matches('v').split(|c: char| !c.is_ascii_digit()).map(str::parse);
        let found = [(); 2].map(|()| numbers.next().and_then(Result::ok).unwrap_or(0));
        // A snap can't see the tests' directories.
        found >= self.oldest && self.newest.is_none_or(|newest| found <= newest) && !output.contains(" snap")
    }
}

/// Returns whether a suitable `program` is on the `PATH`.
pub(crate) fn is_usable(program: &str) -> bool {
    let Some(accepted) = Accepted::of(program) else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        return std::env::split_paths(&path).any(|directory| directory.join(program).is_file());
    };

    let output = Command::new(program).arg(accepted.argument).stdin(Stdio::null()).output();
    output.is_ok_and(|output| accepted.accepts(&String::from_utf8_lossy(&output.stdout)))
}

/// Says how to get a suitable `program`.
pub(crate) fn remedy(program: &str) -> String {
    let versions = match Accepted::of(program) {
        Some(Accepted { oldest: [major, minor], newest: None, .. }) => format!(" {major}.{minor} or newer"),
        Some(Accepted { oldest: [major, minor], .. }) => format!(" {major}.{minor}"),
        None => String::new(),
    };
    format!("install `{program}`{versions}, and put it on the PATH")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_programs_and_namesakes_are_not_accepted() {
        for (program, output, is_accepted) in [
            ("git", "git version 2.47.3", true),
            ("git", "git version 2.9.5", false),
            ("docker-compose", "Docker Compose version v5.1.0", true),
            ("docker-compose", "docker-compose version 1.29.2, build unknown", false),
            ("dockerd", "Docker version 20.10.24+dfsg1, build 5d6db84", true),
            ("dockerd", "Docker version 28.5.1, build f8215cc", false),
            ("openssl", "LibreSSL 3.8.2", false),
            ("chromium", "Chromium 150.0.1.2 snap", false),
            ("ping", "ping from iputils 20240117\n", true),
            ("ip", "", false),
        ] {
            assert_eq!(Accepted::of(program).map(|accepted| accepted.accepts(output)), Some(is_accepted), "{output}");
        }
    }
}
