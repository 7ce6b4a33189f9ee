//! Writes grades and feedback in the layouts that Moodle, Canvas and Blackboard import. Each file is derived from that
//! system's own export, so it has the system's ids and the teacher's language.

use std::collections::{BTreeMap, BTreeSet};

use maud::html;

use super::given::Given;
use super::matter::{Concern, Subject, Topic};
use super::results::list;
use super::student::brief;
use super::{Results, summary};
use crate::assignment::Assignment;
use crate::course::{EXCUSED, Enrolled, Gradebook, Label, MoodleColumns, System, blackboard_id};
use crate::csv::row;
use crate::grade::{Grade, Standing};
use crate::text::words;
use crate::{Files, Points, Roster, archive};

/// The teacher's answers to the questions that grading can raise.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Decisions {
    /// Replace grades that swarmlab didn't give.
    pub overwrite: bool,
    /// Upload grades for work that was never submitted for grading.
    pub accept_drafts: bool,
    /// Upload grades although a status or date can't be read, is missing, or disagrees with the assignment.
    pub ignore_status: bool,
    /// Upload the points of replays that may differ from what the student did.
    pub accept_replays: bool,
}

/// A file to upload to a course system.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GradeFile {
    /// The file's name.
    pub name: &'static str,
    /// Its content.
    pub text: String,
    /// Where to upload it, and anything unexpected about it.
    pub advice: String,
    pub(super) lines: Lines,
}

/// Why a gradebook has no place for the grades. The message says what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// None of the worksheet's students is in the roster.
    #[error(
        "none of its students is in the roster. Check that it's this assignment's; with anonymous submissions whose \
         sheets name no students, save the worksheet as the roster"
    )]
    NoKnownStudent,
    /// Moodle grades the assignment on a scale, or not at all.
    #[error("the worksheet has no maximum grade; set the grade type in Moodle to Point, and download it again")]
    NoMaximum,
    /// The worksheet is another assignment's.
    #[error("its participant numbers aren't those of the submissions; pass this assignment's worksheet with --roster")]
    OtherParticipants,
    /// No column, or more than one, has the assignment's title.
    #[error(
         "no single column is called `{title}`. Create the assignment in the course system and export the grades again, or name its column \
          under [roster], as `grade = \"HEADER\"`. The columns for grades are `{}`",
          .headers.join("`, `")
      )]
    NoColumn {
        /// The title that was looked for.
        title: String,
        /// The headers of the columns for grades.
        headers: Vec<String>,
    },
    /// Canvas hides the column's grades, as it does during anonymous grading.
    #[error(
        "its column is `N/A` for every student, as during anonymous grading. Post the grades in Canvas to reveal the names, \
         and export the Gradebook again"
    )]
    Hidden,
}

/// What a file to upload does for each student who has a row in the export, by id.
pub(super) type Lines = BTreeMap<String, Line>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Line {
    /// The grade in the export, which is empty if there is none.
    pub theirs: String,
    /// swarmlab's points on that scale.
    pub ours: Option<Points>,
    pub is_locked: bool,
    /// Whether theirs stays although it differs, because it's locked or a person entered it.
    pub is_kept: bool,
    /// Whether theirs is an excuse, or for work that swarmlab doesn't have. Only a decision about this student replaces that.
    pub is_protected: bool,
    /// Whether the file should excuse the student.
    pub is_excused: bool,
    /// What earlier files had.
    pub earlier: Given,
    /// What the file has.
    pub written: Given,
}

impl GradeFile {
    /// Returns the students who keep another grade than swarmlab's, each with that grade and swarmlab's.
    fn kept(&self) -> impl Iterator<Item = (&str, &str, String)> {
        self.lines.iter().filter(|(_, line)| line.is_kept).filter_map(|(id, line)| {
            let ours = if line.is_excused { EXCUSED.to_owned() } else { line.ours?.to_string() };
            Some((&**id, if line.is_locked { "locked" } else { &line.theirs }, ours))
        })
    }

