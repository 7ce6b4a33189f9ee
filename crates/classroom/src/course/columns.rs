//! Finds a roster's header row and the meaning of its columns.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use encoding_rs::Encoding;

use super::System;
use super::worksheet::StateColumns;
use crate::csv::Row;
use crate::text::{cut, words};

/// How many rows may stand above the header row.
const MAX_TITLE_ROWS: usize = 30;

/// The `[roster]` table of an assignment, for a roster that swarmlab can't interpret by itself.
#[derive(Debug, Clone, Default)]
pub struct RosterFormat {
    /// The roster's file name in the assignment folder, if it isn't `roster.csv` or `roster.xlsx`.
    pub file: Option<String>,
    pub(crate) encoding: Option<&'static Encoding>,
    /// The headers that the teacher named, by their keys in `[roster]`.
    pub(crate) columns: BTreeMap<&'static str, String>,
}

impl RosterFormat {
    /// Returns the format of a table whose first column identifies the students, whatever its header.
    pub fn by_first_column() -> Self {
        Self { columns: [("id", "1".to_owned())].into(), ..Self::default() }
    }
}

/// The recognized headers for each key in `[roster]`. If several match, the earliest wins. The order of the ids must not
/// change, because a student's id determines their variant.
const HEADERS: &[(&str, &str)] = &[
    (
        "id",
        "id identifier studentid studentnumber sid username user login sisloginid loginid sisuserid orgdefinedid idnumber \
         githubusername matriculationnumber matrikelnummer matrikelnr kennung \
         userid netid studentno rollnumber rollno matrikel matrnr benutzername anmeldename idnummer benutzerkennung \
         학번 학생번호 아이디 사용자아이디 사용자id 사용자명 로그인id 식별자 id번호 学籍番号 学生番号 学号 學號 用户名 \
         identifiant numeroetudiant numerodetudiant numerodidentification nomdutilisateur identificador matricula numerodeid \
         nombredeusuario usuario matricola studentnummer gebruikersnaam numerindeksu nralbumu логин",
    ),
    (
        "name",
        "name fullname student studentname displayname vollstandigername 이름 성명 학생명 학생이름 전체이름 氏名 名前 姓名 \
         nomcomplet nombrecompleto nomecompleto volledigenaam naam imieinazwisko фио",
    ),
    ("first_name", "firstname givenname forename vorname prenom nombre nome voornaam imie имя 名"),
    (
        "last_name",
        "lastname surname familyname nachname familienname nom apellidos apellido nomdefamille cognome sobrenome achternaam \
         nazwisko фамилия 성 姓",
    ),
    (
        "email",
        "email emailaddress mail emailadresse correo mailadresse 이메일 이메일주소 전자우편 메일 メール メールアドレス 邮箱 电子邮件 \
         電子郵件 courriel adressedecourriel adresseemail correoelectronico direcciondecorreo indirizzoemail enderecodeemail \
         emailadres почта",
    ),
];

/// The header of the group column in Moodle's worksheet, in each language.
const MOODLE_GROUP: [&str; 12] =
    ["group", "gruppe", "groupe", "grupo", "gruppo", "groep", "grupa", "группа", "グループ", "小组", "그룹", "모둠"];

/// Each recognized header's key and rank.
static KNOWN: LazyLock<BTreeMap<&str, (&str, usize)>> = LazyLock::new(|| {
    let ranked = |(key, names): &(&'static str, &'static str)| {
        names.split_whitespace().enumerate().map(|(rank, name)| (name, (*key, rank))).collect::<Vec<_>>()
    };
    HEADERS.iter().flat_map(ranked).collect()
});

fn plain(header: &str) -> String {
    words(&cut(header, 200)).concat()
}

/// Returns a header's key and rank. A bilingual header such as `학번 (ID)` ranks below all others.
fn meaning(header: &str) -> Option<(&'static str, usize)> {
    if let Some(known) = KNOWN.get(plain(header).as_str()) {
        return Some(*known);
    }

    let (first, second) =
        header.split_once('(').filter(|(_, second)| !second.starts_with(|c: char| c.is_ascii_digit()))?;
    let (key, rank) = KNOWN.get(plain(first).as_str()).filter(|_| !plain(second).is_empty())?;
    Some((*key, rank + KNOWN.len()))
}

pub(super) fn is_known_header(header: &str) -> bool {
    meaning(header).is_some()
}

