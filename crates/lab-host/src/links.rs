//! What the secret at the start of a path, or in a published port's label, leads to.

use std::collections::BTreeMap;

use crate::store::Saved;
use lab_learner::hosted::Visitor;
use lab_runner::digest;

/// Where a secret leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// To the teacher's page.
    Teacher,
    /// To the workbench of the seat with this number.
    Workbench(usize, Visitor),
    /// To its lab's published ports.
    Ports(usize),
}

/// The links that work. They are looked up by their digests, so the time that takes says nothing about them.
#[derive(Default)]
pub struct Links(BTreeMap<String, Link>);

impl Links {
    pub fn of(saved: &Saved) -> Self {
        let mut links = vec![(saved.key.clone(), Link::Teacher)];
        for (seat, member) in saved.enrolled() {
            links.push((lab_web::ports_token(&member.key), Link::Ports(seat)));
            links.extend(Visitor::ALL.map(|visitor| (key_of(saved, seat, visitor), Link::Workbench(seat, visitor))));
        }
        Self(links.into_iter().map(|(secret, link)| (digest::key(&[secret.as_bytes()]), link)).collect())
    }

    pub fn find(&self, secret: &str) -> Option<Link> {
        self.0.get(&digest::key(&[secret.as_bytes()])).copied()
    }
}

/// Returns the key with which someone opens a seat's workbench. The teacher's own keys reveal nothing of the one for their page.
pub fn key_of(saved: &Saved, seat: usize, visitor: Visitor) -> String {
    match visitor {
        Visitor::Student => saved.members[seat].key.clone(),
        _ => digest::key(&[saved.key.as_bytes(), &seat.to_le_bytes(), &[visitor as u8]]),
    }
}
