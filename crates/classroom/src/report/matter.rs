//! What needs a person: the items of the teacher's queue.

use core::fmt;

use serde::{Deserialize, Serialize};

/// Why something needs a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Topic {
    /// A file's students are in doubt.
    File,
    /// Two people decided differently, without knowing of each other.
    Conflict,
    /// An answer has no replay.
    NotReplayed,
    /// A student's only work can't be read.
    Unreadable,
    /// A student has work that the gradebook lacks.
    Missing,
    /// It's unclear which of several submissions should count.
    Attempts,
    /// Points were set for other work than the student has now.
    Changed,
    /// A replay may differ from what the student did.
    Replay,
    /// The sheet may answer another task.
    Edition,
    /// The course system has the work only as a draft.
    Draft,
    /// A status or time is unknown or contradictory.
    Status,
    /// The late rule leaves nothing of the points.
    Closed,
    /// The course system has a grade that swarmlab didn't give.
    CourseGrade,
    /// `assignment.toml` or an export has to be corrected.
    Settings,
    /// A written answer has no points yet.
    Written,
    /// The student wrote to the teacher. This alone doesn't hold up a grade.
    Message,
}

/// What a matter or a decision is about. It's displayed as the name that `swarmlab mark` takes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Subject {
    /// A student's id, and the id of an exercise or a written question.
    Answer(String, String),
    /// The total of the student with this id.
    Total(String),
    /// Whether the student with this id has to do the assignment.
    Excuse(String),
    /// A student's id, a doubt about their work as a whole, and the value that caused it, if any.
    Doubt(String, Topic, String),
    /// Whose work the submission with this id is, and whether it counts.
    File(String),
    /// When the submission with this id was handed in.
    Time(String),
    /// A name in the settings that matches no student.
    Setting(String),
}

impl Subject {
    /// Returns the id of the student whom it concerns.
    pub fn student(&self) -> Option<&str> {
        match self {
            Self::Answer(id, _) | Self::Total(id) | Self::Excuse(id) | Self::Doubt(id, ..) => Some(id),
            Self::File(_) | Self::Time(_) | Self::Setting(_) => None,
        }
    }

    pub(crate) fn doubt(student: &str, topic: Topic) -> Self {
        Self::Doubt(student.to_owned(), topic, String::new())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answer(student, exercise) => write!(f, "{student}/{exercise}"),
            Self::Total(id) | Self::Excuse(id) | Self::File(id) | Self::Time(id) => f.write_str(id),
            Self::Setting(name) => write!(f, "{name}:settings"),
            Self::Doubt(student, topic, _) => {
                write!(f, "{student}:")?;
                topic.serialize(f)
            }
        }
    }
}

/// Something that needs a person.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Matter {
    /// What it's about.
    pub subject: Subject,
    /// Its kind.
    pub topic: Topic,
    /// The reason, as a clause without a full stop.
    pub why: String,
    /// Whether a flag that accepts all matters of its kind must leave it open.
    pub needs_own_decision: bool,
}

impl Matter {
    /// Returns whether the calculated points can stand as they are.
    pub fn can_be_accepted(&self) -> bool {
        let lacks_points = matches!(self.topic, Topic::NotReplayed | Topic::Unreadable | Topic::Written);
        self.subject.student().is_some() && !lacks_points
    }
}

/// Stands for the students' ids in a [`Concern`]'s sentence. Those with the same sentence are listed together.
pub(crate) const STUDENTS: &str = "\0";

/// A matter, with all that follows from it. The queue, the questions, the warnings and the withheld grades come from one list of these.
#[derive(Debug, Clone)]
pub(crate) struct Concern {
    pub matter: Matter,
    pub urgency: Urgency,
    /// What `grade` prints, if anything.
    pub sentence: Option<String>,
    /// Whether the student's grade and report stay out of the files to upload.
    pub withholds: bool,
    /// What the student's report says meanwhile.
    pub remark: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// It's in the queue, and its sentence is a question.
    Decision,
    /// There is nothing to decide.
    Warning,
    /// It waits for another matter.
    Later,
}

impl Concern {
    pub fn new(subject: Subject, topic: Topic, why: impl Into<String>) -> Self {
        let matter =
            Matter { subject, topic, why: why.into().replace(char::is_control, " "), needs_own_decision: false };
        Self { matter, urgency: Urgency::Decision, sentence: None, withholds: false, remark: None }
    }

    /// Creates a concern about a student's work as a whole.
    pub fn doubt(student: &str, topic: Topic, why: impl Into<String>) -> Self {
        Self::new(Subject::doubt(student, topic), topic, why)
    }

    pub fn warning(subject: Subject, sentence: impl Into<String>) -> Self {
        Self { urgency: Urgency::Warning, ..Self::new(subject, Topic::Settings, "").asking(sentence) }
    }

    pub fn asking(self, sentence: impl Into<String>) -> Self {
        Self { sentence: Some(sentence.into()), ..self }
    }

    pub fn withholding(self, withholds: bool) -> Self {
        Self { withholds, ..self }
    }

    /// Withholds the grade, and tells the student why.
    pub fn provisional(self, remark: impl Into<String>) -> Self {
        Self { remark: Some(remark.into()), ..self.withholding(true) }
    }

    /// Returns the name that stands for it in its sentence.
    pub fn name(&self) -> &str {
        match &self.matter.subject {
            Subject::Setting(name) => name,
            subject => subject.student().unwrap_or_default(),
        }
    }

    /// Ties a doubt to the event that raised it, so that accepting it doesn't settle the next one.
    pub fn since(mut self, event: Option<jiff::Timestamp>) -> Self {
        if let (Subject::Doubt(_, _, detail), Some(time)) = (&mut self.matter.subject, event) {
            *detail = time.to_string();
        }
        self
    }
}
