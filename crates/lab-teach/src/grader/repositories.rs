//! Fetches the students' Git repositories into a folder of submissions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io};

use base64::Engine as _;
use classroom::{Student, csv, sheet};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::error::CliError;

use super::download::{TIMES, UNFETCHED};

/// The pause before each new attempt to clone a repository.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

/// Clones each student's repository from `template`, a URL with `{}` for the student's or group's name, and lists the times in
/// `submitted.csv`. `token` gives read access over HTTPS. Returns how many repositories were found. Those that
/// may exist but couldn't be fetched are listed in `unfetched.csv`, so that their students get no zero.
///
/// A student gets one submission for the last commit before their deadline, and one for the last late commit that changed the
/// sheet. A later commit therefore can't erase a mark.
pub fn fetch(class: &Class, template: &str, token: Option<&str>, out: &Path) -> Result<usize, CliError> {
    if !template.contains("{}") {
        return Err(CliError::usage(
            "the URL needs `{}` where the student's name goes, as in https://example.edu/week-3-{}.git",
        ));
    }
    if fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::usage(format!(
            "{} isn't empty; remove it, or choose another folder with --out",
            out.display()
        )));
    }
    let io = CliError::io("cannot fetch the repositories");
    fs::create_dir_all(out).map_err(&io)?;
    let out = out.canonicalize().map_err(&io)?;
    // Git runs in a temporary directory, so a local path must be absolute.
    let template = match template.contains(':') {
        true => template.to_owned(),
        false => std::path::absolute(template).map_err(&io)?.to_string_lossy().into_owned(),
    };
    let mut repositories: BTreeMap<String, Vec<&Student>> = BTreeMap::new();
    for row in class.gradebooks.first().into_iter().flat_map(|(book, _)| &book.students) {
        // GitHub Classroom turns a team's name into a slug.
        let slug = |name: &String| {
            name.to_lowercase()
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .filter(|part| !part.is_empty())
                .collect::<Vec<_>>()
                .join("-")
        };
        let name = row.group.as_ref().map(slug).or(row.login.clone()).unwrap_or_else(|| row.student.id.clone());
        repositories.entry(name).or_default().push(&row.student);
    }

    let mut times = String::new();
    let mut unfetched = String::new();
    let mut found = 0;
    for (name, students) in repositories {
        let scratch = tempfile::tempdir().map_err(&io)?;
        let git = Git { dir: scratch.path(), token };
        let ids: Vec<&str> = students.iter().map(|student| student.id.as_str()).collect();

        match clone(&git, &template.replace("{}", &name)).and_then(|()| check_out(&git, class, &students, &out)) {
            Ok(rows) => {
                times.push_str(&rows);
                found += 1;
            }
            Err(FetchError::NoGit) => return Err(CliError::usage("fetching needs the program git; install it")),
            Err(FetchError::Absent(why)) => eprintln!("no submission from {}: {why}", ids.join(", ")),
            Err(FetchError::Failed(why)) => {
                eprintln!("Warning: no grade for {} until their repository can be fetched: {why}", ids.join(", "));
                let why: String = why.chars().take(200).collect();
                unfetched.extend(ids.iter().map(|id| csv::row([*id, &why])));
            }
        }
    }

    fs::write(out.join(TIMES), times).map_err(&io)?;
    if !unfetched.is_empty() {
        fs::write(out.join(UNFETCHED), unfetched).map_err(&io)?;
    }
    Ok(found)
}

enum FetchError {
    NoGit,
    /// The server answered that there is no such repository, or the repository has no commits.
    Absent(String),
    /// It is unknown what the repository holds.
    Failed(String),
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::NoGit } else { Self::Failed(error.to_string()) }
    }
}

fn clone(git: &Git<'_>, url: &str) -> Result<(), FetchError> {
    let mut delays = RETRY_DELAYS.into_iter();
    while let Err(error) = git.run(&["clone", "--quiet", "--bare", "--", url, "."]) {
        match (FetchError::from(error), delays.next()) {
            (FetchError::Failed(why), _) if is_absent(url, &why) => return Err(FetchError::Absent(why)),
            (FetchError::Failed(_), Some(delay)) => std::thread::sleep(delay),
            (error, _) => return Err(error),
        }
    }

    match git.run(&["for-each-ref", "--count=1"])?.is_empty() {
        true => Err(FetchError::Absent("the repository is empty".into())),
        false => Ok(()),
    }
}