/// Returns the index of the row with the most recognized headers, and their number.
pub(super) fn find_header(rows: &[Row], format: &RosterFormat) -> Option<(usize, usize)> {
    let is_known =
        |cell: &&String| is_known_header(cell) || format.columns.values().any(|name| plain(name) == plain(cell));
    let scores = rows.iter().take(MAX_TITLE_ROWS).map(|row| row.cells.iter().filter(is_known).count());
    scores.enumerate().filter(|(_, score)| *score > 0).min_by_key(|(at, score)| (usize::MAX - score, *at))
}

/// The positions of the columns in Moodle's grading worksheet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoodleColumns {
    /// The grade, which the maximum grade follows. `None` if the assignment is graded on a scale or not at all.
    pub grade: Option<usize>,
    /// When the submission was last modified.
    pub submitted: usize,
    /// The feedback comments, if the assignment has them.
    pub feedback: Option<usize>,
}

impl MoodleColumns {
    /// Recognizes the worksheet by its structure, because its headers are in the teacher's language.
    fn find(header: &[String], rows: &[Row]) -> Option<Self> {
        // The times of submission and of grading have the same header up to a parenthesis.
        let stem = |at: usize| Some(header.get(at)?.split_once(['(', '（'])?.0.trim());
        let graded = (1..header.len()).rev().find(|at| stem(*at).is_some())?;
        let submitted = (1..graded).find(|at| stem(*at) == stem(graded))?;
        let first = rows.first()?;
        if !rows.iter().all(|row| row.cells.first().and_then(|cell| participant(cell)).is_some()) {
            return None;
        }

        // The grade stands before the maximum, which is the same number in every row.
        let is_maximum = |at: &usize| {
            let same = |cell| rows.iter().all(|row| row.cells.get(*at) == Some(cell));
            first.cells.get(*at).is_some_and(|cell| cell.replace(',', ".").parse::<f64>().is_ok() && same(cell))
        };
        let grade = (3..submitted).rev().find(is_maximum).map(|maximum| maximum - 1);
        Some(Self { grade, submitted, feedback: Some(graded + 1).filter(|at| *at < header.len()) })
    }
}

/// Returns the number in one of Moodle's identifiers, such as `Participant 12` or `Teilnehmer/in12`.
pub(crate) fn participant(cell: &str) -> Option<&str> {
    let prefix = cell.trim_end_matches(|c: char| c.is_ascii_digit());
    cell.get(prefix.len()..).filter(|number| !number.is_empty() && !prefix.is_empty())
}

/// The meaning of a roster's columns.
#[derive(Debug, Clone, Default)]
pub(super) struct Columns {
    /// Every column that identifies a student, best first.
    pub ids: Vec<usize>,
    pub name: Option<usize>,
    pub first: Option<usize>,
    pub last: Option<usize>,
    pub email: Option<usize>,
    pub group: Option<usize>,
    /// The login that names a student's repository.
    pub login: Option<usize>,
    pub system: Option<System>,
    pub moodle: Option<MoodleColumns>,
    pub state: Option<StateColumns>,
}

