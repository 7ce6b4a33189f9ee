//! Fetches the students' Git repositories into a folder of submissions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io};

use base64::Engine as _;
use classroom::{Student, csv, sheet};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use lab_runner::output::{Kind, OutputDir};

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
    let out = OutputDir::open(out, Kind::UserFiles, &class.inputs)?;
    // Git runs in a temporary directory, so a local path must be absolute.
    let template = match template.contains(':') {
        true => template.to_owned(),
        false => std::path::absolute(template).map_err(&io)?.to_string_lossy().into_owned(),
    };

    let mut times = String::new();
    let mut unfetched = String::new();
    let mut found = 0;
    for (name, students) in repositories(class) {
        let scratch = tempfile::tempdir().map_err(&io)?;
        let git = Git { dir: scratch.path(), token };
        let ids: Vec<&str> = students.iter().map(|student| student.id.as_str()).collect();
        let batch = out.batch()?;

        match clone(&git, &template.replace("{}", &name)).and_then(|()| check_out(&git, class, &students, batch.path()))
        {
            Ok(rows) => {
                batch.commit()?;
                times.push_str(&rows);
                found += 1;
            }
            Err(FetchError::NoGit) => return Err(CliError::usage("fetching needs the program git; install it")),
            Err(FetchError::Empty) => eprintln!("no submission from {}: the repository is empty", ids.join(", ")),
            Err(FetchError::Absent(why)) => eprintln!("no submission from {}: {why}", ids.join(", ")),
            Err(FetchError::Failed(why)) => {
                eprintln!("Warning: no grade for {} until their repository can be fetched: {why}", ids.join(", "));
                let why: String = why.to_string().chars().take(200).collect();
                unfetched.extend(ids.iter().map(|id| csv::row([*id, &why])));
            }
        }
    }

    let batch = out.batch()?;
    batch.add(TIMES, times)?;
    if !unfetched.is_empty() {
        batch.add(UNFETCHED, unfetched)?;
    }
    batch.commit()?;
    Ok(found)
}

/// Groups the students by the name in their repository's URL: their group's, their login or their id.
fn repositories(class: &Class) -> BTreeMap<String, Vec<&Student>> {
    let mut repositories: BTreeMap<String, Vec<&Student>> = BTreeMap::new();
    for row in class.gradebooks.first().into_iter().flat_map(|(book, _)| &book.students) {
        let name = match &row.group {
            Some(group) => slug(group),
            None => row.login.as_ref().unwrap_or(&row.student.id).clone(),
        };
        repositories.entry(name).or_default().push(&row.student);
    }
    repositories
}

/// Turns a team's name into a slug, as GitHub Classroom does.
fn slug(name: &str) -> String {
    name.to_lowercase()
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("-")
}