/// Returns whether a clone failed because the repository doesn't exist. Git has one exit code for all failures.
fn is_absent(url: &str, message: &str) -> bool {
    let path = url.strip_prefix("file://").unwrap_or(url);
    if path.starts_with('/') {
        return [path, &format!("{path}.git")].iter().all(|path| matches!(fs::exists(path), Ok(false)));
    }
    (message.contains("fatal: repository '") && message.ends_with("' not found"))
        || message.contains("ERROR: Repository not found")
}

/// Writes a folder for each commit to grade, and returns their rows of [`TIMES`]. After an error, no folder is left.
fn check_out(git: &Git<'_>, class: &Class, students: &[&Student], out: &Path) -> Result<String, FetchError> {
    let staging = tempfile::tempdir_in(out)?;
    let mut rows = String::new();
    for (suffix, (commit, time)) in ["", "-late"].into_iter().zip(commits(git, class, &students[0].id)?) {
        let name = format!("{}{suffix}", students[0].file_name());
        let folder = staging.path().join(&name);
        fs::create_dir(&folder)?;
        git.run(&["--work-tree", &folder.to_string_lossy(), "read-tree", "--reset", "-u", &commit])?;

        let ids = students.iter().map(|student| student.id.as_str());
        rows.push_str(&csv::row([name.as_str(), &time.to_string()].into_iter().chain(ids)));
    }

    for entry in fs::read_dir(staging.path())? {
        let entry = entry?;
        fs::rename(entry.path(), out.join(entry.file_name()))?;
    }
    Ok(rows)
}

/// Returns the commits to grade, oldest first.
fn commits(git: &Git<'_>, class: &Class, student: &str) -> io::Result<Vec<(String, Timestamp)>> {
    let log = |paths: &[&str]| {
        let parse =
            |line: &str| line.split_once(' ').and_then(|(commit, time)| Some((commit.to_owned(), time.parse().ok()?)));
        let text = git.run(&[&["log", "--first-parent", "--format=%H %cI", "HEAD", "--"], paths].concat())?;
        io::Result::Ok(text.lines().filter_map(parse).collect::<Vec<(String, Timestamp)>>())
    };
    let lateness = |time: &Timestamp| class.assignment.lateness_of(student, Some(*time));
    let on_time = log(&[])?.into_iter().find(|(_, time)| lateness(time).is_none());
    let changes = log(&[&format!(":(glob,icase)**/{}", sheet::FILE)])?;
    let late: Vec<_> = if changes.is_empty() && on_time.is_none() { log(&[])? } else { changes };
    // A commit after the cutoff is only passed on so that the student learns why there is no mark.
    let accepted = late.iter().find(|(_, time)| lateness(time).is_some_and(|late| !late.closed));
    let refused = late.first().filter(|(_, time)| lateness(time).is_some());
    let had_sheet = late.is_empty() || late.iter().any(|(_, time)| lateness(time).is_none());
    Ok(on_time.filter(|_| had_sheet).into_iter().chain(accepted.or(refused).cloned()).collect())
}

struct Git<'a> {
    dir: &'a Path,
    token: Option<&'a str>,
}

impl Git<'_> {
    /// Returns Git's output, or its own message as the error.
    fn run(&self, args: &[&str]) -> io::Result<String> {
        let mut git = Command::new("git");
        git.current_dir(self.dir).args(args).env("GIT_TERMINAL_PROMPT", "0").env("LC_ALL", "C").stdin(Stdio::null());
        if let Some(token) = self.token {
            // In the URL or an argument, the token would appear in messages and process lists.
            let header = format!(
                "Authorization: Basic {}",
                base64::engine::general_purpose::STANDARD.encode(format!("oauth2:{token}"))
            );
            git.envs([
                ("GIT_CONFIG_COUNT", "1"),
                ("GIT_CONFIG_KEY_0", "http.extraHeader"),
                ("GIT_CONFIG_VALUE_0", &header),
            ]);
        }
        let output = git.output()?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(io::Error::other(
                String::from_utf8_lossy(&output.stderr)
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
                    .replace(char::is_control, "?"),
            )),
        }
    }
}
