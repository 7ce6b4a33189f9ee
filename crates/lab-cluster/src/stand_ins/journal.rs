//! Reads a daemon's log as journal entries, and formats them as `journalctl` does.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use lab_sandbox::service::{BOOTED, LOG_SOURCE};

/// Syslog's priorities, from the most urgent.
pub const PRIORITIES: [&str; 8] = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];
const ERR: usize = 3;
const WARNING: usize = 4;
const INFO: usize = 6;

/// A line of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub time: Timestamp,
    /// When the node last booted before it.
    pub boot: Timestamp,
    pub is_from_init: bool,
    pub message: String,
}

impl Entry {
    /// Returns the index in [`PRIORITIES`]. As on a real host, all of the daemon's lines have `info`, whatever their level.
    pub fn priority(&self) -> usize {
        match self.is_from_init {
            true if self.message.starts_with("Failed") => ERR,
            true if self.message.contains("Failed") || self.message.contains("Main process exited") => WARNING,
            _ => INFO,
        }
    }
}

/// Turns lines into entries. It remembers the last time, because a daemon's fatal error has none of its own.
#[derive(Debug, Default)]
pub struct Parser {
    time: Timestamp,
    /// The times of the boots so far.
    pub boots: Vec<Timestamp>,
}

impl Parser {
    /// Parses the next lines of the log.
    pub fn parse(&mut self, text: &str) -> Vec<Entry> {
        text.lines().filter_map(|line| self.parse_line(line)).collect()
    }

    fn parse_line(&mut self, line: &str) -> Option<Entry> {
        let first_word = line.split(' ').next().unwrap_or_default();
        let stamp = first_word.trim_start_matches("time=").trim_matches('"');
        self.time = stamp.parse().unwrap_or(self.time);

        let from_init = line[first_word.len()..].strip_prefix(LOG_SOURCE);
        if from_init == Some(BOOTED) {
            self.boots.push(self.time);
            return None;
        }

        // A container's or a service's name can put anything in a line.
        let message = from_init.unwrap_or(line).replace(char::is_control, " ");
        let boot = self.boots.last().copied().unwrap_or_default();
        Some(Entry { time: self.time, boot, is_from_init: from_init.is_some(), message })
    }
}

/// A value of `journalctl --output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Output {
    Short,
    ShortIso,
    ShortPrecise,
    Cat,
}

/// How a node shows entries and times.
pub struct Printer {
    pub host: String,
    pub zone: TimeZone,
}

impl Printer {
    /// Uses this node's name and time zone.
    pub fn of_node() -> Self {
        let zone = std::fs::read("/etc/localtime").ok().and_then(|rules| TimeZone::tzif("local", &rules).ok());
        let host = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        Self { host, zone: zone.unwrap_or(TimeZone::UTC) }
    }

    pub fn entry(&self, entry: &Entry, output: Output) -> String {
        let format = match output {
            Output::Short => "%b %d %H:%M:%S",
            Output::ShortIso => "%Y-%m-%dT%H:%M:%S%:z",
            Output::ShortPrecise => "%b %d %H:%M:%S%.6f",
            Output::Cat => return entry.message.clone(),
        };
        // The daemon has no PID among the node's processes, so none is shown.
        let source = if entry.is_from_init { "systemd[1]" } else { "dockerd" };
        let time = entry.time.to_zoned(self.zone.clone());
        format!("{} {} {source}: {}", time.strftime(format), self.host, entry.message)
    }

    /// Formats a time such as `Sun 2027-01-03 13:32:33 UTC`.
    pub fn time(&self, time: Timestamp) -> String {
        time.to_zoned(self.zone.clone()).strftime("%a %Y-%m-%d %H:%M:%S %Z").to_string()
    }
}

/// Returns the ID that stands for the boot at this time.
pub fn boot_id(boot: Timestamp) -> String {
    use sha2::Digest;
    let mut id = hex::encode(sha2::Sha256::digest(boot.as_nanosecond().to_be_bytes()));
    id.truncate(32);
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "2027-01-03T09:00:00.000000001Z systemd: The node has booted.\n\
        time=\"2027-01-03T09:00:05.5Z\" level=error msg=\"a \x1b[2J systemd: b\"\n\
        unable to configure the Docker daemon\n\
        2027-01-03T09:00:06.000000000Z systemd: Failed to start docker.service - Docker.\n";

    #[test]
    fn lines_get_a_time_a_source_and_a_priority() {
        let printer = Printer { host: "worker1".into(), zone: TimeZone::fixed(jiff::tz::offset(9)) };
        let entries = Parser::default().parse(LOG);
        assert_eq!(
            Vec::from_iter(entries.iter().map(|entry| printer.entry(entry, Output::Short))),
            [
                "Jan 03 18:00:05 worker1 dockerd: time=\"2027-01-03T09:00:05.5Z\" level=error msg=\"a  [2J systemd: b\"",
                "Jan 03 18:00:05 worker1 dockerd: unable to configure the Docker daemon",
                "Jan 03 18:00:06 worker1 systemd[1]: Failed to start docker.service - Docker.",
            ]
        );
        assert_eq!(Vec::from_iter(entries.iter().map(Entry::priority)), [INFO, INFO, ERR]);
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            rng_seed: proptest::test_runner::RngSeed::Fixed(97),
            failure_persistence: None,
            ..Default::default()
        })]

        #[test]
        fn any_text_gives_entries_without_control_characters(text in "(\\PC|[\n\r\t\x1b ]|time=\"| systemd: ){0,40}") {
            let entries = Parser::default().parse(&text);
            proptest::prop_assert!(entries.iter().all(|entry| !entry.message.contains(char::is_control)));
        }
    }
}
