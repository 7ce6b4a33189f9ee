//! Generates autograders: a repository for GitHub Actions or GitLab CI, an archive for Gradescope, or jobs for Kubernetes.
//! Each is tied to the running swarmlab binary, so the same version grades for the whole term.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use classroom::assignment::FROZEN;
use classroom::{Files, archive};
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::tasks::Basis;
use sha2::{Digest, Sha256};
use versioned_file::replace;

use super::write_files;

/// The system that runs the autograder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum System {
    /// GitHub Actions
    Github,
    /// GitLab pipelines
    Gitlab,
    /// Gradescope's autograder
    Gradescope,
    /// An indexed Job on Kubernetes
    Kubernetes,
}

/// Writes the autograder for `system` to `out`, and returns instructions for the teacher. `shards` machines share the work, and
/// `release` is the URL of the directory with this version's files, if it has one.
pub fn generate(
    system: System,
    class: &Class,
    basis: &Basis,
    shards: u8,
    release: &str,
    out: &Path,
) -> Result<String, CliError> {
    let io = CliError::io("cannot write the autograder");
    let program = fs::read("/proc/self/exe").map_err(CliError::io("cannot read the swarmlab binary"))?;
    let assignment = folder::read(&class.folder)?;
    // A roster or the frozen copy may exceed the size that `Files` allows.
    let mut extra_files = Vec::new();
    if *basis != Basis::Draft {
        extra_files.push((FROZEN.to_owned(), class.assignment.frozen().into_bytes()));
    }
    for (book, _) in &class.gradebooks {
        let name = class.assignment.exceptions.roster.file.clone().unwrap_or_else(|| book.file.clone());
        if Path::new(&name).file_name() != Some(name.as_ref()) {
            return Err(CliError::usage(format!(
                "an autograder needs the roster in the assignment's own folder; copy {name} there"
            )));
        }
        extra_files
            .push((name.clone(), fs::read(class.folder.join(&name)).map_err(CliError::io("cannot read the roster"))?));
    }
    let archive = format!("swarmlab-{}-linux-{}.tar.xz", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
    let url = if release.is_empty() { String::new() } else { format!("{release}/{archive}") };
    let numbers = (1..=shards).map(|number| number.to_string()).collect::<Vec<_>>().join(", ");
    let images: Vec<String> =
        class.assignment.images.iter().map(|image| format!("'{}'", image.replace('\'', r"'\''"))).collect();
    let mut files = Files::new();
    let mut add = |path: &str, template: &str| {
        let text =
            template.replace("@SHARDS@", &shards.to_string()).replace("@NUMBERS@", &numbers).replace("@URL@", &url);
        let text = text.replace("@IMAGES@", &images.join(" "));
        files
            .add("", path, text.replace("@ARCHIVE@", &archive).into_bytes())
            .map_err(|error| CliError::usage(error.to_string()))
    };
    let instructions = match (system, shards) {
        (System::Gradescope, 2..) => {
            return Err(CliError::usage("Gradescope grades each submission by itself; leave out --shards"));
        }
        (System::Gradescope, _) => {
            add("setup.sh", include_str!("ci/setup.sh"))?;
            add("trial.md", &trial_sheet(class))?;
            add("run_autograder", include_str!("ci/run_autograder"))?;
            let own =
                assignment.iter().chain(extra_files.iter().map(|(name, content)| (name.as_str(), content.as_slice())));
            let own: Vec<(String, &[u8])> =
                own.map(|(path, content)| (format!("assignment/{path}"), content)).collect();
            let large: Vec<(&str, &[u8])> = own
                .iter()
                .map(|(path, content)| (path.as_str(), *content))
                .chain([("swarmlab", &program[..])])
                .collect();
            let zip = out.join("autograder.zip");
            replace(&zip, &archive::pack_with("", &files, &large)).map_err(&io)?;
            return Ok(format!(
                "{}: upload this file to Gradescope as the assignment's autograder. If Gradescope's containers don't allow namespaces, \
                 its setup fails and names the alternative",
                zip.display()
            ));
        }
        (System::Github, _) => {
            add(
                ".github/workflows/grade.yml",
                if shards > 1 { include_str!("ci/github-shards.yml") } else { include_str!("ci/github.yml") },
            )?;
            "push this folder to a private GitHub repository, then configure the settings described in .github/workflows/grade.yml"
        }
        (System::Gitlab, _) => {
            add(
                ".gitlab-ci.yml",
                if shards > 1 { include_str!("ci/gitlab-shards.yml") } else { include_str!("ci/gitlab.yml") },
            )?;
            "push this folder to a private GitLab project, then set the variables described in .gitlab-ci.yml"
        }
        (System::Kubernetes, _) => {
            add("jobs.yaml", include_str!("ci/kubernetes.yaml"))?;
            "add the submissions to this folder, then follow the steps at the top of jobs.yaml"
        }
    };
    add("grade.sh", include_str!("ci/grade.sh"))?;
    add("swarmlab.sha256", &format!("{:x}  swarmlab\n", Sha256::digest(&program)))?;
    write_files(&files, out)?;
    write_files(&assignment, out)?;
    extra_files.iter().try_for_each(|(name, content)| replace(&out.join(name), content)).map_err(&io)?;
    // `Files` is meant for students' submissions, and drops any `.gitignore`.
    fs::write(out.join(".gitignore"), "/grades/\n/shards/\n/submissions/\n/swarmlab\n").map_err(&io)?;
    // The link lets the teacher try grade.sh here. It stays out of the repository.
    let _ = fs::remove_file(out.join("swarmlab"));
    std::env::current_exe().and_then(|program| symlink(program, out.join("swarmlab"))).map_err(&io)?;
    let download = match system {
        System::Kubernetes => String::new(),
        _ if url.is_empty() => {
            format!(". The job downloads this build of swarmlab, so also set SWARMLAB_URL to the address of {archive}")
        }
        _ => String::new(),
    };
    Ok(format!("{}: {instructions}{download}", out.display()))
}

/// Returns a sheet with an answer that does nothing. Grading it shows whether a machine can grade.
fn trial_sheet(class: &Class) -> String {
    let Some(exercise) = class.any.exercises.first() else { return String::new() };
    let node = exercise.step().solution.iter().map(|command| command.node.as_str()).find(|node| *node != "lab");
    format!("- Student: trial\n\n```console {{step={}}}\n{}$ true\n```\n", exercise.id, node.unwrap_or("manager1"))
}
