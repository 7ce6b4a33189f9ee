//! Parses the class roster from a CSV export, recognising common column names in any order. Also matches submission
//! names such as `Lovelace, Ada_4711_assignsubmission_file` to students.

use lab::Diagnostic;
use serde::{Deserialize, Serialize};

use crate::{csv, limits, text};

/// One student.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Student {
    /// The student's unique id. It also determines which values this student gets for an assignment's placeholders.
    pub id: String,
    /// The full name. Empty if unknown.
    pub name: String,
    /// The last name, if the roster has a separate column for it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_name: String,
    /// The first name, if the roster has a separate column for it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub first_name: String,
    /// The email address. Empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub email: String,
}

impl Student {
    /// Creates a student who has only an id, with no name or email address.
    pub fn unknown(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    /// Returns the student's name, or their id if the name is unknown.
    pub fn shown(&self) -> &str {
        if self.name.is_empty() { &self.id } else { &self.name }
    }

    /// Returns a file name that is unique to the student and valid on every file system.
    pub fn file_name(&self) -> String {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_');
        let mut name: String = self.id.chars().take(60).map(|c| if plain(c) { c } else { '_' }).collect();
        if name != self.id || name.is_empty() {
            let digest = crate::digest::hex(&[self.id.as_bytes()]);
            name.push('-');
            name.push_str(digest.get(..8).unwrap_or_default());
        }
        name
    }
}

/// The students of a class, in the roster's order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// The students, whose ids are unique.
    pub students: Vec<Student>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Id,
    Name,
    First,
    Last,
    Email,
}

/// The recognised column names, in lowercase and without spaces. If several match, the earliest in this list wins.
const COLUMNS: &[(Column, &[&str])] = &[
    (
        Column::Id,
        &[
            "id",
            "identifier",
            "studentid",
            "studentnumber",
            "sid",
            "username",
            "user",
            "login",
            "sisloginid",
            "loginid",
            "sisuserid",
            "orgdefinedid",
            "idnumber",
            "githubusername",
            "matriculationnumber",
            "matrikelnummer",
            "matrikelnr",
            "kennung",
        ],
    ),
    (Column::Name, &["name", "fullname", "student", "studentname", "displayname", "vollständigername"]),
    (Column::First, &["firstname", "givenname", "forename", "vorname", "prénom", "nombre"]),
    (Column::Last, &["lastname", "surname", "familyname", "nachname", "familienname", "nom", "apellidos"]),
    (Column::Email, &["email", "emailaddress", "mail", "emailadresse", "correo"]),
];

impl Roster {
    /// Parses a roster. Invalid rows are reported and skipped.
    pub fn read(file: &str, bytes: &[u8]) -> (Self, Vec<Diagnostic>) {
        match text::decode(file, bytes) {
            Ok(text) => Self::read_text(file, &text),
            Err(error) => (Self::default(), vec![error]),
        }
    }

