//! Decides whose work a submission is, from its name and from the `Student` line of its sheet.

use lab::Diagnostic;

use crate::course::{Directory, Label, Match, System};
use crate::files::shown;
use crate::text::words;

/// The students of one submission, by their positions in the roster.
#[derive(Default)]
pub(super) struct Owners {
    /// Those who handed it in.
    pub authors: Vec<usize>,
    /// Those whom only the sheet names.
    pub partners: Vec<usize>,
    /// The first student on the sheet, whose variant it answers.
    pub first: Option<usize>,
    /// The id whose variant the sheet answers, if the roster doesn't have it.
    pub variant: Option<String>,
    /// Whether the name that identifies the authors may have been chosen by a classmate.
    pub is_doubtful: bool,
    /// Whether the graded sheet names only classmates of the authors.
    is_foreign: bool,
    /// The namesakes among whom neither name decides.
    pub candidates: Vec<usize>,
    /// Whether the author is known only from the sheet.
    pub by_claim: bool,
    /// Why a name on the sheet gets no credit.
    pub problems: Vec<String>,
    /// What the teacher may want to know, although nobody lacks credit.
    pub remarks: Vec<String>,
    /// Whether the submission may be named after a group whose other members are unknown.
    pub may_be_shared: bool,
    pub note: Option<Diagnostic>,
}

impl Owners {
    /// `named` is what the name of the submission `file` says, and `claim` is the sheet's `Student` line.
    /// `is_guess` means that the name merely contains a student's name or id.
    pub fn find(
        directory: &Directory,
        file: &str,
        (named, is_guess): (Match, bool),
        claim: Option<&str>,
        group_size: usize,
    ) -> Self {
        let claims = claim.map(|claim| directory.find_all(claim)).unwrap_or_default();
        let mut owners = Self::default();
        let (mut claimed, mut unknown) = (Vec::new(), Vec::new());
        for (name, found) in &claims {
            let settled = match (found, &named) {
                (Match::Ambiguous(namesakes), Match::Found(authors)) => {
                    authors.iter().find(|at| namesakes.contains(at)).copied()
                }
                _ => found.one(),
            };
            match (settled, found) {
                (Some(at), _) if !claimed.contains(&at) => claimed.push(at),
                (Some(_), _) => {}
                (None, Match::Ambiguous(namesakes)) => {
                    owners.candidates.clone_from(namesakes);
                    unknown.push(name);
                }
                (None, _) => unknown.push(name),
            }
        }
        match named {
            Match::Found(authors) => owners.authors = authors,
            Match::Ambiguous(namesakes) => {
                owners.authors = claimed.iter().filter(|at| namesakes.contains(at)).copied().collect();
                owners.candidates = namesakes;
            }
            Match::Nobody => (owners.authors, owners.by_claim) = (claimed.iter().take(1).copied().collect(), true),
        }
        let Some(&author) = owners.authors.first() else { return owners };
        let team: Vec<usize> = owners.authors.iter().flat_map(|author| directory.teammates(*author)).collect();
        let id = |at: usize| directory.roster().students.get(at).map_or("", |student| &student.id);
        if let Some(&other) = claimed.first().filter(|_| !claimed.iter().any(|at| team.contains(at))) {
            let what = format!(
                "the submission is named after the student `{}`, but its sheet has the student id `{}`",
                id(author),
                id(other)
            );
            let expected = "the sheet's student id to match the file or folder name; the grade goes to the student that the file or \
                            folder is named after";
            let reasons = if is_guess { &mut owners.problems } else { &mut owners.remarks };
            reasons.push(what.clone());
            owners.is_foreign = true;
            owners.note = Some(Diagnostic::new(file, 1, what, expected));
            return owners;
        }
        owners.partners = claimed.iter().filter(|at| !team.contains(at)).copied().collect();
        if !owners.partners.is_empty() && claimed.len() > group_size {
            owners.partners.clear();
            owners
                .problems
                .push(format!("the sheet names {} students, but `group_size` is {group_size}", claimed.len()));
        } else if let Some(name) = unknown.first().filter(|_| !claimed.is_empty() || is_guess) {
            owners.problems.push(format!("the sheet names `{}`, which doesn't identify one student", shown(name)));
        }
        owners.first = claimed.first().copied().filter(|at| team.contains(at) || owners.partners.contains(at));
        owners.note = owners
            .problems
            .first()
            .map(|problem| Diagnostic::new(file, 1, problem, "the ids of your group's members, separated by commas"));
        owners
    }

