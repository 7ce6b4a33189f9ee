//! Generates autograders: a repository for GitHub Actions or GitLab CI, an archive for Gradescope, or jobs for Kubernetes.
//! Each is tied to the running swarmlab binary, so the same version grades for the whole term.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use classroom::assignment::FROZEN;
use classroom::{Files, archive};
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::output::{Kind, OWN_DIR, OutputDir};
use lab_runner::tasks::Basis;
use sha2::{Digest, Sha256};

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
/// `binary` is this release for those machines, if their architecture isn't this one's.
pub fn generate(
    system: System,
    class: &Class,
    basis: &Basis,
    shards: u8,
    release: Release<'_>,
    binary: Option<&Path>,
    out: &Path,
) -> Result<String, CliError> {
    let mut inputs = class.inputs.clone();
    inputs.push(running_program()?);
    inputs.extend(binary.map(Path::to_owned));
    let out = &OutputDir::open(out, Kind::Autograder, &inputs)?;

    let program = Program::read(binary.unwrap_or(Path::new("/proc/self/exe")))?;
    let assignment = folder::read(&class.folder)?;
    let extra_files = extra_files(class, basis)?;
    let autograder = Autograder { class, program, assignment, extra_files, shards, release };

    let (path, template, instructions) = match system {
        System::Gradescope => return autograder.pack_for_gradescope(out),
        System::Github => (
            ".github/workflows/grade.yml",
            if shards > 1 { include_str!("ci/github-shards.yml") } else { include_str!("ci/github.yml") },
            "push this folder to a private GitHub repository, then configure the settings described in .github/workflows/grade.yml",
        ),
        System::Gitlab => (
            ".gitlab-ci.yml",
            if shards > 1 { include_str!("ci/gitlab-shards.yml") } else { include_str!("ci/gitlab.yml") },
            "push this folder to a private GitLab project, then set the variables described in .gitlab-ci.yml",
        ),
        System::Kubernetes => (
            "jobs.yaml",
            include_str!("ci/kubernetes.yaml"),
            "add the submissions to this folder, then follow the steps at the top of jobs.yaml",
        ),
    };
    autograder.write_folder(path, template, out)?;

    let mut text = format!("{}: {instructions}", out.path().display());
    if system != System::Kubernetes && release.address.is_empty() {
        text += ". The job downloads this release of swarmlab, so also set SWARMLAB_URL to the address of ";
        text += &archive_name();
    }
    Ok(text)
}

/// The build that generates an autograder.
#[derive(Debug, Clone, Copy)]
pub struct Release<'a> {
    /// The version and the commit, as in `swarmlab --version`.
    pub version: &'a str,
    /// The URL of the directory with the release's files, or an empty string.
    pub address: &'a str,
}

/// The swarmlab binary that an autograder pins.
struct Program {
    bytes: Vec<u8>,
    /// As `uname -m` prints it.
    architecture: &'static str,
}

impl Program {
    fn read(path: &Path) -> Result<Self, CliError> {
        const MAX_BYTES: u64 = 1 << 30;

        let mut bytes = Vec::new();
        let read = fs::File::open(path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes));
        read.map_err(|error| CliError::caused_by(format!("cannot read {}", path.display()), error))?;

        // The field `e_machine`; see elf(5).
        let is_program = bytes.starts_with(b"\x7fELF") && (bytes.len() as u64) < MAX_BYTES;
        let architecture = match bytes.get(18..20).filter(|_| is_program) {
            Some([62, 0]) => "x86_64",
            Some([183, 0]) => "aarch64",
            _ => {
                return Err(CliError::usage(format!(
                    "{} isn't a program for x86_64 or aarch64; pass bin/swarmlab from a release's archive",
                    path.display()
                )));
            }
        };
        Ok(Self { bytes, architecture })
    }
}

/// What the autograders for all systems are made of.
struct Autograder<'a> {
    class: &'a Class,
    program: Program,
    assignment: Files,
    /// See [`extra_files`].
    extra_files: Vec<(String, Vec<u8>)>,
    shards: u8,
    release: Release<'a>,
}