/// What is wrong with a header row.
#[derive(Debug, thiserror::Error)]
pub(super) enum HeaderError {
    #[error("there is no column `{name}`, which [roster] names as `{key}`")]
    NoSuchColumn { name: String, key: &'static str },
    #[error("columns {0} and {1} could both be the id")]
    TwoIds(usize, usize),
    #[error("the header row has no id column")]
    NoId,
}

impl Columns {
    /// Interprets a header row.
    pub fn read(cells: &[String], rows: &[Row], format: &RosterFormat) -> Result<Self, HeaderError> {
        let header = Header::new(cells, rows, format);
        let moodle = MoodleColumns::find(cells, rows);
        let state = moodle.map(|moodle| StateColumns::find(cells, rows, moodle.submitted));
        let system = if moodle.is_some() { Some(System::Moodle) } else { header.system() };

        let mut ids = Vec::from_iter(header.column("id")?);
        ids.extend(header.candidates("id").into_iter().map(|(_, at)| at));
        let mut name = header.column("name")?;

        // In every language, Moodle's worksheet starts with an identifier and, unless it is anonymous, the name.
        if let Some(state) = state {
            const ID_COLUMN: usize = 0;
            const NAME_COLUMN: usize = 1;
            ids.push(ID_COLUMN);

            let has_room_for_name = cells.len() > 8;
            let is_unclaimed = |column: usize| header.meanings[column].is_none() && state.status != Some(column);
            if has_room_for_name && is_unclaimed(NAME_COLUMN) {
                name.get_or_insert(NAME_COLUMN);
            }
        }

        let columns = Self {
            ids,
            name,
            first: header.column("first_name")?,
            last: header.column("last_name")?,
            email: header.column("email")?,
            group: header.column("group")?.or(header.group(system)),
            login: header.position("githubusername"),
            system,
            moodle,
            state,
        };

        // Don't fall back to using names as ids if an unrecognized column may hold the real ids.
        if columns.ids.is_empty() && columns.email.is_none() && header.has_unknown_column() {
            return Err(HeaderError::NoId);
        }
        Ok(columns)
    }
}

/// A header row, prepared for looking up columns.
struct Header<'a> {
    cells: &'a [String],
    /// The [`plain`] form of each cell.
    plains: Vec<String>,
    /// The [`meaning`] of each cell.
    meanings: Vec<Option<(&'static str, usize)>>,
    rows: &'a [Row],
    format: &'a RosterFormat,
}

impl<'a> Header<'a> {
    fn new(cells: &'a [String], rows: &'a [Row], format: &'a RosterFormat) -> Self {
        let plains = cells.iter().map(|cell| plain(cell)).collect();
        let meanings = cells.iter().map(|cell| meaning(cell)).collect();
        Self { cells, plains, meanings, rows, format }
    }

    fn position(&self, plain: &str) -> Option<usize> {
        self.plains.iter().position(|header| header == plain)
    }

    /// Returns the rank and position of each column that is recognized as `key`, best first.
    fn candidates(&self, key: &str) -> Vec<(usize, usize)> {
        let mut ranked = Vec::new();
        for (at, meaning) in self.meanings.iter().enumerate() {
            if let Some((found, rank)) = *meaning
                && found == key
            {
                ranked.push((rank, at));
            }
        }
        ranked.sort_unstable();
        ranked
    }

    /// Returns the column for a key of `[roster]`: the one that the teacher named, or else the best candidate.
    fn column(&self, key: &'static str) -> Result<Option<usize>, HeaderError> {
        if let Some(name) = self.format.columns.get(key) {
            let by_number = name.parse::<usize>().ok().filter(|number| (1..=self.cells.len()).contains(number));
            let found = self.position(&plain(name)).or(by_number.map(|number| number - 1));
            return found.map(Some).ok_or_else(|| HeaderError::NoSuchColumn { name: name.clone(), key });
        }

        let ranked = self.candidates(key);
        if key == "id"
            && let [(rank, one), (other_rank, other), ..] = ranked[..]
            && rank == other_rank
            && self.rows.iter().any(|row| row.cells.get(one) != row.cells.get(other))
        {
            return Err(HeaderError::TwoIds(one + 1, other + 1));
        }
        Ok(ranked.first().map(|(_, at)| *at))
    }

    /// Recognizes the course systems other than Moodle.
    fn system(&self) -> Option<System> {
        let has = |plain: &str| self.position(plain).is_some();
        let id = self.position("id");
        let has_canvas_ids = matches!(id, Some(1 | 2)) && has("sisloginid");
        let starts_like_canvas = self.position("student") == Some(0) && id == Some(1);

        if has("section") && (has_canvas_ids || starts_like_canvas) {
            Some(System::Canvas)
        } else if has("githubusername") {
            Some(System::GitHub)
        } else if has("lastaccess") || self.cells.iter().any(|cell| blackboard_id(cell).is_some()) {
            Some(System::Blackboard)
        } else {
            None
        }
    }

    fn group(&self, system: Option<System>) -> Option<usize> {
        match system? {
            System::Moodle => MOODLE_GROUP.into_iter().find_map(|name| self.position(name)),
            System::GitHub => self.position("groupname"),
            // Elsewhere, a column with this name usually means a section of the course.
            _ => None,
        }
    }

    fn has_unknown_column(&self) -> bool {
        self.meanings.iter().zip(&self.plains).any(|(meaning, plain)| meaning.is_none() && !plain.is_empty())
    }
}

/// Returns the id at the end of a header in Blackboard's Grade Center, such as `Quiz [Total Pts: 10 Score] |409581`.
pub(crate) fn blackboard_id(header: &str) -> Option<&str> {
    header
        .rsplit_once('|')
        .map(|(_, id)| id)
        .filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()))
}
