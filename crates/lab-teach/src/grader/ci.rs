//! Grading where submissions already are: a repository for GitHub's or GitLab's runners, an archive for Gradescope. Each holds
//! this very program, so that nothing has to be installed and the same swarmlab grades all term.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use classroom::{Files, archive};

use super::put;
use lab_runner::error::Failure;
use lab_runner::folder;
use versioned_file::replace;

/// Who runs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum System {
    /// GitHub Actions
    Github,
    /// GitLab pipelines
    Gitlab,
    /// Gradescope's autograder
    Gradescope,
}

/// Makes what the system needs in a folder `out`; says what is to be done with it.
pub fn make(system: System, home: &Path, out: &Path) -> Result<String, Failure> {
    let assignment = folder::read(home)?;
    let program = fs::read("/proc/self/exe").map_err(Failure::io("this program"))?;
    let mut own = Files::new();
    let mut add = |path: &str, text: &str| {
        own.add("", path, text.as_bytes().to_vec()).map_err(|found| Failure::usage(found.to_string()))
    };
    if system == System::Gradescope {
        add("setup.sh", include_str!("ci/setup.sh"))?;
        add("run_autograder", include_str!("ci/run_autograder"))?;
        for (path, content) in assignment.iter() {
            let path = format!("assignment/{path}");
            own.add("", &path, content.to_vec()).map_err(|found| Failure::usage(found.to_string()))?;
        }
        let zip = out.join("autograder.zip");
        let packed = archive::pack_with("", &own, &[("swarmlab", &program)]);
        replace(&zip, &packed).map_err(Failure::io("autograder.zip"))?;
        return Ok(format!("{}: upload it as the assignment's autograder", zip.display()));
    }
    let done = match system {
        System::Github => {
            add(".github/workflows/grade.yml", include_str!("ci/github.yml"))?;
            "push it to a private repository; .github/workflows/grade.yml says which two settings it needs"
        }
        _ => {
            add(".gitlab-ci.yml", include_str!("ci/gitlab.yml"))?;
            "push it to a private project; .gitlab-ci.yml says which two variables it needs"
        }
    };
    add("grade.sh", include_str!("ci/grade.sh"))?;
    put(&own, out)?;
    put(&assignment, out)?;
    // `.gitignore` is none of a student's files, and the one that we need
    fs::write(out.join(".gitignore"), "grades/\nsubmissions/\n").map_err(Failure::io(".gitignore"))?;
    let to = out.join("swarmlab");
    replace(&to, &program).map_err(Failure::io("the copy of this program"))?;
    fs::set_permissions(&to, fs::Permissions::from_mode(0o755)).map_err(Failure::io("the copy of this program"))?;
    Ok(format!("{}: {done}", out.display()))
}
