//! Decides whose lab may run. A full host makes newcomers wait, in the order in which they came, and slows nobody down.

use std::collections::BTreeMap;

/// A seat that has a lab, or wants one.
#[derive(Debug, Clone, Copy)]
pub struct Claim {
    /// Which of the seat's waits this is.
    pub ticket: u64,
    /// Whether its lab has finished starting.
    pub is_running: bool,
}

/// The seats that may run a lab, followed by those that wait.
pub struct Queue {
    /// The most labs.
    labs: usize,
    /// The most labs that start at once, which is when they need the most CPU time.
    starts: usize,
    /// Each seat with its ticket.
    line: Vec<(usize, u64)>,
    admitted: usize,
}

impl Queue {
    pub fn new(labs: usize, starts: usize) -> Self {
        Self { labs, starts, line: Vec::new(), admitted: 0 }
    }

    /// Takes over the seats' claims, and admits those for whom there is room.
    pub fn update(&mut self, claims: &BTreeMap<usize, Claim>) {
        let is_current = |(seat, ticket): &(usize, u64)| claims.get(seat).is_some_and(|claim| claim.ticket == *ticket);
        self.admitted = self.line[..self.admitted].iter().filter(|entry| is_current(entry)).count();
        self.line.retain(is_current);
        for (seat, claim) in claims {
            if !self.line.contains(&(*seat, claim.ticket)) {
                self.line.push((*seat, claim.ticket));
            }
        }

        let starting = self.line[..self.admitted].iter().filter(|(seat, _)| !claims[seat].is_running).count();
        self.admitted = (self.admitted + self.starts.saturating_sub(starting)).min(self.labs).min(self.line.len());
    }

    /// Returns a seat's ticket and its position, which is 0 once it's admitted.
    pub fn position(&self, seat: usize) -> Option<(u64, usize)> {
        let at = self.line.iter().position(|(other, _)| *other == seat)?;
        Some((self.line[at].1, (at + 1).saturating_sub(self.admitted)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each claim is a seat, its ticket, and whether it runs.
    fn positions(queue: &mut Queue, claims: &[(usize, u64, bool)]) -> Vec<usize> {
        queue.update(&claims.iter().map(|&(seat, ticket, is_running)| (seat, Claim { ticket, is_running })).collect());
        claims.iter().filter_map(|(seat, ..)| Some(queue.position(*seat)?.1)).collect()
    }

    #[test]
    fn labs_start_a_few_at_a_time_until_the_host_is_full() {
        let mut queue = Queue::new(2, 1);
        assert_eq!(positions(&mut queue, &[(0, 1, false), (1, 1, false), (2, 1, false)]), [0, 1, 2]);
        assert_eq!(positions(&mut queue, &[(0, 1, true), (1, 1, false), (2, 1, false)]), [0, 0, 1]);
        assert_eq!(positions(&mut queue, &[(0, 1, true), (1, 1, true), (2, 1, false)]), [0, 0, 1]);
    }

    #[test]
    fn a_student_who_stops_and_starts_again_goes_to_the_back() {
        let mut queue = Queue::new(1, 1);
        assert_eq!(positions(&mut queue, &[(5, 1, true)]), [0]);
        assert_eq!(positions(&mut queue, &[(5, 1, true), (9, 1, false)]), [0, 1]);
        assert_eq!(positions(&mut queue, &[(0, 1, false), (5, 2, false), (9, 1, false)]), [1, 2, 0]);
    }
}
