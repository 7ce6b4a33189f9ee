//! Writes the grading reports for the teacher, the students and other systems. The `classroom` crate generates their
//! content.

use std::io;
use std::path::Path;

use classroom::assignment::Assignment;
use classroom::report::{ClassGrades, student, systems, table, teacher};

use super::output::replace;

/// The file name of the teacher's overview page.
pub const PAGE: &str = "class.html";

/// Writes the reports that cover the whole class.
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

/// Writes a report for each student. If `only` is set, writes only that student's report.
pub fn students(assignment: &Assignment, grades: &ClassGrades, only: Option<&str>, folder: &Path) -> io::Result<()> {
    let wanted = |id: &str| only.is_none_or(|only| only.eq_ignore_ascii_case(id));
    for grade in grades.grades.iter().filter(|grade| wanted(&grade.student.id)) {
        // This can't fail in practice, because grading has already built this student's version of the assignment.
        let Ok(edition) = assignment.edition_of(&grade.student.id) else { continue };
        let path = folder.join("students").join(grade.student.file_name());
        replace(&path.with_extension("html"), student::page(assignment, &edition, grade).as_bytes())?;
        replace(&path.with_extension("md"), student::markdown(assignment, &edition, grade).as_bytes())?;
    }
    Ok(())
}
