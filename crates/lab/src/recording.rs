//! Compares recorded output with observed output.
//!
//! A chapter shows real output, including ids, because that is what a learner will see. Ids, times, tokens and the
//! widths of their columns differ between runs, so both outputs are normalised before comparison ([`normalise`]).
//! Authors can elide anything else that varies: `[..]` matches text within a line, and a `...` line matches any number
//! of lines.
//!
//! Docker redraws its progress display (`overall progress: 1 out of 3 tasks`) repeatedly. Without a terminal, each
//! redraw prints new lines, so the number of lines depends on timing. [`tidy`] keeps only the final state, as a
//! terminal would.

/// Cleans up output for recording. Removes colours, carriage returns, trailing whitespace and all but the final state
/// of a progress display.
pub fn tidy(output: &str) -> String {
    let plain = strip_controls(output);
    let mut lines: Vec<&str> = plain.lines().map(str::trim_end).collect();
    drop_notices(&mut lines);
    collapse_progress(&lines).join("\n").trim_start_matches('\n').trim_end().to_owned()
}

/// The first and last words of notices that the Docker client prints. A notice spans up to four lines plus a blank
/// line. Notices are dropped because they depend on the engine or the machine and are irrelevant to the chapter.
const NOTICES: [(&str, &str); 3] = [
    // Printed when a lab has no registry. A lab doesn't need one if its images are already on every node.
    ("could not be accessed on a registry to record", "versions of the image."),
    // Printed by a client without the buildx plugin.
    ("DEPRECATED: The legacy builder is deprecated", "https://docs.docker.com/go/buildx/"),
    // Printed for a resource limit when the user has no cgroup to enforce it with.
    ("WARNING: Your kernel does not support", "discarded."),
];

fn drop_notices(lines: &mut Vec<&str>) {
    for (first, last) in NOTICES {
        while let Some(at) = lines.iter().position(|line| line.contains(first)) {
            let end = lines.iter().skip(at).take(4).position(|line| line.contains(last)).unwrap_or(0);
            lines.drain(at..=at + end);
            // Remove the blank line that ends the notice. The id of a newly created object may come before that line,
            // because stdout (the id) and stderr (the notice) are interleaved.
            if let Some(empty) = lines.iter().skip(at).take(2).position(|line| line.is_empty()) {
                lines.remove(at + empty);
            }
        }
    }
}

/// Keeps the final state of each line that Docker redraws, in order of first appearance.
fn collapse_progress(lines: &[&str]) -> Vec<String> {
    let mut out: Vec<(Option<String>, String)> = Vec::new();
    for line in lines {
        let key = progress_key(line);
        match key.as_ref().and_then(|k| out.iter_mut().rev().find(|(known, _)| known.as_ref() == Some(k))) {
            Some((_, shown)) => *shown = (*line).to_owned(),
            None => out.push((key, (*line).to_owned())),
        }
    }

    // Without a terminal, Docker may print a task's progress line with an empty state.
    out.retain(|(key, line)| key.as_ref().is_none_or(|k| line.len() != k.len() + 1));
    out.into_iter().map(|(_, l)| l).collect()
}

/// The placeholder for a truncated id.
const SHORT_ID: &str = "<short-id>";

/// Returns the label of a progress line: `overall progress`, `1/3`, `verify`, or a node id for a global service.
fn progress_key(line: &str) -> Option<String> {
    let (head, rest) = line.split_once(':')?;
    let is_slot = head.split_once('/').is_some_and(|(a, b)| digits(a) && digits(b));
    let may_be_node_id = head.len() == 12 && head.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let is_node = may_be_node_id && (mixed(head) || rest.contains("[="));
    (head == "overall progress" || head == "verify" || is_slot || is_node).then(|| head.to_owned())
}

fn digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

fn mixed(text: &str) -> bool {
    text.bytes().any(|b| b.is_ascii_digit()) && text.bytes().any(|b| b.is_ascii_lowercase())
}

/// Returns whether `text` contains digits, and so may be an id rather than an ordinary word. This includes text that is
/// all digits, because one in 280 short hex ids has no letter, and a chapter can have a hundred ids.
fn cannot_be_word(text: &str) -> bool {
    mixed(text) || digits(text)
}