    /// Returns a concern for each grade that the file leaves as a person set it.
    pub(crate) fn concerns(&self) -> impl Iterator<Item = Concern> {
        self.kept().map(|(id, theirs, ours)| {
            let keep = match (theirs, &*ours) {
                (EXCUSED, _) => "excuse the student",
                (_, EXCUSED) => "undo the excuse and give the total that it stands for",
                _ => "give the total that it stands for",
            };
            let why = format!(
                "the course system's grade is `{theirs}`, and swarmlab's is {ours} on that scale. Accept to replace it, or \
                 {keep} to keep it"
            );
            let mut concern = Concern::new(course_grade(id, theirs), Topic::CourseGrade, why);
            concern.matter.needs_own_decision = self.lines[id].is_protected;
            concern
        })
    }
}

impl Results {
    /// Records the grades in a file to upload, and warns about those that it leaves out.
    pub fn record(&mut self, file: &GradeFile) {
        let given = self.given.get_or_insert_default();
        for (id, line) in file.lines.iter().filter(|(_, line)| line.written != Given::default()) {
            given.entry(id.clone()).or_default().add(&line.written);
        }

        let kept =
            Vec::from_iter(file.kept().map(|(id, theirs, ours)| format!("{id} ({theirs}; swarmlab gives {ours})")));
        let warning = format!(
            "{} keeps the grades that the course system already has for {}. To replace those that aren't locked, excused or for missing work, run `swarmlab grade` with --overwrite",
            file.name,
            list(&kept.iter().map(String::as_str).collect::<Vec<_>>())
        );
        let concern = |(id, ..): (&str, _, _)| Concern::warning(Subject::Total(id.into()), &warning).withholding(true);
        self.raise(&Vec::from_iter(file.kept().map(concern)));
    }
}

fn has_nothing(grade: &Grade) -> bool {
    grade.standing == Standing::Missing && grade.submission.is_empty()
}

fn course_grade(student: &str, grade: &str) -> Subject {
    Subject::Doubt(student.to_owned(), Topic::CourseGrade, crate::files::shown(grade))
}

/// Writes the grades into a course system's gradebook.
pub struct Export<'a> {
    assignment: &'a Assignment,
    results: &'a Results,
    pub(crate) book: &'a Gradebook,
    /// The gradebook's rows, each with its student's grade.
    pub(crate) rows: Vec<(&'a Enrolled, Option<&'a Grade>)>,
    /// Whether a student who seems to have no submission may have a share in one of the files.
    has_unassigned_work: bool,
    decisions: Decisions,
    /// Comments take most of the time, and marks don't depend on them.
    pub(crate) has_comments: bool,
}

impl<'a> Export<'a> {
    /// `links` has the position in `roster` of each of the gradebook's students.
    pub fn new(
        assignment: &'a Assignment,
        results: &'a Results,
        roster: &Roster,
        book: &'a Gradebook,
        links: &[Option<usize>],
    ) -> Self {
        let grades: BTreeMap<&str, &Grade> =
            results.class.grades.iter().map(|grade| (grade.student.id.as_str(), grade)).collect();
        let grade = |at: &Option<usize>| grades.get(roster.students.get((*at)?)?.id.as_str()).copied();
        let rows = book.students.iter().zip(links.iter().map(grade)).collect();
        let has_unassigned_work = !results.is_complete() || results.files.iter().any(|file| file.may_be_shared);
        Self {
            assignment,
            results,
            book,
            rows,
            has_unassigned_work,
            decisions: Decisions::default(),
            has_comments: true,
        }
    }

    /// Applies the teacher's decisions.
    #[must_use]
    pub fn with(self, decisions: Decisions) -> Self {
        Self { decisions, ..self }
    }

