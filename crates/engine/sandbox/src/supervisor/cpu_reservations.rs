//! Tracks which CPUs are reserved for pinned runs.

use std::cmp::Reverse;

use super::claims::CpuClaims;

/// What is promised of each processor to runs that are held on it.
#[derive(Debug, Default)]
pub struct CpuReservations {
    /// The processors, in order.
    pub all: Vec<usize>,
    taken: Vec<u64>,
    /// What other supervisors of this machine are told of it.
    claims: Option<CpuClaims>,
    /// Places of which they are told more than is promised now.
    freed: Vec<usize>,
}

impl CpuReservations {
    /// All of these, none of them promised.
    pub fn new(cpus: Vec<usize>) -> Self {
        let taken = vec![0; cpus.len()];
        Self {
            all: cpus,
            taken,
            claims: None,
            freed: Vec::new(),
        }
    }

    /// The same, of processors that other supervisors hold runs on too.
    pub fn shared(cpus: Vec<usize>) -> Self {
        let claims = Some(CpuClaims::default());
        Self {
            claims,
            ..Self::new(cpus)
        }
    }

    /// Tells the others how much of a processor is promised; false where they have it.
    fn claim(&mut self, place: usize, milli: u64) -> bool {
        let cpu = self.all[place];
        let claims = self.claims.as_mut();
        claims.is_none_or(|claims| claims.set(cpu, milli))
    }

    /// How many processors a limit in thousandths needs, and what it takes of each.
    fn need(milli: u64) -> (usize, u64) {
        let cpus = milli.div_ceil(1_000).max(1);
        let share = milli.div_ceil(cpus);
        (usize::try_from(cpus).unwrap_or(usize::MAX), share)
    }

    /// Whether there is any other processor for its neighbours.
    pub fn leaves_any(&self, milli: u64) -> bool {
        Self::need(milli).0 < self.all.len()
    }

    /// Places for a limit where there is room for it: the least taken, of these the last, as the first processors are those that
    /// most devices interrupt.
    pub fn take(&mut self, milli: u64) -> Option<Vec<usize>> {
        let (cpus, share) = Self::need(milli);
        if !self.leaves_any(milli) {
            return None;
        }
        let mut order: Vec<usize> = (0..self.all.len()).collect();
        order.sort_by_key(|place| (self.taken[*place], Reverse(*place)));
        let mut found = Vec::with_capacity(cpus);
        for place in order {
            let more = self.taken[place] + share;
            if found.len() < cpus && more <= 1_000 && self.claim(place, more) {
                self.taken[place] = more;
                found.push(place);
            }
        }
        if found.len() < cpus {
            self.give_back(&found, milli);
            return None;
        }
        found.sort_unstable();
        Some(found)
    }

    /// Takes back what [`CpuReservations::take`] gave for a limit.
    pub fn give_back(&mut self, held: &[usize], milli: u64) {
        let (_, share) = Self::need(milli);
        for place in held {
            self.taken[*place] = self.taken[*place].saturating_sub(share);
            self.freed.push(*place);
        }
    }

    /// Lets other supervisors have what was given back and not taken again: the next task mostly takes it at once.
    pub fn settle(&mut self) {
        while let Some(place) = self.freed.pop() {
            self.claim(place, self.taken[place]);
        }
    }

    /// The processors that are not mostly promised, if these are at least half of all and not all.
    pub fn rest(&self) -> Option<Vec<usize>> {
        let all = self.all.iter().zip(&self.taken);
        let rest = all.filter(|(_, taken)| **taken < 500).map(|(cpu, _)| *cpu);
        let rest: Vec<usize> = rest.collect();
        (rest.len() < self.all.len() && rest.len() * 2 >= self.all.len()).then_some(rest)
    }

    /// The processors of some places.
    pub fn cpus(&self, held: &[usize]) -> Vec<usize> {
        held.iter().map(|place| self.all[*place]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_runs_get_places_of_their_own_while_there_are_any() {
        let mut places = CpuReservations::new(vec![0, 1, 4, 5]);
        let first = places.take(1_000).unwrap();
        assert_eq!(places.cpus(&first), [5]);
        let wide = places.take(1_500).unwrap();
        assert_eq!(places.cpus(&wide), [1, 4]);
        let small = places.take(300).unwrap();
        assert_eq!(places.cpus(&small), [0]);
        // 700 are left of processor 0, 250 of 1 and of 4.
        assert_eq!(places.take(1_000), None);
        assert_eq!(places.take(700).map(|p| places.cpus(&p)), Some(vec![0]));
        assert_eq!(places.take(250).map(|p| places.cpus(&p)), Some(vec![4]));
        places.give_back(&wide, 1_500);
        assert_eq!(places.take(1_000).map(|p| places.cpus(&p)), Some(vec![1]));
    }

    #[test]
    fn the_rest_is_what_is_not_promised() {
        let mut places = CpuReservations::new(vec![0, 1, 2, 3]);
        assert_eq!(places.rest(), None);
        let small = places.take(300).unwrap();
        assert_eq!(places.rest(), None, "most of it is free");
        let first = places.take(1_000).unwrap();
        assert_eq!(places.rest(), Some(vec![0, 1, 3]));
        places.take(500).unwrap();
        assert_eq!(places.rest(), Some(vec![0, 3]));
        places.take(1_000).unwrap();
        assert_eq!(places.rest(), None, "one is too few for us");
        places.give_back(&first, 1_000);
        places.give_back(&small, 300);
        assert_eq!(places.rest(), Some(vec![2, 3]));
    }

    #[test]
    fn what_takes_all_processors_is_not_held() {
        let mut places = CpuReservations::new(vec![0, 1]);
        assert!(places.leaves_any(1_000));
        for milli in [1_001, 2_000, 64_000, u64::from(u32::MAX)] {
            assert_eq!(places.take(milli), None);
        }
        assert_eq!(CpuReservations::new(vec![0]).take(1), None);
        assert_eq!(CpuReservations::default().take(1), None);
    }
}