/// Removes terminal escapes and carriage returns.
fn strip_controls(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            // A control sequence ends with a character from `@` to `~`. Other escapes have one more character.
            '\u{1b}' => {
                if chars.next() == Some('[') {
                    chars.find(|c| ('@'..='~').contains(c));
                }
            }
            '\r' => {}
            c if c.is_control() && c != '\n' && c != '\t' => {}
            c => out.push(c),
        }
    }
    out
}

/// Replaces ids, times, ages and tokens in a line with placeholders, and collapses runs of spaces.
pub fn normalise(line: &str) -> String {
    squeeze(&joined(&pieces(line, None)))
}

/// Normalises an observed line for comparison with a `recorded` line that contains a short (12-character) id. One in a
/// hundred short ids has only letters and looks like a word. Any 12-letter word is therefore treated as an id, unless
/// the same word is in `recorded`.
fn normalise_against(recorded: &str, line: &str) -> String {
    squeeze(&joined(&pieces(line, Some(recorded))))
}

fn joined(pieces: &[Piece<'_>]) -> String {
    pieces.iter().map(|piece| piece.class.unwrap_or(piece.text)).collect()
}

/// Makes output reproducible for reports.
///
/// Applies [`tidy`], replaces ids, times and tokens with placeholders, and separates columns by two spaces, because
/// column widths depend on relative times such as `3 seconds ago`.
pub fn steady(output: &str) -> String {
    tidy(output).lines().map(steady_line).collect::<Vec<_>>().join("\n")
}

fn steady_line(line: &str) -> String {
    let joined = joined(&pieces(line, None));
    let body = joined.trim_start();
    let columns: Vec<&str> = body.split("  ").map(str::trim).filter(|column| !column.is_empty()).collect();
    format!("{}{}", joined.get(..joined.len() - body.len()).unwrap_or_default(), columns.join("  "))
}

/// Collapses runs of spaces after the indentation, because a column's width may depend on an id or an age.
fn squeeze(line: &str) -> String {
    let line = line.trim_end();
    let body = line.trim_start();
    let indent = line.get(..line.len() - body.len()).unwrap_or_default();
    let words: Vec<&str> = body.split_whitespace().collect();
    format!("{indent}{}", words.join(" "))
}

/// A part of a line: plain text, or a value that differs from run to run.
struct Piece<'a> {
    text: &'a str,
    class: Option<&'static str>,
}

/// Splits a line into plain text and run-specific values. If `known_words` is set, any word that has the shape of an id
/// and isn't in `known_words` counts as an id.
fn pieces<'a>(line: &'a str, known_words: Option<&str>) -> Vec<Piece<'a>> {
    let mut out: Vec<Piece<'_>> = Vec::new();
    let mut plain_start = 0;
    let mut offset = 0;
    let bytes = line.as_bytes();
    while offset < bytes.len() {
        // A value never starts in the middle of a word.
        let is_in_word = offset > 0 && bytes[offset - 1].is_ascii_alphanumeric();
        let value = if is_in_word { None } else { line.get(offset..).and_then(|rest| varying(rest, known_words)) };
        let Some((len, class)) = value else {
            offset += 1;
            continue;
        };

        if plain_start < offset {
            out.push(Piece { text: line.get(plain_start..offset).unwrap_or_default(), class: None });
        }
        out.push(Piece { text: line.get(offset..offset + len).unwrap_or_default(), class: Some(class) });
        offset += len;
        plain_start = offset;
    }

    if plain_start < line.len() {
        out.push(Piece { text: line.get(plain_start..).unwrap_or_default(), class: None });
    }
    out
}

/// Returns the length and placeholder of the run-specific value at the start of `text`.
fn varying(text: &str, known_words: Option<&str>) -> Option<(usize, &'static str)> {
    token(text).or_else(|| time(text)).or_else(|| age(text)).or_else(|| id(text, known_words))
}

fn prefix_len(text: &str, test: impl Fn(u8) -> bool) -> usize {
    text.bytes().take_while(|b| test(*b)).count()
}

fn token(text: &str) -> Option<(usize, &'static str)> {
    for (prefix, class) in [("SWMTKN-1-", "<token>"), ("SWMKEY-1-", "<key>")] {
        if let Some(rest) = text.strip_prefix(prefix) {
            let len = prefix_len(rest, |b| b.is_ascii_alphanumeric() || b"-+/=".contains(&b));
            return (len >= 20).then_some((prefix.len() + len, class));
        }
    }
    let rest = text.strip_prefix("sha256:")?;
    (prefix_len(rest, |b| b.is_ascii_hexdigit()) == 64).then_some((71, "<digest>"))
}