    /// Returns the file to upload, or `None` if the gradebook isn't from Moodle, Canvas or Blackboard.
    ///
    /// # Errors
    /// Fails if the gradebook has no place for the grades.
    pub fn grade_file(&self) -> Result<Option<GradeFile>, ExportError> {
        let mut file = match self.book.system() {
            Some(System::Moodle) if self.rows.iter().all(|(_, grade)| grade.is_none()) => {
                return Err(ExportError::NoKnownStudent);
            }
            Some(System::Moodle) => self.moodle()?,
            Some(System::Canvas) => self.canvas()?,
            Some(System::Blackboard) => self.blackboard()?,
            _ => return Ok(None),
        };

        if file.lines.values().all(|line| line.written.grades.is_empty() && !line.written.excused) {
            file.advice.insert_str(0, "it has no new grade yet. Once it does, ");
        }
        Ok(Some(file))
    }

    /// Returns the points to upload. A student without a submission gets a zero only if there can be no doubt about that.
    /// `shows_work` means that the gradebook has a submission or a grade for the student.
    fn points(&self, grade: &Grade, shows_work: bool) -> Option<Points> {
        let has_extension = self.assignment.exceptions.extension_of(&grade.student.id).is_some();
        let is_doubtful = self.has_unassigned_work || shows_work || has_extension;
        if has_nothing(grade) && is_doubtful { None } else { grade.points }
    }

    /// Returns the new content of a student's cell in `column`, or `None` to leave it as it is.
    fn cell(
        &self,
        row: &Enrolled,
        grade: &Grade,
        column: Option<usize>,
        maximum: &str,
        lines: &mut Lines,
    ) -> Option<String> {
        let id = &grade.student.id;
        let system = self.book.system();
        let state = self.book.state(row, self.assignment.due.as_ref());
        let current = column.map_or("", |at| row.cells[at].as_str());
        let given = self.given_on_scale(id, maximum);

        // Blackboard writes `Needs Grading` for an attempt, in the teacher's language. A letter grade is shorter.
        let is_status = system == Some(System::Blackboard) && !current.contains(char::is_numeric) && current.len() > 2;
        let line = lines.entry(id.clone()).or_default();
        line.theirs = if is_status || current == "-" { String::new() } else { crate::files::shown(current) };
        line.ours = grade.points.map(|points| self.scaled(grade, points, maximum));
        line.is_locked = state.is_locked;
        line.is_excused = system == Some(System::Canvas) && self.results.excused.contains(id);
        line.earlier.clone_from(&given);
        if system == Some(System::Canvas) && current == "N/A" {
            return None;
        }

        let is_empty = ["", "-"].contains(&current) || (current == EXCUSED && (given.excused || line.is_excused));
        let is_ours = amount(current).is_some_and(|current| given.grades.contains(&current));
        let is_their_excuse = system == Some(System::Canvas) && current == EXCUSED && !given.excused;
        let shows_work = state.has_work || !(is_empty || is_ours || is_their_excuse);
        let is_for_other_work = has_nothing(grade) && !(is_empty || is_status || is_ours);
        line.is_protected = !line.is_excused && (is_their_excuse || is_for_other_work);

        let has_points = is_for_other_work || self.points(grade, shows_work).is_some();
        if !line.is_excused && (self.results.is_withheld(id) || !has_points) {
            return None;
        }

        // A grade that a person entered stays, and is reported if it differs.
        let accepted = self.results.treatments.get(id).map(|treatment| &treatment.accepted);
        let is_overruled = (self.decisions.overwrite && !line.is_protected)
            || accepted.is_some_and(|all| all.contains(&course_grade(id, current)));
        if state.is_locked || !(is_empty || is_status || is_ours || is_overruled) {
            line.is_kept = line.is_excused || amount(current) != line.ours;
            return None;
        }

        line.written.excused = line.is_excused;
        if line.is_excused {
            return Some(EXCUSED.to_owned());
        }
        line.written.grades.extend(line.ours);
        Some(self.written(line.ours?, maximum))
    }

