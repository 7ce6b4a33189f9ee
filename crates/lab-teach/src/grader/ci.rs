//! Generates autograders: a repository for GitHub Actions or GitLab CI, or an archive for Gradescope. Each includes a
//! copy of the running swarmlab binary, so nothing has to be installed and the same version is used for the whole term.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use classroom::{Files, archive};

use super::write_files;
use lab_runner::error::CliError;
use lab_runner::folder;
use versioned_file::replace;

/// The system that runs the autograder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum System {
    /// GitHub Actions
    Github,
    /// GitLab pipelines
    Gitlab,
    /// Gradescope's autograder
    Gradescope,
}

/// Writes the autograder for `system` to `out`, and returns instructions for the teacher.
pub fn generate(system: System, assignment_dir: &Path, out: &Path) -> Result<String, CliError> {
    let assignment = folder::read(assignment_dir)?;
    let program = fs::read("/proc/self/exe").map_err(CliError::io("cannot read the swarmlab binary"))?;
    let mut files = Files::new();
    let mut add = |path: &str, text: &str| {
        files.add("", path, text.as_bytes().to_vec()).map_err(|diagnostic| CliError::usage(diagnostic.to_string()))
    };
    if system == System::Gradescope {
        add("setup.sh", include_str!("ci/setup.sh"))?;
        add("run_autograder", include_str!("ci/run_autograder"))?;
        for (path, content) in assignment.iter() {
            let path = format!("assignment/{path}");
            files.add("", &path, content.to_vec()).map_err(|diagnostic| CliError::usage(diagnostic.to_string()))?;
        }
        let zip = out.join("autograder.zip");
        let packed = archive::pack_with("", &files, &[("swarmlab", &program)]);
        replace(&zip, &packed).map_err(CliError::io("cannot write autograder.zip"))?;
        return Ok(format!("{}: upload this file to Gradescope as the assignment's autograder", zip.display()));
    }
    let instructions = match system {
        System::Github => {
            add(".github/workflows/grade.yml", include_str!("ci/github.yml"))?;
            "push this folder to a private GitHub repository, \
             then configure the two settings described in .github/workflows/grade.yml"
        }
        _ => {
            add(".gitlab-ci.yml", include_str!("ci/gitlab.yml"))?;
            "push this folder to a private GitLab project, then set the two variables described in .gitlab-ci.yml"
        }
    };
    add("grade.sh", include_str!("ci/grade.sh"))?;
    write_files(&files, out)?;
    write_files(&assignment, out)?;
    // Write `.gitignore` directly instead of adding it to `files`. The `Files` type is meant for students' submissions,
    // and drops any `.gitignore`.
    fs::write(out.join(".gitignore"), "grades/\nsubmissions/\n").map_err(CliError::io("cannot write .gitignore"))?;
    let to = out.join("swarmlab");
    replace(&to, &program).map_err(CliError::io("cannot copy the swarmlab binary"))?;
    fs::set_permissions(&to, fs::Permissions::from_mode(0o755))
        .map_err(CliError::io("cannot set execute permission on the copied swarmlab binary"))?;
    Ok(format!("{}: {instructions}", out.display()))
}