/// Matches an object id: 25 alphanumerics for swarm objects, 64 hex digits for containers and images, or 12 characters
/// when truncated. Twelve letters without a digit could also be an ordinary word. They count as an id only if
/// `known_words` is set and doesn't contain them.
fn id(text: &str, known_words: Option<&str>) -> Option<(usize, &'static str)> {
    let len = prefix_len(text, |b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let ends = text.as_bytes().get(len).is_none_or(|b| !b.is_ascii_alphanumeric());
    let word = text.get(..len)?;
    let class = match len {
        12 => SHORT_ID,
        25 => "<id>",
        64 if word.bytes().all(|b| b.is_ascii_hexdigit()) => "<long-id>",
        _ => return None,
    };

    // A match longer than 12 characters has at least 25, which is too long for an ordinary word.
    let known = len > 12 || cannot_be_word(word) || known_words.is_some_and(|words| !words.contains(word));
    (ends && known).then_some((len, class))
}

/// Matches a timestamp such as `2026-01-02T03:04:05.678Z` or `2026-01-02 03:04:05 +0000 UTC`.
fn time(text: &str) -> Option<(usize, &'static str)> {
    // `d` stands for a digit, and `?` for the separator between the date and the time.
    let shape = b"dddd-dd-dd?dd:dd:dd";
    let bytes = text.as_bytes();
    if bytes.len() < shape.len() {
        return None;
    }
    let fits = shape.iter().zip(bytes).all(|(s, b)| match s {
        b'd' => b.is_ascii_digit(),
        b'?' => *b == b'T' || *b == b' ',
        other => other == b,
    });
    if !fits {
        return None;
    }

    let mut len = shape.len();
    let rest = |len: usize| text.get(len..).unwrap_or_default();
    if let Some(fraction) = rest(len).strip_prefix('.') {
        len += 1 + prefix_len(fraction, |b| b.is_ascii_digit());
    }

    Some((len + zone_len(rest(len)), "<time>"))
}

/// Returns the length of the time zone at the start of `text`, or 0 if there is none.
fn zone_len(text: &str) -> usize {
    if let Some(utc) = [" +0000 UTC", " +0000 utc", "Z"].into_iter().find(|utc| text.starts_with(*utc)) {
        return utc.len();
    }
    match text.as_bytes() {
        [b'+' | b'-', _, _, b':', _, _, ..] => "+hh:mm".len(),
        _ => 0,
    }
}

/// Matches Docker's human-readable durations, such as `3 seconds`, `About a minute ago` or `Less than a second`.
fn age(text: &str) -> Option<(usize, &'static str)> {
    let fixed = ["Less than a second", "About a minute", "About an hour"].iter().find(|f| {
        // Ignore case, because Docker lowercases the first letter within a sentence: "Running about a minute ago".
        text.get(..f.len()).is_some_and(|t| t.eq_ignore_ascii_case(f))
    });
    let len = match fixed {
        Some(fixed) => fixed.len(),
        None => counted_age_len(text)?,
    };

    let ago = text.get(len..).is_some_and(|r| r.starts_with(" ago"));
    Some((len + if ago { 4 } else { 0 }, "<age>"))
}

/// Returns the length of a number with a unit of time, such as `3 seconds`, at the start of `text`.
fn counted_age_len(text: &str) -> Option<usize> {
    let digits = prefix_len(text, |b| b.is_ascii_digit());
    if digits == 0 || digits > 4 {
        return None;
    }

    let rest = text.get(digits..)?.strip_prefix(' ')?;
    let unit = ["second", "minute", "hour", "day", "week", "month", "year"].iter().find(|u| rest.starts_with(**u))?;
    let plural = usize::from(rest.get(unit.len()..).is_some_and(|r| r.starts_with('s')));
    Some(digits + 1 + unit.len() + plural)
}

/// Returns whether a recorded line matches an observed line.
pub fn line_matches(recorded: &str, observed: &str) -> bool {
    if recorded == observed || glob(&squeeze(recorded), &squeeze(observed)) {
        return true;
    }
    let normal = normalise(recorded);
    glob(&normal, &normalise(observed))
        || (normal.contains(SHORT_ID) && glob(&normal, &normalise_against(recorded, observed)))
}

/// Matches `text` against `pattern`, in which `[..]` matches any text.
fn glob(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split("[..]");
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let mut parts: Vec<&str> = parts.collect();
    let Some(last) = parts.pop() else { return rest.is_empty() };
    for part in parts {
        match rest.find(part) {
            Some(at) => rest = rest.get(at + part.len()..).unwrap_or_default(),
            None => return false,
        }
    }
    rest.ends_with(last)
}

/// A recorded line that matches any number of lines.
pub const ANY_LINES: &str = "...";

/// Returns whether `observed`, which must have been through [`tidy`], matches `recorded` line by line.
///
/// Docker's client changed its usage errors in version 28. If `observed` is from an older one, only the error itself is compared.
pub fn matches(recorded: &str, observed: &str) -> bool {
    let mut recorded = lines(recorded);
    let mut observed = lines(observed);
    trim_usage_errors(&mut recorded, &mut observed);

    // `reached[n]` is true if the recorded lines so far can match the first `n` observed lines.
    let mut reached = vec![false; observed.len() + 1];
    reached[0] = true;
    for line in recorded {
        let mut next = vec![false; observed.len() + 1];
        if line.trim() == ANY_LINES {
            // The wildcard consumes any number of observed lines.
            if let Some(earliest) = reached.iter().position(|is_reached| *is_reached) {
                next[earliest..].fill(true);
            }
        } else {
            // Any other line consumes exactly one.
            for (n, observed_line) in observed.iter().enumerate() {
                next[n + 1] = reached[n] && line_matches(line, observed_line);
            }
        }
        reached = next;
    }
    reached[observed.len()]
}

/// If `recorded` is a usage error and `observed` may be an older client's, reduces both to the error itself.
fn trim_usage_errors<'a>(recorded: &mut Vec<&'a str>, observed: &mut Vec<&'a str>) {
    let (Some(last_recorded), Some(last_observed)) = (recorded.last(), observed.last()) else { return };
    let is_usage_error = last_recorded.starts_with("Run 'docker ") && last_recorded.ends_with(" for more information");
    if !is_usage_error || !last_observed.ends_with('.') {
        return;
    }

    observed.retain(|line| !line.starts_with("See 'docker "));
    recorded.truncate(recorded.iter().position(|line| line.is_empty()).unwrap_or(recorded.len()));
    for line in recorded.iter_mut().chain(observed) {
        *line = line.trim_end_matches([':', '.']);
    }
}