    /// Returns what earlier files had for a student. An earlier release's unscaled points become a grade out of `maximum`.
    fn given_on_scale(&self, student: &str, maximum: &str) -> Given {
        let mut given = self.results.given.as_ref().and_then(|given| given.get(student)).cloned().unwrap_or_default();
        if let Some(points) = given.unscaled {
            let most = self.results.class.assignment.most;
            let maximum = number(maximum).unwrap_or(most);
            given.grades.insert(maximum.share(points.in_hundredths().into(), most.in_hundredths().into()));
        }
        given
    }

    /// Returns a student's new comment, which includes what a person has written in `current`.
    fn comment(&self, grade: &Grade, current: &str, lines: &mut Lines) -> String {
        if !self.has_comments {
            return current.to_owned();
        }
        let id = &grade.student.id;
        lines.entry(id.clone()).or_default().written.comment(
            &self.given_on_scale(id, ""),
            current,
            &self.feedback(grade),
        )
    }

    /// Converts a grade's points to a column whose maximum is written as `maximum`, rounding only the result.
    fn scaled(&self, grade: &Grade, points: Points, maximum: &str) -> Points {
        let most = self.results.class.assignment.most;
        let Some(maximum) = number(maximum).filter(|_| most > Points::NONE) else { return points };
        // Only Moodle rejects bonus points.
        if maximum == most && self.book.system() != Some(System::Moodle) {
            return points;
        }

        let penalty = grade.late.as_ref().map_or(0, |late| late.percent);
        let total = self.assignment.earned(&grade.exercises).less_percent(penalty).unless_replaced_by(points);
        total.share(maximum.in_hundredths().into(), most.in_hundredths().into()).round().min(maximum)
    }

    /// Returns whether a student without an upload may deserve more than a zero. An anonymous row could be that student's.
    fn has_credit_without_row(&self) -> bool {
        let linked: BTreeSet<&String> = self.rows.iter().filter_map(|(_, grade)| Some(&(*grade)?.student.id)).collect();
        let mut others = self.results.class.grades.iter().filter(|grade| !linked.contains(&grade.student.id));
        others.any(|grade| self.points(grade, false) != Some(Points::NONE))
    }

    /// Formats points with the decimal separator that `maximum` has.
    fn written(&self, points: Points, maximum: &str) -> String {
        let text = points.to_string();
        if maximum.rfind(',') > maximum.rfind('.') && self.book.system() != Some(System::Blackboard) {
            text.replace('.', ",")
        } else {
            text
        }
    }

    fn scale_note(&self, maximum: &str) -> String {
        let most = self.results.class.assignment.most;
        match number(maximum) {
            Some(maximum) if maximum == most => String::new(),
            Some(maximum) => format!("; the {most} points are scaled to its maximum of {maximum}"),
            None => format!("; the export has no maximum for it, so first check that it's out of {most} points"),
        }
    }

    /// Returns a short report in HTML, which Moodle and Blackboard expect in their feedback columns.
    fn feedback(&self, grade: &Grade) -> String {
        let lines = summary(grade, self.results.remarks_of(&grade.student.id));
        let unsolved = grade.exercises.iter().filter(|exercise| exercise.points != Some(exercise.most));
        html! {
            @for line in lines { p { (line) } }
            @if grade.standing == Standing::Unreadable { @for note in grade.notes.iter().take(3) { p { (note.found) } } }
            @if grade.standing == Standing::Graded {
                @for exercise in unsolved { p { b { (exercise.title) } ": " (crate::text::cut(&brief(exercise), 400).replace('\n', " ")) } }
            }
        }
        .into_string()
    }