enum FetchError {
    NoGit,
    /// The server answered that there is no such repository.
    Absent(io::Error),
    /// The repository has no commits.
    Empty,
    /// It is unknown what the repository holds.
    Failed(io::Error),
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

fn clone(git: &Git<'_>, url: &str) -> Result<(), FetchError> {
    let mut delays = RETRY_DELAYS.into_iter();
    while let Err(error) = git.run(&["clone", "--quiet", "--bare", "--", url, "."]) {
        match (error, delays.next()) {
            (FetchError::Failed(why), _) if is_absent(url, &why.to_string()) => return Err(FetchError::Absent(why)),
            (FetchError::Failed(_), Some(delay)) => std::thread::sleep(delay),
            (error, _) => return Err(error),
        }
    }

    match git.run(&["for-each-ref", "--count=1"])?.is_empty() {
        true => Err(FetchError::Empty),
        false => Ok(()),
    }
}

/// Returns whether a clone failed because the repository doesn't exist. Git has one exit code for all failures.
fn is_absent(url: &str, message: &str) -> bool {
    let path = url.trim_prefix("file://");
    if path.starts_with('/') {
        return [path, &format!("{path}.git")].iter().all(|path| matches!(fs::exists(path), Ok(false)));
    }
    (message.contains("fatal: repository '") && message.ends_with("' not found"))
        || message.contains("ERROR: Repository not found")
}

/// Writes a folder for each commit to grade, and returns their rows of [`TIMES`].
fn check_out(git: &Git<'_>, class: &Class, students: &[&Student], out: &Path) -> Result<String, FetchError> {
    let mut rows = String::new();
    for (suffix, Commit { hash, time }) in ["", "-late"].into_iter().zip(commits(git, class, &students[0].id)?) {
        let name = format!("{}{suffix}", students[0].file_name());
        let folder = out.join(&name);
        fs::create_dir(&folder)?;
        git.run(&["--work-tree", &folder.to_string_lossy(), "read-tree", "--reset", "-u", &hash])?;

        let ids = students.iter().map(|student| student.id.as_str());
        rows.push_str(&csv::row([name.as_str(), &time.to_string()].into_iter().chain(ids)));
    }
    Ok(rows)
}

#[derive(Clone)]
struct Commit {
    hash: String,
    time: Timestamp,
}

impl Commit {
    fn parse(line: &str) -> Option<Self> {
        let (hash, time) = line.split_once(' ')?;
        Some(Self { hash: hash.to_owned(), time: time.parse().ok()? })
    }
}

/// Returns up to two commits to grade: the last one that was on time, and then a late one.
fn commits(git: &Git<'_>, class: &Class, student: &str) -> Result<Vec<Commit>, FetchError> {
    let lateness = |commit: &Commit| class.assignment.lateness_of(student, Some(commit.time));
    // Git lists the newest commit first, so each `find` returns the latest match.
    let all = git.log(&[])?;
    let on_time = all.iter().find(|commit| lateness(commit).is_none()).cloned();

    // The commit that was on time is left out if the sheet only appeared later.
    let any_sheet = format!(":(glob,icase)**/{}", sheet::FILE);
    let sheet_changes = git.log(&[&any_sheet])?;
    let never_had_sheet = sheet_changes.is_empty();
    let had_sheet_on_time = sheet_changes.iter().any(|commit| lateness(commit).is_none());
    let mut chosen = Vec::new();
    if never_had_sheet || had_sheet_on_time {
        chosen.extend(on_time);
    }

    // Of the late commits, only those that changed the work matter, unless there would be nothing to grade.
    let attachments = files_named_in_sheet(git)?;
    let work_paths: Vec<&str> = attachments.iter().chain([&any_sheet]).map(String::as_str).collect();
    let changes = if never_had_sheet && chosen.is_empty() { all } else { git.log(&work_paths)? };

    // A commit after the cutoff is only passed on so that the student learns why there is no mark.
    let late_before_cutoff = changes.iter().find(|commit| lateness(commit).is_some_and(|late| !late.closed));
    let newest_late = changes.first().filter(|commit| lateness(commit).is_some());
    chosen.extend(late_before_cutoff.or(newest_late).cloned());
    Ok(chosen)
}

/// Returns pathspecs for the files whose names appear in the newest sheet, such as a script that it runs.
fn files_named_in_sheet(git: &Git<'_>) -> Result<Vec<String>, FetchError> {
    const MAX_FILES: usize = 100;

    let listing = git.run(&["ls-tree", "-r", "-z", "--name-only", "HEAD"])?;
    let files = listing.split_terminator('\0').map(|path| (path, path.rsplit('/').next().unwrap_or(path)));
    let Some((sheet_path, _)) = files.clone().find(|(_, name)| name.eq_ignore_ascii_case(sheet::FILE)) else {
        return Ok(Vec::new());
    };

    // A sheet that can't be read is reported when it's graded.
    let Some(text) = newest_text(git, sheet_path)? else { return Ok(Vec::new()) };
    let words: BTreeSet<&str> = text.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).collect();
    let named = files.filter(|(_, name)| words.contains(name)).take(MAX_FILES);
    Ok(named.map(|(path, _)| format!(":(literal){path}")).collect())
}

/// Returns the text of a file in the newest commit, or `None` if its size is unknown or too large.
fn newest_text(git: &Git<'_>, path: &str) -> Result<Option<String>, FetchError> {
    let object = format!("HEAD:{path}");
    let size = git.run(&["cat-file", "-s", &object]).ok().and_then(|output| output.trim().parse::<usize>().ok());
    if size.is_none_or(|bytes| bytes > classroom::limits::TEXT_BYTES) {
        return Ok(None);
    }
    git.run(&["cat-file", "-p", &object]).map(Some)
}

struct Git<'a> {
    dir: &'a Path,
    token: Option<&'a str>,
}

impl Git<'_> {
    /// Returns the commits that changed `paths`, newest first. Without paths, returns all commits.
    fn log(&self, paths: &[&str]) -> Result<Vec<Commit>, FetchError> {
        let text = self.run(&[&["log", "--first-parent", "--format=%H %cI", "HEAD", "--"], paths].concat())?;
        Ok(text.lines().filter_map(Commit::parse).collect())
    }

    /// Returns Git's output, or its own message as the error.
    fn run(&self, args: &[&str]) -> Result<String, FetchError> {
        let mut git = Command::new("git");
        // With `safe.bareRepository=explicit`, Git uses a bare repository only if it is named.
        git.current_dir(self.dir).arg("--git-dir").arg(self.dir);
        git.args(args).env("GIT_TERMINAL_PROMPT", "0").env("LC_ALL", "C").stdin(Stdio::null());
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

        let output = git.output().map_err(|error| match error.kind() {
            // A missing working directory causes the same error.
            io::ErrorKind::NotFound if self.dir.is_dir() => FetchError::NoGit,
            _ => FetchError::Failed(error),
        })?;

        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
            return Err(io::Error::other(message.replace(char::is_control, "?")).into());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_missing_directory_is_not_a_missing_git() {
        let scratch = tempfile::tempdir().unwrap();
        let gone = scratch.path().join("gone");
        let git = Git { dir: &gone, token: None };

        assert!(matches!(git.run(&["--version"]), Err(FetchError::Failed(_))));
        assert!(matches!(FetchError::from(fs::read_dir(&gone).unwrap_err()), FetchError::Failed(_)));
    }
}
