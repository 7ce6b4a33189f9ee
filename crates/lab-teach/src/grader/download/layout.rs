//! Decides where one upload ends and the next begins, from the outside in.
//!
//! A student chooses everything inside their upload, so an entry that has an owner is never taken apart. Any other folder or
//! archive is surveyed, and [`Survey::is_class`] decides whether it is one upload or holds several.

use std::collections::BTreeSet;

use classroom::course::{Label, Match, System};
use classroom::sheet::{self, Sheet};
use classroom::submission::{Entry, is_sheet};
use classroom::{decode, limits};
use lab_runner::assignment::Class;

use super::metadata::GRADESCOPE_INDEX;
use super::tree::{Node, Usage, has_extension, is_archive};

/// What the name of a file or folder says about its owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Owner {
    /// A course system or the teacher gave it an owner, who has this key.
    Recorded(String),
    /// It is a student's id, address or name.
    Exact(String),
    /// It contains one, perhaps by chance.
    Mentioned(String),
    Unknown,
}

impl Owner {
    pub fn of(name: &str, class: &Class) -> Self {
        if let Some(owners) = class.assignment.exceptions.owners_of(name) {
            return Self::Recorded(owners.join(","));
        }

        let student = first_id(&class.directory.identify(name), class);
        let stem = classroom::stem(name);
        let is_exact = [name, stem].iter().any(|text| class.directory.find(text) != Match::Nobody);
        match (Label::parse(name), student) {
            // Any name with two numbers looks like one of Canvas's.
            (Some(label), student) if label.system != System::Canvas || label.is_anonymous() || student.is_some() => {
                Self::Recorded(label.stem)
            }
            (_, Some(id)) if is_exact => Self::Exact(id),
            (_, Some(id)) => Self::Mentioned(id),
            (_, None) => Self::Unknown,
        }
    }

    pub fn is_certain(&self) -> bool {
        matches!(self, Self::Recorded(_) | Self::Exact(_))
    }

    fn key(self) -> Option<String> {
        match self {
            Self::Recorded(key) | Self::Exact(key) | Self::Mentioned(key) => Some(key),
            Self::Unknown => None,
        }
    }
}

/// Where a folder or archive lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// It is all that the teacher passed.
    Whole,
    /// It is a folder beside other work.
    Folder,
    /// It is an archive beside other work, which is what students hand in.
    Archive,
}

/// Whose work a folder holds.
#[derive(Debug, Default)]
pub struct Survey {
    /// The authors, according to the files' names or else their sheets.
    authors: BTreeSet<String>,
    /// The number of entries with work but no author.
    unsigned: usize,
    /// Whether it has a `sheet.md` at its top, as a handout does.
    has_sheet: bool,
    /// Whether it has an entry that is an upload by itself.
    has_upload: bool,
    /// Whether it has an entry that is named after a student.
    has_name: bool,
}

impl Survey {
    pub fn of(folder: &Node, class: &Class) -> Self {
        Self::at_depth(folder, class, 0)
    }

    /// Returns whether the folder holds uploads, as opposed to being one.
    pub fn is_class(&self, owner: &Owner, place: Place) -> bool {
        let has_several = self.authors.len() > 1;
        match (owner, place) {
            (Owner::Recorded(_) | Owner::Exact(_), _) | (Owner::Mentioned(_), Place::Archive) => false,
            (Owner::Mentioned(_), Place::Whole) => has_several && !self.has_sheet,
            (Owner::Mentioned(id), Place::Folder) => has_several && !self.has_sheet && !self.authors.contains(id),
            (Owner::Unknown, _) if self.has_sheet => has_several && place != Place::Archive,
            (Owner::Unknown, Place::Folder | Place::Archive) if self.has_name => true,
            (Owner::Unknown, _) => self.has_upload || self.authors.len() + self.unsigned > 1,
        }
    }