    /// Fills in the grades and comments of Moodle's grading worksheet.
    fn moodle(&self) -> Result<GradeFile, ExportError> {
        let Some(MoodleColumns { grade: Some(column), feedback, .. }) = self.book.moodle() else {
            return Err(ExportError::NoMaximum);
        };
        if !self.book.has_group_submissions() && self.has_other_participants() {
            return Err(ExportError::OtherParticipants);
        }

        // If a student has credit but no known row, any anonymous row may be theirs, so none of those gets a zero.
        let has_hidden_credit = self.book.is_anonymous() && self.has_credit_without_row();
        let mut lines = Lines::new();
        let mut text = row(self.book.header.iter().map(String::as_str));
        let maximum_column = column + 1;
        let mut maximum = "";
        for (enrolled, grade) in &self.rows {
            let mut cells = enrolled.cells.clone();
            maximum = &enrolled.cells[maximum_column];

            if let Some(grade) = grade {
                let new_points = self.cell(enrolled, grade, Some(column), maximum, &mut lines);
                let gets_comment = new_points.is_some() || self.needs_explanation(grade, &cells[column]);
                if gets_comment && let Some(at) = feedback {
                    cells[at] = self.comment(grade, &enrolled.cells[at], &mut lines);
                }
                if let Some(new_points) = new_points {
                    cells[column] = new_points;
                }
            } else if !has_hidden_credit && cells[column].is_empty() && self.is_anonymous_and_overdue(enrolled) {
                cells[column] = "0".into();
            }
            text.push_str(&row(cells.iter().map(String::as_str)));
        }

        let mut advice = format!("upload it with \"Upload grading worksheet\"{}", self.scale_note(maximum));
        if has_hidden_credit {
            advice += "; participants without an upload have no grade, because they can't be told apart. Grade again after \
                       revealing the identities";
        }
        Ok(GradeFile { name: "moodle.csv", text: format!("\u{feff}{text}"), advice, lines })
    }

    /// Returns whether a student needs a comment even without a grade, to learn that their submission is unreadable.
    fn needs_explanation(&self, grade: &Grade, current_cell: &str) -> bool {
        grade.standing == Standing::Unreadable
            && current_cell.is_empty()
            && !self.results.is_withheld(&grade.student.id)
    }

    /// Returns whether some submissions have participant numbers, but none has its student's number in the worksheet.
    fn has_other_participants(&self) -> bool {
        let mut has_mismatch = false;
        for (row, grade) in &self.rows {
            let Some(grade) = grade else { continue };
            let Some(label) = Label::parse(&grade.submission) else { continue };
            let is_personal = row.group.is_none() && self.results.is_own(&grade.student.id);
            if !is_personal || label.system != System::Moodle || label.number.is_empty() {
                continue;
            }

            if row.number == Some(label.number) {
                return false;
            }
            has_mismatch = true;
        }
        has_mismatch
    }

    /// Returns whether a row is an anonymous participant's who has submitted nothing, and has been given no more time.
    fn is_anonymous_and_overdue(&self, enrolled: &Enrolled) -> bool {
        if !self.book.is_anonymous() {
            return false;
        }
        let state = self.book.state(enrolled, self.assignment.due.as_ref());
        state.is_overdue && !state.has_work && !state.has_extension && state.cutoff.is_none()
    }

    /// Returns the assignment's column among `candidates`, which pair positions with titles.
    fn column(&self, candidates: &[(usize, &str)]) -> Result<Option<usize>, ExportError> {
        let named = self.assignment.exceptions.roster.columns.get("grade");
        let mut found = self.columns_titled(named.unwrap_or(&self.assignment.title), candidates);
        if found.is_empty() && named.is_none() {
            found = self.columns_titled(&self.assignment.id, candidates);
        }

        // Without a match, the only column will do if it has no grades yet.
        let is_empty =
            |at: usize| self.rows.iter().all(|(row, _)| !row.cells[at].contains(|c: char| c.is_ascii_digit()));
        match (&found[..], candidates) {
            ([at], _) => Ok(Some(*at)),
            ([], [(only, _)]) if named.is_none() && is_empty(*only) => Ok(Some(*only)),
            ([], _) if named.is_none() => Ok(None),
            _ => Err(self.no_column(candidates)),
        }
    }

