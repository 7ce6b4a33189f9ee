//! Writes the `.bashrc` of a node's root user.

use std::fs;
use std::path::Path;

/// The part of a node's `.bashrc` that records commands.
///
/// Bash expands `PS0` just before it runs a command. The hook passes on the short variables that the command uses.
/// What is typed into a running command passes no hook, so the shell starts
/// again on a terminal that `swarmlab journal` relays.
const JOURNAL_HOOKS: &str = r#"_journal() {
  local _code=$?
  [ -d /root/.swarmlab ] || return $_code
  (
    _line=$(HISTTIMEFORMAT='' history 1) _rest=$_line
    while [[ $_rest =~ \$\{?([A-Za-z][A-Za-z0-9_]*)(.*) ]]; do
      _name=${BASH_REMATCH[1]} _rest=${BASH_REMATCH[2]} _value=${!_name-}
      [ ${#_value} -le 16 ] && export "SWARMLAB_VAR_$_name=$_value"
    done
    exec /swarmlab/bin/swarmlab journal "$1" $$ $_code "$_line"
  )
  return $_code
}
PS0='$(_journal begin)'
PROMPT_COMMAND="_journal end; $PROMPT_COMMAND"
if [[ -d /root/.swarmlab && -z $SWARMLAB_TERMINAL$BASH_EXECUTION_STRING && $- = *i* && -t 0 && -t 1 ]]; then
  exec /swarmlab/bin/swarmlab journal terminal bash
fi
"#;

/// The part of a node's `.bashrc` that notes how each command ended, which the history doesn't say. Bash expands `\#` to
/// the number of commands that it has run, so an empty line adds nothing.
const EXIT_HOOK: &str = r#"_note_exit() {
  local code=$? number='\#'
  [ "${number@P}" = "${_noted:-1}" ] && return
  _noted=${number@P}
  { printf '\0%s ' $code; HISTTIMEFORMAT='' history 1; } 2>/dev/null >>/root/.swarmlab-exits
}
"#;

/// The part of a node's `.bashrc` that tells a page where each prompt ends and each command's output begins. The module
/// `prompt` in `lab-web` reads these marks, and the colour sets commands apart for the reader. Homework has no
/// commands for a page to type.
const PAGE_MARKS: &str = r#"if [[ -n $SWARMLAB_PAGE && ! -d /root/.swarmlab ]]; then
  PS1='\[\e[32m\]'$PS1'\[\e[m\e]7770;$$.$((++_prompts));$?;\w\a\]' PS0+='\e]7770;\a'
fi
"#;

const BASHRC_END: &str = "# swarmlab rewrites the lines above at every boot. Add your own below.\n";

/// Returns whether the learner has added nothing to this `.bashrc`. In releases up to 0.3.0, it ended with the completion.
pub fn is_plain_bashrc(text: &[u8]) -> bool {
    [BASHRC_END, include_str!("completion.bash")].iter().any(|end| text.ends_with(end.as_bytes()))
}

/// Brings our part of `.bashrc` up to date, and keeps the learner's. Also creates the file for its exit codes.
pub fn write(node: &str) -> std::io::Result<()> {
    // `docker` adds to this file only where it exists. It may be there already, and the node works without it.
    let _ = fs::File::create_new("/root/.swarmlab-exits");

    let path = Path::new("/root/.bashrc");
    // The node's users may have put anything there, such as a pipe.
    let is_readable = path.metadata().is_ok_and(|file| file.is_file() && file.len() < 1 << 20);
    let before = if is_readable { fs::read(path)? } else { Vec::new() };
    let marker = before.windows(BASHRC_END.len()).position(|line| line == BASHRC_END.as_bytes());
    let own = marker.map_or(&[][..], |at| &before[at + BASHRC_END.len()..]);

    // Opening a pipe would block the boot.
    if path.metadata().is_ok_and(|file| !file.is_file()) {
        return Err(std::io::Error::other("it isn't a regular file"));
    }

    let wanted = [bashrc(node).as_bytes(), own].concat();
    if wanted == before { Ok(()) } else { fs::write(path, wanted) }
}

/// Returns a node's `.bashrc`, which sets up the prompt, persistent history, the hooks that record commands, and
/// `docker` completion.
fn bashrc(node: &str) -> String {
    format!(
        "PS1='{node}$ '\n\
         HISTFILE=/root/.bash_history HISTCONTROL=ignoredups\n\
         shopt -s histappend\n\
         PROMPT_COMMAND='_note_exit; history -a'\n{EXIT_HOOK}{JOURNAL_HOOKS}{PAGE_MARKS}{}{BASHRC_END}",
        include_str!("completion.bash")
    )
}