/// Like [`matches()`], but accepts the lines in any order. Lines without wildcards are matched first.
pub fn matches_unordered(recorded: &str, observed: &str) -> bool {
    let mut open: Vec<&str> = lines(observed);
    let mut recorded = lines(recorded);
    let allows_extra = recorded.iter().any(|l| l.trim() == ANY_LINES);
    recorded.retain(|l| l.trim() != ANY_LINES);
    recorded.sort_by_key(|l| l.contains("[..]"));

    for line in recorded {
        match open.iter().position(|o| line_matches(line, o)) {
            Some(at) => drop(open.swap_remove(at)),
            None => return false,
        }
    }
    allows_extra || open.is_empty()
}

fn lines(text: &str) -> Vec<&str> {
    let text = text.trim_end();
    if text.is_empty() { Vec::new() } else { text.lines().map(str::trim_end).collect() }
}

/// Aligns recorded and observed lines by their longest common subsequence.
pub(crate) fn pair_lines<'r, 'o>(recorded: &'r str, observed: &'o str) -> Vec<(Option<&'r str>, Option<&'o str>)> {
    let recorded = lines(recorded);
    let observed = lines(observed);

    // Return long outputs unaligned, because the alignment needs a table of quadratic size.
    if recorded.len().saturating_mul(observed.len()) > 1_000_000 {
        let only_recorded = recorded.into_iter().map(|line| (Some(line), None));
        let only_observed = observed.into_iter().map(|line| (None, Some(line)));
        return only_recorded.chain(only_observed).collect();
    }

    // `common[i][j]` is the number of lines that `recorded[i..]` and `observed[j..]` have in common.
    // Where two lines differ, skip the one whose loss leaves more lines in common.
    let common = common_lengths(&recorded, &observed);
    let mut pairs = Vec::new();
    let mut i = 0;
    let mut j = 0;
    while i < recorded.len() && j < observed.len() {
        if line_matches(recorded[i], observed[j]) {
            pairs.push((Some(recorded[i]), Some(observed[j])));
            i += 1;
            j += 1;
        } else if common[i + 1][j] >= common[i][j + 1] {
            pairs.push((Some(recorded[i]), None));
            i += 1;
        } else {
            pairs.push((None, Some(observed[j])));
            j += 1;
        }
    }

    pairs.extend(recorded[i..].iter().map(|line| (Some(*line), None)));
    pairs.extend(observed[j..].iter().map(|line| (None, Some(*line))));
    pairs
}