impl Autograder<'_> {
    /// Fills in templates, each given with the path of its file.
    fn fill(&self, templates: &[(&str, &str)]) -> Result<Files, CliError> {
        let archive = archive_name();
        let url =
            if self.release.address.is_empty() { String::new() } else { format!("{}/{archive}", self.release.address) };
        let numbers: Vec<String> = (1..=self.shards).map(|number| number.to_string()).collect();
        let images: Vec<String> =
            self.class.assignment.images.iter().map(|image| format!("'{}'", image.replace('\'', r"'\''"))).collect();

        let mut files = Files::new();
        for (path, template) in templates {
            let text = template
                .replace("@SHARDS@", &self.shards.to_string())
                .replace("@NUMBERS@", &numbers.join(", "))
                .replace("@PINNED@", self.program.architecture)
                .replace("@VERSION@", self.release.version)
                .replace("@URL@", &url)
                .replace("@IMAGES@", &images.join(" "))
                .replace("@ARCHIVE@", &archive);
            files.add("", path, text.into_bytes()).map_err(CliError::other)?;
        }
        Ok(files)
    }

    /// Writes the archive that Gradescope expects, and returns instructions for the teacher.
    fn pack_for_gradescope(&self, out: &OutputDir) -> Result<String, CliError> {
        if self.shards > 1 {
            return Err(CliError::usage("Gradescope grades each submission by itself; leave out --shards"));
        }

        if self.program.architecture != "x86_64" {
            return Err(CliError::usage(format!(
                "Gradescope runs on x86_64; unpack {}, and pass its bin/swarmlab with --binary",
                archive_name()
            )));
        }

        let filled_templates = self.fill(&[
            ("setup.sh", include_str!("ci/setup.sh")),
            ("trial.md", &trial_sheet(self.class)),
            ("run_autograder", include_str!("ci/run_autograder")),
        ])?;

        let assignment_folder = self.assignment_folder();
        let mut verbatim: Vec<(&str, &[u8])> =
            assignment_folder.iter().map(|(path, content)| (path.as_str(), *content)).collect();
        verbatim.push(("swarmlab", &self.program.bytes));

        let batch = out.batch()?;
        batch.add("autograder.zip", archive::pack_with("", &filled_templates, &verbatim))?;
        batch.commit()?;

        let zip = out.path().join("autograder.zip");
        Ok(format!(
            "{}: upload this file to Gradescope as the assignment's autograder. If Gradescope's containers don't allow namespaces, \
                     its setup fails and names the alternative",
            zip.display()
        ))
    }

    /// Returns the assignment's files and the extra files, with paths under `assignment/`.
    fn assignment_folder(&self) -> Vec<(String, &[u8])> {
        let extra = self.extra_files.iter().map(|(name, content)| (name.as_str(), content.as_slice()));
        self.assignment.iter().chain(extra).map(|(path, content)| (format!("assignment/{path}"), content)).collect()
    }

    /// Writes the assignment, `grade.sh` and the system's job definition, which is `template` at `path`.
    fn write_folder(&self, path: &str, template: &str, out: &OutputDir) -> Result<(), CliError> {
        let running = running_program()?;
        let checksum = format!("{}  swarmlab\n", hex::encode(Sha256::digest(&self.program.bytes)));
        let files =
            self.fill(&[(path, template), ("grade.sh", include_str!("ci/grade.sh")), ("swarmlab.sha256", &checksum)])?;

        let mut batch = out.batch()?;
        batch.replace_all("exercises");
        batch.add_all("", &files)?;
        batch.add_all("", &self.assignment)?;
        self.extra_files.iter().try_for_each(|(name, content)| batch.add(name, content))?;
        batch.add(
            ".gitignore",
            format!("/gradebook/\n/grades/\n/shards/\n/submissions*/\n/swarmlab\n/{OWN_DIR}/kept-*\n"),
        )?;

        // The link lets the teacher try grade.sh here. It stays out of the repository.
        batch.link("swarmlab", &running)?;
        batch.commit().map(drop)
    }
}

fn running_program() -> Result<PathBuf, CliError> {
    std::env::current_exe().map_err(CliError::io("cannot find the swarmlab binary"))
}

/// Returns the frozen copy and the rosters, by name. They may exceed the size that [`Files`] allows.
fn extra_files(class: &Class, basis: &Basis) -> Result<Vec<(String, Vec<u8>)>, CliError> {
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
        // It may be the course's.
        let file = class.inputs.iter().rfind(|input| input.ends_with(&name)).cloned().unwrap_or_default();
        let roster = fs::read(file).map_err(CliError::io("cannot read the roster"))?;
        extra_files.push((name, roster));
    }
    Ok(extra_files)
}

/// Returns the file name of this release's archive for hosted runners. `grade.sh` adapts it to any other.
fn archive_name() -> String {
    format!("swarmlab-{}-linux-x86_64.tar.xz", env!("CARGO_PKG_VERSION"))
}

/// Returns a sheet with an answer that does nothing. Grading it shows whether a machine can grade.
fn trial_sheet(class: &Class) -> String {
    let Some(exercise) = class.any.exercises.first() else { return String::new() };
    let node = exercise.step().solution.iter().map(|command| command.node.as_str()).find(|node| *node != "lab");
    format!("- Student: trial\n\n```console {{step={}}}\n{}$ true\n```\n", exercise.id, node.unwrap_or("manager1"))
}
