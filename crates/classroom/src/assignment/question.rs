//! Written questions, which a person marks.

use lab::table::{Sink, Table, cut};
use lab::{ID_EXPECTED, is_id};
use pulldown_cmark::{Event, Parser};

use super::exceptions::points;
use super::{Assignment, Plan};
use crate::{Points, limits};

/// The marking page has a key for each level.
const MAX_LEVELS: usize = 9;

/// A parsed `[[question]]` table.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Question {
    /// Its id, which no exercise has.
    pub id: String,
    /// Its title in reports.
    pub title: String,
    /// The question, in Markdown.
    pub text: String,
    /// The maximum points.
    pub points: Points,
    /// The levels of its rubric, each with its points and its comment. Handouts don't have them.
    pub rubric: Vec<(Points, String)>,
}

impl Question {
    /// The id of the sheet's block for a message to the teacher.
    pub const MESSAGE: &'static str = "message";

    /// Replaces the text, and the title if that was taken from it.
    pub(super) fn with_text(self, text: String) -> Self {
        let title = if self.title == title_of(&self.text) { title_of(&text) } else { self.title };
        Self { title, text, ..self }
    }

    pub(super) fn read_all(top: &Table<'_, '_>, plans: &[Plan], sink: &mut Sink<'_>) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for table in top.tables("question", limits::EXERCISES, sink) {
            let Some(question) = Self::read(&table, sink) else { continue };

            let id = &question.id;
            let mut taken = plans.iter().map(|plan| &plan.id).chain(all.iter().map(|other| &other.id));
            let line = table.line_of("id", sink);
            if !is_id(id) {
                sink.report(line, format!("`id = \"{}\"` in [[question]]", cut(id)), ID_EXPECTED);
            } else if id == Self::MESSAGE || taken.any(|other| other == id) {
                sink.report(line, format!("the id `{id}` is taken"), "an id that no exercise or other question has");
            }
            all.push(question);
        }
        all
    }

    fn read(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Self> {
        table.only(&["id", "title", "text", "points", "rubric"], sink);
        for key in ["id", "text", "points"].into_iter().filter(|key| !table.has(key)) {
            table.missing(key, "`id`, `text` and `points`", sink);
        }
        let most = points(table, sink)?;

        let mut rubric = Vec::new();
        for level in table.tables("rubric", MAX_LEVELS, sink) {
            level.only(&["points", "comment"], sink);
            match points(&level, sink).filter(|points| *points <= most) {
                Some(points) => rubric.push((points, level.text("comment", sink).unwrap_or_default())),
                None => {
                    let expected = format!("`points` from 0 to the question's {most}");
                    sink.report(level.line_of("points", sink), "a level of the rubric has no valid points", expected);
                }
            }
        }

        let text = table.text("text", sink)?.trim().to_owned();
        let title = table.text("title", sink).unwrap_or_else(|| title_of(&text));
        Some(Self { id: table.text("id", sink)?, title, text, points: most, rubric })
    }
}

/// Returns the start of a question without its markup.
fn title_of(text: &str) -> String {
    let words = Parser::new(text.lines().next().unwrap_or_default()).filter_map(|event| match event {
        Event::Text(words) | Event::Code(words) | Event::InlineHtml(words) => Some(words.into_string()),
        _ => None,
    });
    crate::text::cut(&String::from_iter(words), 60)
}

impl Assignment {
    /// Returns the written question with this id.
    pub fn question(&self, id: &str) -> Option<&Question> {
        self.questions.iter().find(|question| question.id == id)
    }
}