/// Returns a table whose entry `[i][j]` is the length of the longest common subsequence of `recorded[i..]` and
/// `observed[j..]`.
fn common_lengths(recorded: &[&str], observed: &[&str]) -> Vec<Vec<u32>> {
    let mut common = vec![vec![0; observed.len() + 1]; recorded.len() + 1];
    for i in (0..recorded.len()).rev() {
        for j in (0..observed.len()).rev() {
            common[i][j] = if line_matches(recorded[i], observed[j]) {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }
    common
}

/// Formats a diff, with `-` for lines that are only recorded and `+` for lines that are only observed. A `...` line
/// isn't marked as a difference.
pub fn difference(recorded: &str, observed: &str) -> String {
    let mut out = Vec::new();
    for (recorded, observed) in pair_lines(recorded, observed) {
        match (recorded, observed) {
            (Some(_), Some(line)) => out.push(format!("  {line}")),
            (Some(line), None) if line.trim() == ANY_LINES => out.push("  ...".to_owned()),
            (Some(line), None) => out.push(format!("- {line}")),
            (None, Some(line)) => out.push(format!("+ {line}")),
            (None, None) => {}
        }
    }
    out.join("\n")
}

/// Returns `(recorded, observed)` pairs of the ids and tokens that differ in this run.
///
/// A chapter shows `docker swarm join --token SWMTKN-1-...` with the token that was recorded a block earlier. A learner
/// copies the token from their own terminal, and the runner substitutes it using these pairs.
pub fn bindings(recorded: &str, observed: &str) -> Vec<(String, String)> {
    let mut out: Vec<(String, String)> = Vec::new();
    for pair in pair_lines(recorded, observed) {
        let (Some(recorded), Some(observed)) = pair else { continue };
        let old = values(recorded);
        let has_short_id = old.iter().any(|(class, _)| *class == SHORT_ID);
        let new = varying_values(pieces(observed, has_short_id.then_some(recorded)));

        let have_same_classes = old.iter().map(|(class, _)| class).eq(new.iter().map(|(class, _)| class));
        if have_same_classes {
            let pairs = old.into_iter().zip(new).map(|((_, old), (_, new))| (old, new));
            out.extend(pairs.filter(|(old, new)| old != new));
        }
    }

    out.sort();
    out.dedup_by(|a, b| a.0 == b.0);
    out
}

/// Returns the ids and tokens in `text`, each with its placeholder. Ages and times are excluded, because commands never
/// quote them.
pub fn values(text: &str) -> Vec<(&'static str, String)> {
    varying_values(text.lines().flat_map(|line| pieces(line, None)))
}

fn varying_values<'a>(pieces: impl IntoIterator<Item = Piece<'a>>) -> Vec<(&'static str, String)> {
    let lasting =
        |piece: Piece<'_>| Some((piece.class.filter(|c| !["<age>", "<time>"].contains(c))?, piece.text.to_owned()));
    pieces.into_iter().filter_map(lasting).collect()
}

/// Replaces each recorded value in `line` with its value in this run, including ids that Docker truncated to 12
/// characters.
pub fn substitute(line: &str, bindings: &[(String, String)]) -> String {
    let mut out = line.to_owned();
    for (recorded, observed) in bindings {
        out = out.replace(recorded, observed);
        if let (Some(short), Some(new)) = (recorded.get(..12), observed.get(..12))
            // Match by prefix only for ids. Docker doesn't truncate join tokens, and all tokens of a swarm share the
            // same prefix.
            && matches!(recorded.len(), 25 | 64)
            && cannot_be_word(short)
        {
            out = out.replace(short, new);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
ID                            HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION
x2mdqjzxy6xyvcbfnbyrvl9rp *   manager1   Ready     Active         Leader           28.2.2
0jhw6vuizm3nqdhsd3ikzbe5l     worker1    Ready     Active                          28.2.2";

    #[test]
    fn an_older_clients_usage_error_matches_if_the_error_is_the_same() {
        let recorded = "invalid field:\n\nUsage:  docker run [OPTIONS]\n\nRun 'docker run --help' for more information";
        assert!(matches(recorded, "invalid field\nSee 'docker run --help'."));
        assert!(matches(recorded, "invalid field."));
        assert!(!matches(recorded, "invalid flag\nSee 'docker run --help'."));
        assert!(!matches(recorded, "invalid field"));
    }

    #[test]
    fn steady_output_is_the_same_for_another_run() {
        let first = "ID             NAME   STATE\nx2mdqjzxy6xy   web    Running 3 seconds ago   on 2\n  a: b";
        let again = "ID             NAME   STATE\n9bfop3lf5qy7   web    Running 12 seconds ago    on 2\n  a: b\n";
        assert_eq!(steady(first), "ID  NAME  STATE\n<short-id>  web  Running <age>  on 2\n  a: b");
        assert_eq!(steady(first), steady(again));
    }

    #[test]
    fn an_id_that_happens_to_have_no_letter_is_an_id() {
        assert!(matches("6ae20db5d9bd", "700820030007"));
        assert!(!matches("12 tasks", "13 tasks"));
    }

    #[test]
    fn an_id_that_happens_to_have_no_digit_is_an_id() {
        assert!(matches("bqwb7n0fntl8f0w7cvit23bp5", "brlioliuemjfthiegbvehkryh"));
        let recorded = "x2mdqjzxy6xy   installation   1/1";
        let observed = "brlioliuemjf   installation   1/1";
        assert!(matches(recorded, observed));
        assert_eq!(bindings(recorded, observed), [("x2mdqjzxy6xy".to_owned(), "brlioliuemjf".to_owned())]);
        assert!(!matches(recorded, "brlioliuemjf   orchestrated   1/1"));
        assert!(!matches("installation", "orchestrated"));
        assert_eq!(
            tidy("brlioliuemjf: preparing [====>  ]\nbrlioliuemjf: running   [======>]"),
            "brlioliuemjf: running   [======>]"
        );
    }

    #[test]
    fn the_registry_notice_is_dropped_wherever_the_id_appears() {
        let notice = "image web:1 could not be accessed on a registry to record\nits digest. Each node will access \
                      web:1 independently,\npossibly leading to different nodes running different\nversions of the image.";
        for seen in [format!("{notice}\n\nx2mdqjzxy6xy"), format!("{notice}\nx2mdqjzxy6xy\n\n")] {
            assert_eq!(tidy(&seen), "x2mdqjzxy6xy");
        }
        let before_progress = format!("{notice}\nx2mdqjzxy6xy\n\nverify: done");
        assert_eq!(tidy(&before_progress), "x2mdqjzxy6xy\nverify: done");
    }

    #[test]
    fn a_shared_token_prefix_is_not_substituted() {
        let token = |digest: &str, secret: &str| format!("SWMTKN-1-{digest}{}-{secret}", "a1".repeat(23));
        let old = (token("0fj1", "worker"), token("2qh1", "worker"));
        let new = (token("0fj1", "rotated"), token("2qh1", "rotated"));
        let line = format!("join --token {}", old.0);
        assert_eq!(substitute(&line, &[new, old.clone()]), format!("join --token {}", old.1));
    }

    #[test]
    fn ids_ages_and_column_widths_are_ignored() {
        let other =
            NODES.replace("x2mdqjzxy6xyvcbfnbyrvl9rp", "aaaaaaaaaaaaaaaaaaaaaaaa1").replace("Ready     ", "Ready  ");
        assert!(matches(NODES, &other));
        assert!(matches(
            "web.1.4pf2d77wn1t1mmbk9d7sgfxb5 Running 3 seconds ago",
            "web.1.aaf2d77wn1t1mmbk9d7sgfxb5 Running About a minute ago"
        ));
        assert!(matches("up since 2026-01-02T03:04:05.123Z", "up since 2027-11-12T13:14:15Z"));
        assert!(!matches(NODES, &NODES.replace("worker1", "worker2")));
        assert!(!matches(NODES, &NODES.replace("Ready", "Down")));
    }

    #[test]
    fn words_that_only_look_long_are_compared_as_they_are() {
        assert!(!line_matches("a internationalisation b", "a administrationalists0 b"));
        assert!(!line_matches("productions", "abcdefghijkl"));
        assert_eq!(normalise("1.2.3.4 manager1 web:1"), "1.2.3.4 manager1 web:1");
        assert_eq!(normalise("한국어 3 seconds ago"), "한국어 <age>");
    }

    #[test]
    fn wildcards_match_within_a_line_and_whole_lines() {
        assert!(matches("a [..] c", "a b b c"));
        assert!(!matches("a [..] c", "a b"));
        assert!(matches("one\n...\nfour", "one\ntwo\nthree\nfour"));
        assert!(matches("one\n...\nfour", "one\nfour"));
        assert!(!matches("one\n...\nfour", "one\ntwo"));
        assert!(matches("...", ""));
        assert!(matches("", "\n"));
        assert!(!matches("", "something"));
        assert!(matches("[..]x[..]", "axxb"));
    }

    #[test]
    fn unordered_output_needs_the_same_lines_in_any_order() {
        assert!(matches_unordered("a\n[..]\nc", "c\nb\na"));
        assert!(!matches_unordered("a\nb", "a\na"));
        assert!(!matches_unordered("a", "a\nb"));
        assert!(matches_unordered("a\n...", "b\na"));
    }

    #[test]
    fn only_the_final_state_of_a_progress_display_is_kept() {
        let printed = "\u{1b}[1mid\u{1b}[0m\r\noverall progress: 0 out of 2 tasks\n1/2:  \n2/2:  \noverall progress: 2 out of 2 tasks\n\
                       1/2: running   \n2/2: running   \nverify: Waiting 5 seconds to verify that tasks are stable...\n\
                       verify: Service web converged \n";
        let shown = "id\noverall progress: 2 out of 2 tasks\n1/2: running\n2/2: running\nverify: Service web converged";
        assert_eq!(tidy(printed), shown);
    }

    #[test]
    fn slots_whose_state_was_not_printed_are_left_out() {
        let printed = "\nid\noverall progress: 0 out of 1 tasks\n1/1:  \noverall progress: 1 out of 1 tasks\nverify: Service x converged\n";
        assert_eq!(tidy(printed), "id\noverall progress: 1 out of 1 tasks\nverify: Service x converged");
    }

    #[test]
    fn client_notices_are_dropped() {
        let notice = "id\nimage a:1 could not be accessed on a registry to record\nits digest. Each node will access a:1 \
                      independently,\npossibly leading to different nodes running different\nversions of the image.\n\nok\n";
        assert_eq!(tidy(notice), "id\nok");
        let builder_notice = "DEPRECATED: The legacy builder is deprecated and will be removed in a future release.\n            \
                          Install the buildx component to build images with BuildKit:\n            \
                          https://docs.docker.com/go/buildx/\n\nsha256:1";
        assert_eq!(tidy(builder_notice), "sha256:1");
        let limit_notice = "Creating service a\nWARNING: Your kernel does not support memory limit capabilities or the cgroup \
                          is not mounted. Limitation discarded.\nCreating service b";
        assert_eq!(tidy(limit_notice), "Creating service a\nCreating service b");
    }

    #[test]
    fn a_recorded_token_is_replaced_by_the_one_of_this_run() {
        let old = "    docker swarm join --token SWMTKN-1-49nj1cmql0jkz5s954yi3oex3nedyz0fb0xx14ie39trti4wxv-8vxv8rssmk743ojnwacrr2e7c 10.77.0.11:2377";
        let new = "    docker swarm join --token SWMTKN-1-zznj1cmql0jkz5s954yi3oex3nedyz0fb0xx14ie39trti4wxv-9vxv8rssmk743ojnwacrr2e7c 10.77.0.11:2377";
        let bindings = bindings(old, new);
        assert_eq!(bindings.len(), 1);
        assert_eq!(substitute(old.trim(), &bindings), new.trim());
        let ids = [("x2mdqjzxy6xyvcbfnbyrvl9rp".to_owned(), "y3mdqjzxy6xyvcbfnbyrvl9rp".to_owned())];
        assert_eq!(substitute("docker node rm x2mdqjzxy6xy", &ids), "docker node rm y3mdqjzxy6xy");
    }

    #[test]
    fn a_difference_shows_both_sides() {
        assert_eq!(difference("a\nb\nc", "a\nx\nc"), "  a\n- b\n+ x\n  c");
    }
}