    /// Accounts for the sheets that aren't graded, each with its path and `Student` line. If the upload's owner is uncertain, a
    /// classmate's sheet may mean that it holds the work of several students. If the graded sheet is a classmate's, the
    /// author's own may be the one that counts.
    pub fn note_other_sheets(&mut self, directory: &Directory, sheets: &[(String, Option<String>)], is_guess: bool) {
        let team = self.authors.iter().flat_map(|author| directory.teammates(*author));
        let group: Vec<usize> = team.chain(self.partners.iter().copied()).collect();
        for (path, claim) in sheets {
            let remark = format!("it has a second sheet, `{}`, which is not graded", shown(path));
            let author = claim.as_ref().and_then(|claim| directory.find(claim).one()).or(directory.search(path).one());
            let matters = |at: &usize| if group.contains(at) { self.is_foreign } else { is_guess || self.by_claim };
            match author.filter(matters) {
                Some(at) => self
                    .problems
                    .push(format!("{remark}; if `{}` handed that in, unpack it", directory.roster().students[at].id)),
                None => self.remarks.push(remark),
            }
        }
    }

    /// Selects the variant that the sheet records, if `recipient` is one of the students that it counts for.
    pub fn use_handout_of(&mut self, directory: &Directory, recipient: &str) {
        let Some(at) = directory.find(recipient).one() else { return };
        if self.authors.iter().any(|author| directory.teammates(*author).contains(&at)) {
            // The values were drawn for this id, even if the roster now lists the student under another.
            self.variant = Some(recipient.to_owned());
        } else if self.partners.contains(&at) {
            self.first = Some(at);
        }
    }

    /// Takes the variant from the sheet, because an anonymous roster lacks the id that the handout was made for.
    pub fn trust_variant(&mut self, claim: Option<&str>, has_variants: bool) {
        let mut ids = claim.unwrap_or_default().split([',', ';']).map(|id| id.trim_matches([' ', '`']));
        self.variant = ids.next().filter(|id| has_variants && !id.is_empty()).map(str::to_owned);

        let advice = "keep the list of participants as the roster, and pass the worksheet with --roster";
        if has_variants && self.variant.is_none() {
            self.problems.push(format!("the sheet doesn't say whose variant it answers; {advice}"));
        } else if ids.next().is_some() && self.authors.len() == 1 {
            self.problems.push(format!("the sheet names a partner, but the roster is anonymous; {advice}"));
        }
    }

    /// Reports a problem if Canvas named the submission `file` after a group whose other members are unknown. Canvas lists a
    /// group's work once, with the number of one member.
    pub fn check_for_unknown_group(&mut self, directory: &Directory, file: &str) {
        let label = Label::parse(file).filter(|label| label.system == System::Canvas && !label.owner.is_empty());
        let (Some(Label { owner, .. }), &[author], []) = (label, &self.authors[..], &self.partners[..]) else { return };
        let (name, lower) = (&directory.roster().students[author].name, owner.to_lowercase());
        // Canvas may drop the letters that aren't ASCII.
        let spellings = [words(name), words(&name.replace(|c: char| !c.is_ascii(), ""))].concat();
        let is_name = directory.find(&owner) != Match::Nobody
            || spellings.iter().any(|word| word.len() > 1 && (lower.starts_with(word) || lower.ends_with(word)));
        if is_name || self.by_claim || directory.teammates(author).len() > 1 {
            return;
        }
        let advice = "list its members under `groups` or [owners]";
        // The file may have a romanized form of the name, which can't be compared.
        if (name.is_empty() || !name.is_ascii()) && !owner.contains(|c: char| c.is_ascii_digit()) {
            self.may_be_shared = true;
            self.remarks.push(format!(
                "if `{}` is a group, {advice}; until then, missing work isn't uploaded as 0",
                shown(&owner)
            ));
        } else {
            self.problems.push(format!("`{}` seems to be a group; {advice}", shown(&owner)));
        }
    }
}