    fn read_text(file: &str, text: &str) -> (Self, Vec<Diagnostic>) {
        let (rows, mut found) = csv::read(file, text);
        let mut roster = Self::default();
        let Some((head, rows)) = rows.split_first() else { return (roster, found) };
        let plain = |cell: &String| cell.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect();
        let heads: Vec<String> = head.cells.iter().map(plain).collect();
        let field = |column| {
            let names = COLUMNS.iter().find(|(c, _)| *c == column).map_or(&[][..], |(_, names)| names);
            names.iter().find_map(|name| heads.iter().position(|head| head == name))
        };
        let email = field(Column::Email);
        let Some(id) = field(Column::Id).or(email) else {
            let heads = text::cut(&head.cells.join("`, `"), 200);
            let expected = "a header row with `id`, and optionally `name` and `email`";
            found.push(Diagnostic::new(
                file,
                head.line,
                format!("the header row has no id column; its columns are `{heads}`"),
                expected,
            ));
            return (roster, found);
        };
        let (name, first, last) = (field(Column::Name), field(Column::First), field(Column::Last));
        let mut lines: std::collections::BTreeMap<String, usize> = std::collections::BTreeMap::new();
        for row in rows {
            let cell = |column: Option<usize>| column.and_then(|at| row.cells.get(at)).cloned().unwrap_or_default();
            let mut student = Student {
                id: cell(Some(id)),
                name: cell(name),
                last_name: cell(last),
                first_name: cell(first),
                email: cell(email),
            };
            if student.name.is_empty() {
                student.name = format!("{} {}", student.first_name, student.last_name).trim().to_owned();
            }
            let cells = [&student.id, &student.name, &student.email];
            if student.id.is_empty() {
                let found_here = format!("the student `{}` has no id", text::cut(student.shown(), 60));
                found.push(Diagnostic::new(
                    file,
                    row.line,
                    found_here,
                    "an id, which is needed to match submissions to the student",
                ));
            } else if cells
                .iter()
                .any(|cell| cell.chars().count() > limits::NAME_CHARS || cell.chars().any(char::is_control))
            {
                let expected = format!("at most {} characters, on one line", limits::NAME_CHARS);
                found.push(Diagnostic::new(
                    file,
                    row.line,
                    "an id, name or email address is too long or contains control characters",
                    expected,
                ));
            } else if let Some(first) = lines.get(&student.id.to_lowercase()) {
                let found_here = format!("duplicate id `{}` (first used on line {first})", student.id);
                found.push(Diagnostic::new(
                    file,
                    row.line,
                    found_here,
                    "a unique id for each student; this row is ignored",
                ));
            } else if roster.students.len() == limits::STUDENTS {
                let text = format!("more than {} students", limits::STUDENTS);
                found.push(Diagnostic::new(file, row.line, text, "a smaller roster; split the class into groups"));
                break;
            } else {
                lines.insert(student.id.to_lowercase(), row.line);
                roster.students.push(student);
            }
        }
        (roster, found)
    }

    /// Returns the student with this id or email address, ignoring case.
    pub fn find(&self, id: &str) -> Option<&Student> {
        let same = |field: &str| !field.is_empty() && field.to_lowercase() == id.to_lowercase();
        let all = || self.students.iter();
        all().find(|student| same(&student.id)).or_else(|| all().find(|student| same(&student.email)))
    }

    /// Returns the student whose id, email address or name appears in a file or folder name, or `None` if there is no
    /// unique match.
    pub fn named_in(&self, name: &str) -> Option<&Student> {
        if let Some(student) = self.find(name.split('.').next().unwrap_or(name)) {
            return Some(student);
        }
        let normalized = normalize_words(name);
        let mut best: Option<(&Student, usize)> = None;
        let mut ambiguous = false;
        for student in &self.students {
            let (first, last) = (&student.first_name, &student.last_name);
            // Try each way of writing a name: `lovelaceada` in Canvas, `Ada Lovelace` in Moodle, and `Lovelace, Ada` in
            // other course management systems.
            let keys = [
                student.id.clone(),
                student.email.clone(),
                student.email.split('@').next().unwrap_or_default().to_owned(),
                student.name.clone(),
                format!("{last} {first}"),
                format!("{last}{first}"),
                student.name.split_whitespace().rev().collect::<Vec<_>>().join(" "),
                student.name.split_whitespace().rev().collect(),
            ];
            // Don't search the file name for a short numeric id. It could match an unrelated number, such as a
            // participant number, a submission number or a date.
            let is_distinctive =
                |key: &&String| key.len() > 2 && (key.len() > 4 || key.contains(|c: char| !c.is_ascii_digit()));
            let keys = keys.iter().filter(is_distinctive).map(|key| normalize_words(key));
            let length =
                keys.filter(|key| key.len() > 2 && normalized.contains(key.as_str())).map(|key| key.len()).max();
            match (length, best) {
                (Some(length), Some((_, best_length))) if length == best_length => ambiguous = true,
                (Some(length), best_length) if best_length.is_none_or(|(_, best_length)| length > best_length) => {
                    (best, ambiguous) = (Some((student, length)), false);
                }
                _ => {}
            }
        }
        best.filter(|_| !ambiguous).map(|(student, _)| student)
    }
}

