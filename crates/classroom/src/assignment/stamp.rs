//! What an answer sheet records about the handout that it came from.

use crate::files::shown;

/// The releases that didn't record their number, each with words that only it wrote into every sheet.
const INSTRUCTIONS: [(&str, &str); 2] = [
    ("0.1.0", "Write the commands that solve an exercise into its block"),
    ("0.2.0", "Write the commands that solve each exercise in its block"),
];

/// The header lines that identify a sheet's task. A student can edit them, so they are claims.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Stamp {
    /// The release of swarmlab that last wrote the sheet.
    pub release: Option<String>,
    /// The edition of the assignment.
    pub edition: Option<String>,
    /// The id of the student whom the handout was made for.
    pub variant: Option<String>,
    /// The release that made the handout, if it is one that didn't freeze assignments.
    pub handed_out_by: Option<&'static str>,
}

impl Stamp {
    /// Reads the header of a sheet.
    pub fn read(sheet: &str) -> Self {
        // The header is one list. The teacher's introduction follows it, and may have lines that look the same.
        let head = head_lines(sheet);
        let list = head.clone().skip_while(|line| !is_field(line)).take_while(|line| !line.trim().is_empty());

        Self {
            release: field(list.clone(), "release").map(shown),
            edition: field(head, "edition").map(shown),
            variant: field(list, "variant").map(str::to_owned),
            handed_out_by: INSTRUCTIONS.iter().find(|(_, words)| sheet.contains(words)).map(|(release, _)| *release),
        }
    }

    /// Returns the sheet's release, unless it is this one or an earlier one.
    pub(crate) fn unknown_release(&self) -> Option<&str> {
        let own = numbers(super::RELEASE);
        self.release.as_deref().filter(|release| numbers(release).is_none() || numbers(release) > own)
    }
}

/// Returns the lines of a sheet above its first exercise.
pub(super) fn head_lines(sheet: &str) -> impl Iterator<Item = &str> + Clone {
    sheet.lines().take_while(|line| !line.starts_with("## ") && !line.starts_with("```"))
}

fn is_field(line: &str) -> bool {
    head_key(line).is_some_and(|(key, _)| ["assignment", "edition", "release", "variant", "student"].contains(&&*key))
}

/// Splits a header line into its lowercased key and its value.
pub(super) fn head_key(line: &str) -> Option<(String, &str)> {
    let (key, value) = line.split_once(':')?;
    Some((key.trim_matches(|c: char| c.is_whitespace() || "-*|`_".contains(c)).to_lowercase(), value))
}

fn field<'t>(lines: impl Iterator<Item = &'t str>, name: &str) -> Option<&'t str> {
    let (_, value) = lines.filter_map(head_key).find(|(key, _)| key == name)?;
    let quoted = value.split('`').nth(1);
    let value = quoted.unwrap_or_else(|| value.trim_matches(|c: char| c.is_whitespace() || "*|_".contains(c)));
    Some(value.trim()).filter(|value| !value.is_empty())
}

fn numbers(release: &str) -> Option<Vec<u32>> {
    release.split(['-', '+']).next()?.split('.').map(|number| number.parse().ok()).collect()
}
