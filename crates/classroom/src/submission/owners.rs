//! Decides whose work a submission is, from its name and from the `Student` line of its sheet.

use lab::Diagnostic;

use super::parse::Parsed;
use crate::assignment::Assignment;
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

/// What the download says about a submission's students. The fields are those of [`Upload`](super::Upload).
pub(super) struct Naming {
    pub named: Match,
    pub is_assigned: bool,
    pub is_doubtful: bool,
    pub is_contested: bool,
    pub unknown: Vec<String>,
}

/// The names on a sheet's `Student` line.
#[derive(Default)]
struct Claimed {
    /// The students that were identified, in order.
    students: Vec<usize>,
    /// The names that don't identify one student.
    unknown: Vec<String>,
    /// The students that the last ambiguous name could mean.
    namesakes: Vec<usize>,
}

impl Claimed {
    /// Looks up each name in `claim`, a sheet's `Student` line. `by_file_name` tells namesakes apart.
    fn read(directory: &Directory, claim: &str, by_file_name: &Match) -> Self {
        let mut claimed = Self::default();
        for (name, found) in directory.find_all(claim) {
            let student = match (&found, by_file_name) {
                (Match::Ambiguous(namesakes), Match::Found(authors)) => {
                    authors.iter().find(|at| namesakes.contains(at)).copied()
                }
                _ => found.one(),
            };

            match student {
                Some(at) if claimed.students.contains(&at) => {}
                Some(at) => claimed.students.push(at),
                None => {
                    claimed.unknown.push(name);
                    if let Match::Ambiguous(namesakes) = found {
                        claimed.namesakes = namesakes;
                    }
                }
            }
        }
        claimed
    }
}

impl Owners {
    /// Finds the students of a submission, and whose variant it answers.
    pub fn of(assignment: &Assignment, directory: &Directory, parsed: &Parsed, naming: Naming) -> Self {
        let name = &parsed.submission.name;
        let top_entry = name.split('/').next().unwrap_or(name);

        // There are two sources. `naming` comes from the download, and is a guess if the file's name merely mentions a
        // student. The claim is the `Student` line of the sheet.
        let is_guess = !naming.is_assigned && naming.named.one().is_some() && is_free_text(directory, top_entry);
        let claim = parsed.claim.as_deref();
        let claimed = claim.map(|claim| Claimed::read(directory, claim, &naming.named)).unwrap_or_default();

        let mut owners = Self::with_authors(naming.named, &claimed);
        if !owners.authors.is_empty() {
            owners.add_partners(directory, name, &claimed, is_guess, assignment.exceptions.group_size);
            owners.note_unlisted(directory, &naming.unknown, claim);
            owners.is_doubtful = naming.is_doubtful || owners.by_claim;
        }
        owners.note_other_sheets(directory, &parsed.other_sheets, is_guess);
        // Nobody gets credit for a contested upload until the teacher decides.
        if naming.is_contested {
            owners.candidates = std::mem::take(&mut owners.authors);
        }

        // Choose the variant.
        if directory.is_anonymous && owners.first.is_none() {
            owners.trust_variant(claim, !assignment.choices.is_empty());
        }
        if let Some(recipient) = &parsed.stamp.variant {
            owners.use_handout_of(directory, recipient);
        }

        if !naming.is_assigned {
            owners.check_for_unknown_group(directory, top_entry);
        }
        owners
    }

    /// Takes the authors from the submission's name. The sheet only decides what that name leaves open.
    fn with_authors(named: Match, claimed: &Claimed) -> Self {
        let mut owners = Self { candidates: claimed.namesakes.clone(), ..Self::default() };
        match named {
            Match::Found(authors) => owners.authors = authors,
            Match::Ambiguous(namesakes) => {
                owners.authors = claimed.students.iter().filter(|at| namesakes.contains(at)).copied().collect();
                owners.candidates = namesakes;
            }
            Match::Nobody => {
                owners.authors.extend(claimed.students.first());
                owners.by_claim = true;
            }
        }
        owners
    }

    /// Credits the other students on the sheet of the submission `file`. `is_guess` means that its name merely contains
    /// the author's name or id.
    fn add_partners(
        &mut self,
        directory: &Directory,
        file: &str,
        claimed: &Claimed,
        is_guess: bool,
        group_size: usize,
    ) {
        let team: Vec<usize> = self.authors.iter().flat_map(|author| directory.teammates(*author)).collect();
        let sheet_names_team = claimed.students.iter().any(|at| team.contains(at));
        if !sheet_names_team && let Some(&other) = claimed.students.first() {
            self.mark_foreign(directory, file, other, is_guess);
            return;
        }

        // A sheet that names nobody in the roster doesn't matter if the submission's name is certain.
        let unknown_names_matter = sheet_names_team || is_guess;
        let outsiders: Vec<usize> = claimed.students.iter().filter(|at| !team.contains(at)).copied().collect();
        let name_count = claimed.students.len();
        if !outsiders.is_empty() && name_count > group_size {
            self.reject_names(file, format!("the sheet names {name_count} students, but `group_size` is {group_size}"));
        } else {
            self.partners = outsiders;
            if unknown_names_matter && let Some(name) = claimed.unknown.first() {
                let problem = format!("the sheet names `{}`, which doesn't identify one student", shown(name));
                self.reject_names(file, problem);
            }
        }

        // The first name chooses the variant, unless that student gets no credit.
        self.first = claimed.students.first().copied().filter(|at| team.contains(at) || self.partners.contains(at));
    }

