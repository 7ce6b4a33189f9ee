//! Prints the outcome of `swarmlab grade`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use classroom::Points;
use classroom::grade::{Grade, Standing};
use classroom::report::{Badge, ClassGrades, Results};
use classroom::submission::FileStatus;
use lab::Status;
use lab_runner::report::{Paint, count};
use lab_teach::grader::reports::{self, Written};

/// How many lines of a list the summary shows.
const MAX_LINES: usize = 10;
/// How many students the summary names in one line.
const MAX_IDS: usize = 6;

/// Prints the summary of a whole class.
pub fn class(results: &Results, written: &Written, out: &Path) {
    let grades = &results.class;
    print_points(grades);
    print_exercises(grades);
    print_students_to_look_at(grades);
    print_matches(results);
    print_files(results);

    if let Some(changes) = &written.changes {
        say!("  changed     {} since the previous run", count(changes.len(), "grade"));
        list(changes.iter().cloned(), reports::CHANGES);
    }
    say!("  reports     {}", out.join(reports::PAGE).display());
    say!("  account     {} lists every file and every student", out.join(reports::ACCOUNT).display());
    for (name, advice) in &written.uploads {
        say!("  upload      {}: {advice}", out.join(name).display());
    }

    if with_standing(grades, Standing::Trouble).iter().any(|grade| !grade.submission.is_empty()) {
        say!(
            "\nSome answers weren't graded because of problems with this machine. Run the same command again to \
             grade only those answers."
        );
    }
}

fn with_standing(grades: &ClassGrades, standing: Standing) -> Vec<&Grade> {
    grades.grades.iter().filter(|grade| grade.standing == standing).collect()
}

fn print_points(grades: &ClassGrades) {
    let graded = with_standing(grades, Standing::Graded);
    let mut points: Vec<Points> = graded.iter().filter_map(|grade| grade.points).collect();
    points.sort_unstable();

    let title = Paint::stdout().bold(&grades.assignment.title);
    let handed_in = grades.grades.iter().filter(|grade| !grade.submission.is_empty()).count();
    say!("\n{title}: {handed_in} of {} submitted, {} graded", grades.grades.len(), points.len());
    if let (Some(min), Some(median), Some(max)) = (points.first(), Points::median(&points), points.last()) {
        say!("  points      {min} to {max} of {}, median {median}", grades.assignment.most);
    }
}

fn print_exercises(grades: &ClassGrades) {
    for (index, about) in grades.assignment.exercises.iter().enumerate() {
        let results = grades.grades.iter().filter_map(|grade| grade.exercises.get(index));
        let answers: Vec<_> = results.filter(|result| result.answered).collect();
        let solved = answers.iter().filter(|answer| answer.status == Status::Pass).count();
        let unsolved = answers.iter().filter(|answer| answer.status == Status::Fail).count();

        let head = if index == 0 { "exercises" } else { "" };
        if solved + unsolved > 0 && answers.iter().all(|answer| answer.checks.is_empty()) {
            say!("  {head:10}  {:>3} written answers        {}", answers.len(), about.title);
        } else {
            say!("  {head:10}  {solved:>3} solved, {unsolved:>3} unsolved   {}", about.title);
        }
    }
}

fn print_students_to_look_at(grades: &ClassGrades) {
    let groups = [
        ("not graded", with_standing(grades, Standing::Trouble)),
        ("unreadable", with_standing(grades, Standing::Unreadable)),
        ("missing", with_standing(grades, Standing::Missing)),
        ("late", grades.grades.iter().filter(|grade| grade.late.is_some()).collect()),
        ("mismatched", grades.grades.iter().filter(|grade| !grade.fits.is_empty()).collect()),
    ];
    for (label, group) in groups.iter().filter(|(_, group)| !group.is_empty()) {
        let ids: Vec<&str> = group.iter().take(MAX_IDS).map(|grade| grade.student.id.as_str()).collect();
        let more = if group.len() > MAX_IDS { ", ..." } else { "" };
        say!("  {label:10}  {:>3}  {}{more}", group.len(), ids.join(", "));
    }

    if !grades.alike.is_empty() {
        say!("  similar     {:>3}  see the report for the answers that look alike", count(grades.alike.len(), "pair"));
    }
}