    /// Returns the positions of the candidates whose title, or whole header, is `title`.
    fn columns_titled(&self, title: &str, candidates: &[(usize, &str)]) -> Vec<usize> {
        let wanted = words(title);
        let matching =
            candidates.iter().filter(|(at, own)| words(own) == wanted || words(&self.book.header[*at]) == wanted);
        matching.map(|(at, _)| *at).collect()
    }

    fn no_column(&self, candidates: &[(usize, &str)]) -> ExportError {
        let title = self.assignment.exceptions.roster.columns.get("grade").unwrap_or(&self.assignment.title);
        let headers = candidates.iter().map(|(at, _)| self.book.header[*at].clone()).collect();
        ExportError::NoColumn { title: title.clone(), headers }
    }

    /// Builds the file for Canvas's importer: the columns that identify the students, and one with their grades.
    fn canvas(&self) -> Result<GradeFile, ExportError> {
        let header = &self.book.header;
        // The importer needs the columns up to `Section`. Leaving out the other assignments keeps their grades as they are.
        let student_columns =
            header.iter().position(|cell| cell.eq_ignore_ascii_case("section")).map_or(0, |at| at + 1);
        let candidates: Vec<_> = (student_columns..header.len())
            .filter_map(|at| canvas_title(&header[at]).map(|title| (at, title)))
            .collect();
        let column = self.column(&candidates)?;
        if column.is_some_and(|at| self.rows.iter().all(|(row, _)| row.cells[at] == "N/A")) {
            return Err(ExportError::Hidden);
        }

        // Without a column, the import creates the assignment with this heading and maximum.
        let most = self.results.class.assignment.most.to_string();
        let (heading, maximum) = match column {
            Some(at) => (&header[at], self.book.points_possible.get(at).map_or("", String::as_str)),
            None => (&self.assignment.title, most.as_str()),
        };

        let line =
            |cells: &[String], last: &str| row(cells.iter().take(student_columns).map(String::as_str).chain([last]));
        let mut text = line(header, heading);
        if column.is_none() {
            let mut cells = vec![String::new(); student_columns];
            cells[0] = "Points Possible".into();
            text.push_str(&line(&cells, maximum));
        }

        let mut lines = Lines::new();
        for (enrolled, grade) in &self.rows {
            // An empty cell would erase a grade.
            if let Some(grade) = grade
                && let Some(cell) = self.cell(enrolled, grade, column, maximum, &mut lines)
            {
                text.push_str(&line(&enrolled.cells, &cell));
            }
        }

        let target = if column.is_some() { "fills the column" } else { "creates the assignment" };
        let advice = format!("import it in the Gradebook; it {target} `{heading}`{}", self.scale_note(maximum));
        Ok(GradeFile { name: "canvas.csv", text, advice, lines })
    }

    /// Builds the file for Blackboard's Grade Center.
    fn blackboard(&self) -> Result<GradeFile, ExportError> {
        let header = &self.book.header;
        let candidates: Vec<_> =
            (0..header.len()).filter_map(|at| blackboard_title(&header[at]).map(|title| (at, title))).collect();
        // Blackboard would create a new column as text, worth no points.
        let column = self.column(&candidates)?.ok_or_else(|| self.no_column(&candidates))?;
        // The maximum is the number in the brackets of a header such as `Week 3 [Total Pts: 10 Score]`.
        let points = header[column].rsplit_once('[').map_or("", |(_, points)| points);
        let maximum = points.split([' ', ']']).find(|word| number(word).is_some()).unwrap_or_default();

        // A download of one column may have four more: notes, their format, feedback and its format.
        let feedback_column = column + 3;
        let format_column = column + 4;
        let is_last_assignment = candidates.last().is_some_and(|(at, _)| *at == column);
        let has_feedback = header.len() == format_column + 1 && is_last_assignment;

        // Keep the columns before the first assignment, which identify the student, and this assignment's own.
        let last_column = if has_feedback { format_column } else { column };
        let student_columns = candidates.first().map_or(0, |(at, _)| *at);
        let kept_columns: Vec<usize> = (0..student_columns).chain(column..=last_column).collect();
        let line = |cells: &[String]| row(kept_columns.iter().map(|at| cells[*at].as_str()));

        let mut text = format!("\u{feff}{}", line(header));
        let mut lines = Lines::new();
        for (enrolled, grade) in &self.rows {
            let Some(grade) = grade else { continue };
            let Some(cell) = self.cell(enrolled, grade, Some(column), maximum, &mut lines) else { continue };
            let mut cells = enrolled.cells.clone();
            cells[column] = cell;
            if has_feedback {
                cells[feedback_column] = self.comment(grade, &enrolled.cells[feedback_column], &mut lines);
                cells[format_column] = "HTML".into();
            }
            text.push_str(&line(&cells));
        }

        let advice = format!(
            "upload it in the Grade Center; it fills the column `{}`{}",
            header[column],
            self.scale_note(maximum)
        );
        Ok(GradeFile { name: "blackboard.csv", text, advice, lines })
    }
}