    /// Finds out whose work is in `folder`, which is `depth` levels below the folder where the survey began.
    fn at_depth(folder: &Node, class: &Class, depth: usize) -> Self {
        let children = folder.children();
        let has_index = children.contains_key(GRADESCOPE_INDEX);
        let mut survey = Self { has_sheet: has_sheet(folder), has_upload: has_index, ..Self::default() };
        let entries: Vec<_> = children.iter().filter(|(name, node)| may_be_work(name, node)).collect();
        let place = if entries.len() == 1 { Place::Whole } else { Place::Folder };

        for (name, node) in entries {
            let owner = if has_index { Owner::Recorded(name.clone()) } else { Owner::of(name, class) };
            let inner = if owner.is_certain() || depth == limits::DEPTH {
                Self::default()
            } else if node.is_folder() {
                Self::at_depth(node, class, depth + 1)
            } else if is_archive(name) && depth == 0 && survey.has_sheet {
                // An archive beside a sheet may be a classmate's upload or an attachment, so look inside.
                let opened = node.open(&mut Usage::for_one_upload());
                opened.map(|opened| Self::at_depth(&opened, class, depth + 1)).unwrap_or_default()
            } else {
                Self::of_file(name, node, class)
            };

            survey.add(name, node, owner, place, inner);
        }
        survey
    }

    /// Surveys one file, which has either the author that its sheet names or none.
    fn of_file(name: &str, node: &Node, class: &Class) -> Self {
        match signature(name, node, class) {
            Some(author) => Self { authors: BTreeSet::from([author]), ..Self::default() },
            None => Self { unsigned: 1, ..Self::default() },
        }
    }

    /// Adds one entry of the folder. `inner` is the survey of that entry's content.
    fn add(&mut self, name: &str, node: &Node, owner: Owner, place: Place, inner: Self) {
        self.has_sheet |= place == Place::Whole && inner.has_sheet;
        if inner.is_class(&owner, place) {
            self.has_upload = true;
            self.authors.extend(inner.authors);
            return;
        }

        // The entry is one student's work, so it counts as at most one author.
        self.has_name |= owner != Owner::Unknown || inner.has_name;
        let is_named_file = !node.is_folder() && owner != Owner::Unknown;
        self.has_upload |= is_named_file || is_archive(name) || matches!(owner, Owner::Recorded(_));
        match owner.key().or_else(|| inner.authors.into_iter().next()) {
            Some(author) => drop(self.authors.insert(author)),
            None => self.unsigned += inner.unsigned.min(1),
        }
    }
}

/// Returns the author that a sheet names.
fn signature(name: &str, node: &Node, class: &Class) -> Option<String> {
    let Entry::File(bytes) = node.read(limits::TEXT_BYTES) else { return None };
    let text = decode(name, &bytes).ok()?;
    let claim = Sheet::read(name, &text, &class.assignment, &class.any).0.student?;

    let known = class.directory.find_all(&claim).iter().find_map(|(_, found)| first_id(found, class));
    Some(known.unwrap_or(claim))
}

fn first_id(found: &Match, class: &Class) -> Option<String> {
    let (Match::Found(all) | Match::Ambiguous(all)) = found else { return None };
    all.first().map(|at| class.roster.students[*at].id.clone())
}

/// Returns whether an entry may be, or contain, what a student handed in.
pub fn may_be_work(name: &str, node: &Node) -> bool {
    let is_labelled = Label::parse(name).is_some_and(|label| label.system != System::Canvas);
    !is_clutter(name) && name != "exercises" && (node.is_folder() || is_labelled || carries_answers(name, node))
}

/// Returns whether a file is a sheet, or an archive that may hold one.
pub fn carries_answers(name: &str, node: &Node) -> bool {
    let sheet = || matches!(node.read(limits::TEXT_BYTES), Entry::File(bytes) if is_sheet(name, &bytes));
    !node.is_folder()
        && !is_clutter(name)
        && (is_archive(name) || (has_extension(name, &["md", "markdown", "txt"]) && sheet()))
}

pub fn has_sheet(folder: &Node) -> bool {
    folder.children().keys().any(|name| name.eq_ignore_ascii_case(sheet::FILE))
}

pub fn is_clutter(name: &str) -> bool {
    name.starts_with(['.', '~']) || classroom::is_junk(name)
}
