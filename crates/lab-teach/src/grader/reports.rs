//! Writes what came of grading into a folder: for the teacher, for each student, for other systems. What stands in each file is
//! the `classroom` crate's.

use std::io;
use std::path::Path;

use classroom::assignment::Assignment;
use classroom::report::{ClassGrades, student, systems, table, teacher};

use versioned_file::replace;

/// The teacher's page, by which reports are opened.
pub const PAGE: &str = "class.html";

/// Writes everything that tells of the whole class.
pub fn class(assignment: &Assignment, grades: &ClassGrades, folder: &Path) -> io::Result<()> {
    for (name, text) in [
        (PAGE, teacher::html(grades)),
        ("grades.csv", table::csv(grades)),
        ("grades.json", grades.json()),
        ("nbgrader.csv", table::nbgrader(assignment, grades)),
        ("junit.xml", systems::junit(grades)),
    ] {
        replace(&folder.join(name), text.as_bytes())?;
    }
    Ok(())
}

/// Writes each student's own report; with `only`, that of one.
pub fn students(assignment: &Assignment, grades: &ClassGrades, only: Option<&str>, folder: &Path) -> io::Result<()> {
    let wanted = |id: &str| only.is_none_or(|only| only.eq_ignore_ascii_case(id));
    for grade in grades.grades.iter().filter(|grade| wanted(&grade.student.id)) {
        // it was made before: a variant that is none would have ended everything
        let Ok(edition) = assignment.edition_of(&grade.student.id) else { continue };
        let path = folder.join("students").join(grade.student.file_name());
        replace(&path.with_extension("html"), student::page(assignment, &edition, grade).as_bytes())?;
        replace(&path.with_extension("md"), student::markdown(assignment, &edition, grade).as_bytes())?;
    }
    Ok(())
}