/// Returns the title in the header of one of Canvas's assignments, such as `Quiz (4711)`.
fn canvas_title(header: &str) -> Option<&str> {
    let (title, id) = header.strip_suffix(')')?.rsplit_once(" (")?;
    id.parse::<u64>().is_ok().then_some(title)
}

/// Returns the title in the header of one of Blackboard's columns for grades.
fn blackboard_title(header: &str) -> Option<&str> {
    blackboard_id(header)?;
    Some(header.rsplit_once(" [").map_or("", |(title, _)| title))
}

/// Parses a maximum, which is never zero.
fn number(text: &str) -> Option<Points> {
    amount(text).filter(|points| *points > Points::NONE)
}

/// Parses points such as `10.00`, `1,000` or `10,00`.
pub(super) fn amount(text: &str) -> Option<Points> {
    text.find(|c: char| c.is_ascii_digit())?;
    let (whole, fraction) =
        text.rsplit_once(['.', ',']).filter(|(_, fraction)| fraction.len() != 3).unwrap_or((text, "0"));
    let number = format!("{}.{fraction}", whole.replace(['.', ',', ' ', '\u{a0}'], "")).parse().ok()?;
    Points::from_number(number)
}

/// Returns the folder in which Moodle expects the feedback files for the participant or group with this number.
pub fn moodle_folder(name: &str, number: &str) -> String {
    // Moodle reads only the number, which must follow the first underscore.
    let name = words(name).join(" ");
    format!("{}_{number}_assignsubmission_file_", if name.is_empty() { "student" } else { &name })
}

/// Returns the path and content of a student's file in `feedback.zip`, laid out for the system that the submission came from.
/// `participant` is the student's number in Moodle's worksheet, and `markdown` and `page` are the student's report. Returns `None`
/// if there is no submission to attach the file to.
///
/// `is_own` means that the student uploaded the submission, and not a partner.
pub fn feedback_file(
    grade: &Grade,
    participant: Option<&str>,
    is_own: bool,
    markdown: &str,
    page: &str,
) -> Option<(String, Vec<u8>)> {
    let name = grade.submission.split('/').next().filter(|name| !name.is_empty())?;
    let label = Label::parse(name);
    let number_in_name =
        label.as_ref().filter(|label| label.system == System::Moodle && is_own).map(|label| label.number.as_str());
    if let Some(number) = participant.or(number_in_name) {
        return Some((format!("{}/feedback.html", moodle_folder(grade.student.shown(), number)), page.into()));
    }

    match label.map(|label| label.system) {
        // Canvas shows the file under the name of the student's own file, so it must have the same type.
        Some(System::Canvas) if is_own && name.to_lowercase().ends_with(".zip") => {
            let mut files = Files::new();
            files.text("feedback.html", page);
            Some((name.to_owned(), archive::pack("", &files)))
        }
        Some(System::Canvas) => is_own.then(|| (name.to_owned(), markdown.into())),
        Some(System::Moodle) => None,
        _ => Some((format!("{}.html", grade.student.file_name()), page.into())),
    }
}
