//! `edit FILE`, the text editor on every node. The machine may have none, or only one that a beginner can't leave.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

/// The program's name.
pub const NAME: &str = "edit";

/// Runs the editor with the arguments after its name.
pub fn main(args: &[String]) -> ExitCode {
    let file = match args {
        [file] if !file.starts_with('-') => file,
        _ => {
            eprintln!("Usage: {NAME} FILE\n\nCtrl-S saves the file, and Ctrl-Q leaves the editor.");
            return ExitCode::from(2);
        }
    };
    if !(std::io::stdin().is_terminal() && std::io::stdout().is_terminal()) {
        eprintln!("{NAME} needs a terminal. In a script, write the file with `cat > {file} <<'EOF'`.");
        return ExitCode::FAILURE;
    }

    // The list of keys is a message, and must not disappear while a beginner is still looking for it.
    let config = kibi::Config { message_dur: Duration::from_secs(24 * 3600), ..kibi::Config::default() };
    match kibi::Editor::new(config).and_then(|mut editor| editor.run(Some(file))) {
        Ok(()) => return ExitCode::SUCCESS,
        Err(kibi::Error::Io(error)) => eprintln!("{NAME}: {file}: {error}"),
        Err(_) => eprintln!("{NAME}: the terminal doesn't report its size; resize its window and try again"),
    }
    ExitCode::FAILURE
}