/// Lowercases the words and puts a single space before, between and after them, so that a substring search only matches
/// whole words.
fn normalize_words(text: &str) -> String {
    let plain: String = text.chars().map(|c| if c.is_alphanumeric() { c } else { ' ' }).collect();
    let words: Vec<&str> = plain.split_whitespace().collect();
    format!(" {} ", words.join(" ").to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOODLE: &str = "First name,Last name,ID number,Email address\nAda,Lovelace,al1,ada@uni.example\nBob,Ng,bn2,bob@uni.example\nAda,Ng,an3,ada.ng@uni.example\n";

    fn ids(roster: &Roster) -> Vec<&str> {
        roster.students.iter().map(|student| student.id.as_str()).collect()
    }

    #[test]
    fn columns_are_found_by_their_names_in_any_order() {
        let (roster, found) = Roster::read("roster.csv", MOODLE.as_bytes());
        assert_eq!((found, ids(&roster)), (vec![], vec!["al1", "bn2", "an3"]));
        assert_eq!(roster.students.first().map(Student::shown), Some("Ada Lovelace"));
        let (roster, _) = Roster::read("roster.csv", "E-Mail;Nachname;Vorname\nzoe@x;Müller;Zoë\n".as_bytes());
        assert_eq!(ids(&roster), ["zoe@x"]);
    }

    #[test]
    fn invalid_rows_are_reported_and_skipped() {
        let (roster, found) = Roster::read("roster.csv", b"id,name\na,Ada\n,Bob\nA,Eve\nc,Cy\n");
        assert_eq!(ids(&roster), ["a", "c"]);
        let lines: Vec<_> = found.iter().map(|d| (d.line, d.found.as_str())).collect();
        assert_eq!(lines, [(3, "the student `Bob` has no id"), (4, "duplicate id `A` (first used on line 2)")]);
        let (_, found) = Roster::read("roster.csv", b"colour,size\nred,1\n");
        assert_eq!(
            found.first().map(|d| d.found.as_str()),
            Some("the header row has no id column; its columns are `colour`, `size`")
        );
    }

    #[test]
    fn file_names_are_matched_to_students() {
        let (roster, _) = Roster::read("roster.csv", MOODLE.as_bytes());
        let matched_id = |name| roster.named_in(name).map(|student| student.id.as_str());
        assert_eq!(matched_id("Ada Lovelace_4711_assignsubmission_file_"), Some("al1"));
        assert_eq!(matched_id("lovelaceada_LATE_12_34_sheet.md"), Some("al1"));
        assert_eq!(matched_id("Ng, Ada - 5 October"), Some("an3"));
        assert_eq!(matched_id("orchestration-1-bn2"), Some("bn2"));
        assert_eq!(matched_id("bob@uni.example.zip"), Some("bn2"));
        assert_eq!(matched_id("bn21.zip"), None);
        assert_eq!(matched_id("somebody.zip"), None);
        let (numbers, _) = Roster::read("roster.csv", b"id,name\n12,Ada Lovelace\n1234567,Bob Ng\n");
        let matched_id = |name| numbers.named_in(name).map(|student| student.id.as_str());
        assert_eq!(
            (matched_id("12.zip"), matched_id("Cy Twombly_12_file"), matched_id("1234567-late.md")),
            (Some("12"), None, Some("1234567"))
        );
    }

    #[test]
    fn student_file_names_are_safe_and_unique() {
        let name = |id: &str| Student::unknown(id).file_name();
        assert_eq!(name("ada-1"), "ada-1");
        assert!(name("../../etc").starts_with("______etc-"));
        assert_ne!(name("Ada"), name("ada"));
        assert_ne!(name("a/b"), name("a:b"));
    }
}