fn print_matches(results: &Results) {
    for (with_book, what) in [(true, "the book's solution"), (false, "the same words as another written answer")] {
        let answers: usize =
            results.matches.iter().filter(|one| one.with_book == with_book).map(|one| one.students.len()).sum();
        if answers > 0 {
            say!(
                "  matching    {answers:>3}  {} {what}; the report lists them",
                if answers == 1 { "answer has" } else { "answers have" }
            );
        }
    }
}

fn print_files(results: &Results) {
    let mut statuses: BTreeMap<&str, usize> = BTreeMap::new();
    for file in &results.files {
        *statuses.entry(file.word()).or_default() += 1;
    }
    let counts: Vec<_> = statuses.iter().map(|(word, count)| format!("{count} {word}")).collect();
    say!("  files       {}", counts.join(", "));

    // `problems` lists the files that need attention.
    let settled = results.files.iter().filter(|file| !file.needs_attention);
    let notable = settled.filter(|file| file.status != FileStatus::Graded || !file.reason.is_empty());
    list(notable.map(|file| format!("{}: {}", file.path, file.describe())), reports::ACCOUNT);
}

/// Prints every student's result for one exercise.
pub fn exercise(grades: &ClassGrades, id: Option<&str>) {
    let width = grades.grades.iter().map(|grade| grade.student.id.chars().count()).max().unwrap_or(0);
    for grade in &grades.grades {
        let result = grade.exercises.iter().find(|exercise| id == Some(exercise.id.as_str()) && exercise.answered);
        let Some(result) = result else { continue };

        let points = result.points.map_or_else(|| "-".to_owned(), |points| points.to_string());
        let failed = result.checks.iter().find(|check| check.report.status == Status::Fail);
        let why = result.trouble.clone().or(failed.map(|check| format!("failed: {}", check.report.words)));
        let line = format!(
            "{} {:width$}  {points:>5} of {}  {}",
            Badge::of(result).sign,
            grade.student.id,
            result.most,
            why.unwrap_or_default()
        );
        say!("{}", line.trim_end());
    }
}

fn list(lines: impl Iterator<Item = String>, file: &str) {
    let lines: Vec<String> = lines.collect();
    lines.iter().take(MAX_LINES).for_each(|line| say!("                {line}"));
    if lines.len() > MAX_LINES {
        say!("                and {} more in {file}", lines.len() - MAX_LINES);
    }
}

/// Prints the warnings and the work that no student has been credited for.
pub fn problems(results: &Results) {
    results.warnings.iter().for_each(|warning| eprintln!("\nWarning: {warning}."));
    questions(results);

    let open: Vec<_> = results.files.iter().filter(|file| file.needs_attention).collect();
    if open.is_empty() {
        return;
    }
    eprintln!("\nSome work couldn't be matched to its students:");
    open.iter().for_each(|file| eprintln!("  {}: {}", file.path, file.describe()));
    eprintln!(
        "Assign or withdraw it with `swarmlab mark`. Until then, the files to upload give no zero to students without a submission."
    );
}

/// Prints what the teacher has to decide.
pub fn questions(results: &Results) {
    results.questions.iter().for_each(|question| eprintln!("\nPlease decide: {question}."));
}

/// Prints what the account would say about a single submission, such as that it has further sheets.
pub fn file_notes(results: &Results) {
    for file in results.files.iter().filter(|file| file.status == FileStatus::Graded && !file.reason.is_empty()) {
        eprintln!("\nNote: {}: {}.", file.path, file.reason);
    }
}

/// Reports the end of one shard, which fails if one of its answers couldn't be run.
pub fn shard(results: &Results, out: &Path) -> ExitCode {
    let exercises = results.class.grades.iter().flat_map(|grade| &grade.exercises);
    let mut failed =
        exercises.filter(|exercise| exercise.points.is_none()).filter_map(|exercise| exercise.trouble.as_ref());
    match failed.find(|why| *why != classroom::grade::NOT_RUN) {
        Some(why) => {
            eprintln!("swarmlab: an answer couldn't be run: {why}. Run this shard again.");
            ExitCode::from(2)
        }
        None => {
            say!(
                "This shard's results are in {0}. When all shards have finished, run `swarmlab grade` with `--merge {0} ...`.",
                out.display()
            );
            ExitCode::SUCCESS
        }
    }
}
