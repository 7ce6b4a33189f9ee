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
    let bilingual = || {
        let (first, second) =
            header.split_once('(').filter(|(_, second)| !second.starts_with(|c: char| c.is_ascii_digit()))?;
        let (key, rank) = KNOWN.get(plain(first).as_str()).filter(|_| !plain(second).is_empty())?;
        Some((*key, rank + KNOWN.len()))
    };
    KNOWN.get(plain(header).as_str()).copied().or_else(bilingual)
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
        let stem = |at: usize| Some(header.get(at)?.split_once(['(', '（'])?.0.trim());
        let graded = (1..header.len()).rev().find(|at| stem(*at).is_some())?;
        let submitted = (1..graded).find(|at| stem(*at) == stem(graded))?;
        let first = rows.first()?;
        rows.iter().all(|row| row.cells.first().and_then(|cell| participant(cell)).is_some()).then_some(())?;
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

impl Columns {
    /// Interprets a header row. The error says what is wrong with it.
    pub fn read(header: &[String], rows: &[Row], format: &RosterFormat) -> Result<Self, String> {
        let plains: Vec<String> = header.iter().map(|cell| plain(cell)).collect();
        let at = |name: &str| plains.iter().position(|header| header == name);
        let meanings: Vec<_> = header.iter().map(|cell| meaning(cell)).collect();
        let candidates = |key: &str| {
            let ranked =
                meanings.iter().enumerate().filter_map(|(at, found)| Some((found.filter(|one| one.0 == key)?.1, at)));
            let mut ranked: Vec<(usize, usize)> = ranked.collect();
            ranked.sort_unstable();
            ranked
        };
        let column = |key: &str| match format.columns.get(key) {
            Some(name) => {
                let by_number = name.parse::<usize>().ok().filter(|number| (1..=header.len()).contains(number));
                let found = at(&plain(name)).or(by_number.map(|number| number - 1));
                found.map(Some).ok_or_else(|| format!("there is no column `{name}`, which [roster] names as `{key}`"))
            }
            None => match candidates(key)[..] {
                [(rank, one), (same, other), ..]
                    if key == "id"
                        && rank == same
                        && rows.iter().any(|row| row.cells.get(one) != row.cells.get(other)) =>
                {
                    Err(format!("columns {} and {} could both be the id", one + 1, other + 1))
                }
                ref ranked => Ok(ranked.first().map(|(_, at)| *at)),
            },
        };
        let moodle = MoodleColumns::find(header, rows);
        let state = moodle.map(|moodle| StateColumns::find(header, rows, moodle.submitted));
        let status = state.and_then(|state| state.status);
        let system = match () {
            () if moodle.is_some() => Some(System::Moodle),
            () if at("section").is_some() && matches!(at("id"), Some(1 | 2)) && at("sisloginid").is_some() => {
                Some(System::Canvas)
            }
            () if at("section").is_some() && (at("student"), at("id")) == (Some(0), Some(1)) => Some(System::Canvas),
            () if at("githubusername").is_some() => Some(System::GitHub),
            () if at("lastaccess").is_some() || header.iter().any(|cell| blackboard_id(cell).is_some()) => {
                Some(System::Blackboard)
            }
            () => None,
        };
        let mut ids: Vec<usize> =
            column("id")?.into_iter().chain(candidates("id").into_iter().map(|(_, at)| at)).collect();
        ids.extend(moodle.map(|_| 0));
        // Elsewhere, a column with this name usually means a section of the course.
        let group = match system {
            Some(System::Moodle) => [
                "group",
                "gruppe",
                "groupe",
                "grupo",
                "gruppo",
                "groep",
                "grupa",
                "группа",
                "グループ",
                "小组",
                "그룹",
                "모둠",
            ]
            .into_iter()
            .find_map(at),
            _ => at("groupname").filter(|_| system == Some(System::GitHub)),
        };
        let columns = Self {
            ids,
            name: column("name")?.or(moodle
                .and(Some(1))
                .filter(|at| meanings.get(*at) == Some(&None) && header.len() > 8 && status != Some(*at))),
            first: column("first_name")?,
            last: column("last_name")?,
            email: column("email")?,
            group: column("group")?.or(group),
            login: at("githubusername"),
            system,
            moodle,
            state,
        };
        // With a column that isn't recognized, names as ids would hide a better choice.
        let only_names = meanings.iter().zip(&plains).all(|(meaning, plain)| meaning.is_some() || plain.is_empty());
        match columns.ids.is_empty() && columns.email.is_none() && !only_names {
            true => Err("the header row has no id column".into()),
            false => Ok(columns),
        }
    }
}

/// Returns the id at the end of a header in Blackboard's Grade Center, such as `Quiz [Total Pts: 10 Score] |409581`.
pub(crate) fn blackboard_id(header: &str) -> Option<&str> {
    header
        .rsplit_once('|')
        .map(|(_, id)| id)
        .filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()))
}