    /// Records a problem with the names on the sheet, for the teacher and for the student.
    fn reject_names(&mut self, file: &str, problem: String) {
        self.note = Some(Diagnostic::new(file, 1, &problem, "the ids of your group's members, separated by commas"));
        self.problems.push(problem);
    }

    /// Records that the sheet names the student `other`, and nobody from the author's team.
    fn mark_foreign(&mut self, directory: &Directory, file: &str, other: usize, is_guess: bool) {
        let id = |at: usize| directory.roster().students.get(at).map_or("", |student| &student.id);
        let what = format!(
            "the submission is named after the student `{}`, but its sheet has the student id `{}`",
            id(self.authors[0]),
            id(other)
        );
        let expected = "the sheet's student id to match the file or folder name; the grade goes to the student that the file or \
                        folder is named after";

        let reasons = if is_guess { &mut self.problems } else { &mut self.remarks };
        reasons.push(what.clone());
        self.is_foreign = true;
        self.note = Some(Diagnostic::new(file, 1, what, expected));
    }

    /// Reports the first student that the course system lists for the submission, but the roster doesn't have.
    fn note_unlisted(&mut self, directory: &Directory, unknown: &[String], claim: Option<&str>) {
        for other in unknown {
            // The sheet's id settles a name that the course system lists with another email address.
            if let Some(at) = directory.search(other).one()
                && self.authors.contains(&at)
                && claim.is_some_and(|claim| directory.roster().students[at].id.eq_ignore_ascii_case(claim))
            {
                continue;
            }

            self.problems.push(format!("`{}` is also listed for it, but is not in the roster", shown(other)));
            return;
        }
    }

    /// Accounts for the sheets that aren't graded, each with its path and `Student` line. If the upload's owner is uncertain, a
    /// classmate's sheet may mean that it holds the work of several students. If the graded sheet is a classmate's, the
    /// author's own may be the one that counts.
    fn note_other_sheets(&mut self, directory: &Directory, sheets: &[(String, Option<String>)], is_guess: bool) {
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
    fn use_handout_of(&mut self, directory: &Directory, recipient: &str) {
        let Some(at) = directory.find(recipient).one() else { return };
        if self.authors.iter().any(|author| directory.teammates(*author).contains(&at)) {
            // The values were drawn for this id, even if the roster now lists the student under another.
            self.variant = Some(recipient.to_owned());
        } else if self.partners.contains(&at) {
            self.first = Some(at);
        }
    }

    /// Takes the variant from the sheet, because an anonymous roster lacks the id that the handout was made for.
    fn trust_variant(&mut self, claim: Option<&str>, has_variants: bool) {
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
    fn check_for_unknown_group(&mut self, directory: &Directory, file: &str) {
        let label = Label::parse(file).filter(|label| label.system == System::Canvas && !label.owner.is_empty());
        let Some(Label { owner, .. }) = label else { return };
        let [author] = self.authors[..] else { return };
        if !self.partners.is_empty() || self.by_claim || directory.teammates(author).len() > 1 {
            return;
        }

        let name = &directory.roster().students[author].name;
        if directory.find(&owner) != Match::Nobody || resembles(&owner, name) {
            return;
        }

        let advice = "list its members under `groups`, or assign the file to them";
        // The file may have a romanized form of the name, which can't be compared.
        let may_be_romanized = name.is_empty() || !name.is_ascii();
        let has_group_number = owner.contains(|c: char| c.is_ascii_digit());
        if may_be_romanized && !has_group_number {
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

/// Returns whether a file's name is neither a course system's label nor exactly a student's id, address or name.
fn is_free_text(directory: &Directory, name: &str) -> bool {
    let stem = crate::stem(name);
    Label::parse(name).is_none() && [name, stem].iter().all(|text| directory.find(text) == Match::Nobody)
}

/// Returns whether the `owner` in one of Canvas's file names starts or ends with a word of `name`.
fn resembles(owner: &str, name: &str) -> bool {
    let owner = owner.to_lowercase();
    // Canvas may drop the letters that aren't ASCII.
    let spellings = [words(name), words(&name.replace(|c: char| !c.is_ascii(), ""))].concat();
    spellings.iter().any(|word| word.len() > 1 && (owner.starts_with(word) || owner.ends_with(word)))
}
