//! Says in a terminal where the core path goes on, at the places where it leaves the chapter or skips a part of it.

use lab::{Sitting, Step};

use crate::active_lab::ActiveLab;
use lab_runner::outline::outline;

/// Directions at the end of a core sitting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signpost {
    /// The index of the sitting's last step.
    pub after: usize,
    /// The directions, in Markdown.
    pub text: String,
}

impl ActiveLab {
    /// Returns the lab's signposts. There are none in homework, or if another chapter of the book is malformed.
    pub fn signposts(&self) -> Vec<Signpost> {
        let own = self.sittings();
        if !own.iter().any(|sitting| sitting.core) {
            return Vec::new();
        }

        let chapters = outline(&self.content).unwrap_or_default();
        let mut path: Vec<Sitting> = chapters.into_iter().flat_map(|chapter| chapter.sittings).collect();
        path.retain(|sitting| sitting.core);
        path.sort_by_key(Sitting::rank);

        let signpost = |(index, sitting): (usize, &Sitting)| {
            let next = path.iter().skip_while(|other| other.number != sitting.number).nth(1)?;
            let is_directly_below = own.get(index + 1).is_some_and(|below| below.number == next.number);
            let last = self.lab.step(sitting.steps.last()?).filter(|_| !is_directly_below)?;

            let Sitting { number, question, .. } = next;
            let text = format!(
                "The core path goes on with sitting {number}. {question} Run `swarmlab stop`, then `swarmlab learn {number}`."
            );
            Some(Signpost { after: last.number - 1, text })
        };
        own.iter().enumerate().filter_map(signpost).collect()
    }

    /// Returns the directions after `step`, if there are any.
    pub fn signpost_after(&self, step: &Step) -> Option<String> {
        // Finding the path parses the whole book, which most steps can do without.
        self.sittings().iter().find(|sitting| sitting.steps.last() == Some(&step.id))?;
        self.signposts().into_iter().find(|signpost| signpost.after == step.number - 1).map(|signpost| signpost.text)
    }
}
