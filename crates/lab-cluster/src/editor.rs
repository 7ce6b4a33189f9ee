//! `edit FILE`, the text editor on every node. The machine may have none, or only one that a beginner can't leave.

use std::fs::{self, File};
use std::io::{self, BufReader, IsTerminal, Read};
use std::process::ExitCode;

use lab::{ChangeError, FileChange};
use tempfile::TempDir;

/// The program's name.
pub const NAME: &str = "edit";
/// The environment variable that is set in a shell whose terminal is in a page.
pub const PAGE_VARIABLE: &str = "SWARMLAB_PAGE";

const USAGE: &str = "Usage: edit FILE             open the file, in the page's editor if this terminal is in a page
       edit --here FILE      open it in this terminal: Ctrl-S saves, and F10 or Ctrl-Q quits
       edit --apply FILE     apply a change from the book, which is read from standard input";
/// The maximum size of a change, and of the file that it's applied to.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum EditError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error("each line of a change must start with a space, `-` or `+`")]
    NoDiff,
    #[error("the file or the change is larger than 1 MiB")]
    TooLarge,
    #[error("the terminal doesn't report its size; resize its window and try again")]
    NoSize,
}

impl From<kibi::Error> for EditError {
    fn from(error: kibi::Error) -> Self {
        if let kibi::Error::Io(error) = error { Self::Io(error) } else { Self::NoSize }
    }
}

/// Runs the editor with the arguments after its name.
pub fn main(args: &[String]) -> ExitCode {
    let (option, file) = match args {
        [file] if !file.starts_with('-') => ("", file),
        [option, file] if option == "--here" || option == "--apply" => (option.as_str(), file),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };

    let result = match option {
        "--apply" => apply(file),
        _ if !(io::stdin().is_terminal() && io::stdout().is_terminal()) => {
            eprintln!("{NAME} needs a terminal. In a script, write the file with `cat > {file} <<'EOF'`.");
            return ExitCode::FAILURE;
        }
        "" if std::env::var_os(PAGE_VARIABLE).is_some() => open_in_page(file),
        _ => open_here(file),
    };

    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{NAME}: {file}: {error}");
    ExitCode::FAILURE
}

fn apply(file: &str) -> Result<(), EditError> {
    let diff = read_limited(io::stdin())?;
    let change = FileChange::new(file, &diff).ok_or(EditError::NoDiff)?;
    let text = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => change.apply("").map_err(|_| error)?,
        opened => change.apply(&read_limited(opened?)?)?,
    };
    Ok(fs::write(file, text)?)
}

fn read_limited(from: impl Read) -> Result<String, EditError> {
    let text = io::read_to_string(from.take(MAX_BYTES + 1))?;
    if text.len() as u64 > MAX_BYTES { Err(EditError::TooLarge) } else { Ok(text) }
}

/// Prints the escape sequence that `page/terminal/screen.js` in `lab-web` listens for.
fn open_in_page(file: &str) -> Result<(), EditError> {
    let path = serde_json::Value::from(std::path::absolute(file)?.to_string_lossy());
    println!("\x1b]7771;{path}\x07Opened in the Editor pane. Ctrl+S saves the file.");
    Ok(())
}

fn open_here(file: &str) -> Result<(), EditError> {
    // The editor must also open on a full disk, where it does without these settings.
    let settings = write_settings();
    if let Ok(directory) = &settings {
        // SAFETY: `edit` starts no threads.
        unsafe { std::env::set_var("XDG_CONFIG_HOME", directory.path()) };
    }

    Ok(kibi::run(Some(file), &mut BufReader::new(Keyboard))?)
}

/// Returns a temporary configuration directory, which is Kibi's only source of settings.
fn write_settings() -> io::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    fs::create_dir(directory.path().join("kibi"))?;
    // The list of keys is a message, and must not disappear while a beginner is still looking for it.
    fs::write(directory.path().join("kibi/config.ini"), "message_duration = 86400\n")?;
    Ok(directory)
}

/// Standard input, with F10 turned into Ctrl-Q, which browsers and IDEs keep for themselves. Kibi's keys are fixed.
struct Keyboard;

impl Read for Keyboard {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = io::stdin().read(bytes)?;
        if &bytes[..count] == b"\x1b[21~" { b"\x11".as_slice().read(bytes) } else { Ok(count) }
    }
}
