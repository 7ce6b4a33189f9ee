//! Parses the names that course systems give to the files and folders in a download of submissions.

use super::System;

/// What a course system's name for a file or folder says about it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Label {
    /// The course system.
    pub system: System,
    /// The start of the name, which all files of one submission share.
    pub stem: String,
    /// The name of the student or group. For Blackboard, the assignment's title and the username.
    pub owner: String,
    /// The system's number for the student or group.
    pub number: String,
    /// The local time of the submission, for [`read_time`](super::read_time). Empty if the name doesn't have it.
    pub time: String,
    /// Whether the name says that the submission was late.
    pub late: bool,
    /// The student's own name for the file. Empty for a folder or a receipt.
    pub file: String,
}

impl Label {
    /// Parses a file or folder name, or returns `None` if no course system made it.
    pub fn parse(name: &str) -> Option<Self> {
        moodle(name)
            .or_else(|| blackboard(name))
            .or_else(|| brightspace(name))
            .or_else(|| anonymous_canvas(name))
            .or_else(|| canvas(name))
    }

    /// Returns whether Canvas hides the student behind a code.
    pub fn is_anonymous(&self) -> bool {
        self.number.starts_with("anon_")
    }

    fn new(system: System, stem: &str, owner: &str, number: &str, file: &str) -> Self {
        let [stem, owner, number, file] = [stem, owner, number, file].map(str::to_owned);
        Self { system, stem, owner, number, time: String::new(), late: false, file }
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `NAME_NUMBER_assignsubmission_PLUGIN[_FILE]`
fn moodle(name: &str) -> Option<Label> {
    let (stem, rest) = name.split_once("_assignsubmission_")?;
    let stem = stem.trim_end_matches('_');
    let (owner, number) = stem.rsplit_once('_').filter(|(_, number)| is_number(number)).unwrap_or((stem, ""));
    Some(Label::new(System::Moodle, stem, owner, number, rest.split_once('_').map_or("", |(_, file)| file)))
}

/// `TITLE_USERNAME_attempt_YYYY-MM-DD-HH-MM-SS[_FILE]`. Other languages translate `attempt`.
fn blackboard(name: &str) -> Option<Label> {
    const TIME: usize = "2026-10-05-21-59-00".len();
    let is_time =
        |text: &str| text.split('-').map(|part| if is_number(part) { part.len() } else { 0 }).eq([4, 2, 2, 2, 2, 2]);
    let (at, _) = name.match_indices('_').find(|(at, _)| name.get(at + 1..at + 1 + TIME).is_some_and(is_time))?;
    let (stem, rest) = name.split_at(at + 1 + TIME);
    let (owner, word) = name[..at].rsplit_once('_').filter(|(owner, _)| owner.contains('_'))?;

    let file = match rest {
        ".txt" => "",
        "" if word == "attempt" => "",
        _ => rest.strip_prefix('_')?,
    };
    Some(Label { time: stem[at + 1..].to_owned(), ..Label::new(System::Blackboard, stem, owner, "", file) })
}

/// `NUMBER-NUMBER - NAME - TIME[ - FILE]`
fn brightspace(name: &str) -> Option<Label> {
    let parts: Vec<&str> = name.splitn(4, " - ").collect();
    let [numbers, owner, time, file @ ..] = &parts[..] else { return None };
    numbers.split_once('-').filter(|(user, folder)| is_number(user) && is_number(folder))?;
    let label = Label::new(System::Brightspace, &parts[..3].join(" - "), owner, "", &file.concat());
    Some(Label { time: (*time).to_owned(), ..label })
}

/// `[LATE_]anon_CODE_ATTACHMENT_FILE`, or `[LATE_]anon_CODE_text.html` for a text entry.
fn anonymous_canvas(name: &str) -> Option<Label> {
    let on_time = name.trim_prefix("LATE_");
    let (code, rest) = on_time.strip_prefix("anon_")?.split_once('_')?;
    let file = match rest.split_once('_') {
        Some((attachment, file)) if is_number(attachment) && !file.is_empty() => file,
        None if ["text.html", "link.html"].contains(&rest) => rest,
        _ => return None,
    };

    let stem = name.strip_suffix(rest)?.trim_end_matches('_');
    let label = Label::new(System::Canvas, stem, "", &format!("anon_{code}"), file);
    (code.len() == 5).then_some(Label { late: on_time != name, ..label })
}

/// `NAME[_LATE]_USER_ATTACHMENT_FILE`, or `NAME[_LATE]_USER_text.html` for a text entry.
fn canvas(name: &str) -> Option<Label> {
    let parts: Vec<&str> = name.split('_').collect();
    let user = parts.iter().skip(1).position(|part| is_number(part))? + 1;
    let file = match &parts[user + 1..] {
        [attachment, file @ ..] if is_number(attachment) && !file.is_empty() => file.join("_"),
        [entry @ ("text.html" | "link.html")] => (*entry).to_owned(),
        _ => return None,
    };

    let late = parts[user - 1].eq_ignore_ascii_case("late") && user > 1;
    let owner = parts[..user - usize::from(late)].join("_");
    Some(Label { late, ..Label::new(System::Canvas, &parts[..=user].join("_"), &owner, parts[user], &file) })
}
