//! Finds the YAML in a step's commands and output, which the theme highlights.

/// Splits a command that writes a YAML file into its first line, the here-document, and the delimiter with what follows.
pub(super) fn here_document(command: &str) -> Option<(&str, &str, &str)> {
    let (first, rest) = command.split_once('\n')?;
    let (_, redirection) = first.split_once("<<")?;
    let delimiter = redirection.split_whitespace().next()?.trim_matches(['\'', '"', '-']);

    let end = format!("{rest}\n").find(&format!("\n{delimiter}\n"))?;
    names_file(first).then_some((first, rest.get(..end)?, rest.get(end + 1..)?))
}

/// Returns whether a command prints YAML.
pub(super) fn is_printed_by(command: &str) -> bool {
    let printers = ["cat ", "head ", "tail ", "docker stack config ", "swarmlab export kubernetes "];
    printers.iter().any(|printer| command.starts_with(printer)) && names_file(command)
}

fn names_file(line: &str) -> bool {
    line.split_whitespace().any(|word| word.ends_with(".yml") || word.ends_with(".yaml"))
}
