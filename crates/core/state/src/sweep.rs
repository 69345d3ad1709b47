//! A sweep in memory: the best beam, reported metrics and successive-halving rungs. Rungs are derived and never stored.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use prism_spec::{Direction, EarlyStop, Halving, SweepWork};

use crate::{BeamRecord, BestTrial, SweepRecord};

/// What is known of a sweep while it runs and after.
#[derive(Clone, Debug, PartialEq)]
pub struct Sweep {
    pub(crate) record: SweepRecord,
    pub(crate) beams: BTreeMap<u32, BeamRecord>,
    /// For each rung of each bracket ([`rung_at`]) the metric and number of every beam that reached it, best first.
    rungs: Vec<Vec<(f64, u32)>>,
    stopped: u32,
    rule: Option<EarlyStop>,
}

impl Sweep {
    pub(crate) fn new(work: &SweepWork) -> Self {
        let rungs = match &work.early_stop {
            Some(EarlyStop::Halving(h)) => h.rounds as usize,
            Some(EarlyStop::Hyperband(h)) => (h.rounds as usize).pow(2),
            None => 0,
        };
        Self {
            record: SweepRecord::default(),
            beams: BTreeMap::new(),
            rungs: vec![Vec::new(); rungs],
            stopped: 0,
            rule: work.early_stop.clone(),
        }
    }

    /// The best beam so far.
    pub fn best(&self) -> Option<&BestTrial> {
        self.record.best.as_ref()
    }

    /// What a beam reported while it ran (or runs).
    pub fn beam(&self, index: u32) -> Option<&BeamRecord> {
        self.beams.get(&index)
    }

    /// Every beam that reported something, by number.
    pub fn beams(&self) -> &BTreeMap<u32, BeamRecord> {
        &self.beams
    }

    /// For each rung the metric and number of every beam that reached it, best first.
    pub fn rungs(&self) -> &[Vec<(f64, u32)>] {
        &self.rungs
    }

    /// How many beams the rule gave up.
    pub fn stopped(&self) -> u32 {
        self.stopped
    }

    /// Whether the rule gave this beam up.
    pub fn is_stopped(&self, index: u32) -> bool {
        self.beams.get(&index).is_some_and(|b| b.stopped)
    }

    /// Replaces a beam's record and moves it on the rungs.
    pub(crate) fn put_beam(&mut self, index: u32, new: BeamRecord) {
        let old = self.beams.remove(&index).unwrap_or_default();
        if let Some(rule) = self.rule.as_ref().filter(|_| old.rungs != new.rungs) {
            let direction = rule.halving().direction;
            let rungs = &mut self.rungs[rung_at(rule, index, 0) as usize..];
            for (rung, value) in rungs.iter_mut().zip(&old.rungs) {
                if let Ok(at) = place(rung, direction, *value, index) {
                    rung.remove(at);
                }
            }
            for (rung, value) in rungs.iter_mut().zip(&new.rungs) {
                if let (true, Err(at)) = (value.is_finite(), place(rung, direction, *value, index))
                {
                    rung.insert(at, (*value, index));
                }
            }
        }
        self.stopped -= u32::from(old.stopped);
        self.stopped += u32::from(new.stopped);
        self.beams.insert(index, new);
    }
}

/// Which of all rungs is the k-th of a beam.
pub(crate) fn rung_at(rule: &EarlyStop, beam: u32, k: u32) -> u32 {
    rule.bracket(beam) * rule.halving().rounds + k
}

/// Where a beam's metric stands (`Ok`) or would stand (`Err`) on a rung.
pub(crate) fn place(
    rung: &[(f64, u32)],
    direction: Direction,
    value: f64,
    index: u32,
) -> Result<usize, usize> {
    rung.binary_search_by(|(v, i)| compare(direction, *v, value).then(i.cmp(&index)))
}

/// `Less` if `a` is better.
pub(crate) fn compare(direction: Direction, a: f64, b: f64) -> Ordering {
    match direction {
        Direction::Maximize => b.total_cmp(&a),
        Direction::Minimize => a.total_cmp(&b),
    }
}

/// Number of metric lines with which rung `k` is reached.
pub(crate) fn rung_step(h: &Halving, k: u32) -> u64 {
    u64::from(h.first).saturating_mul(u64::from(h.factor).saturating_pow(k))
}

/// Whether a beam is given up when so many are `better` on a rung that so many have `reached`.
pub(crate) fn gives_up(h: &Halving, better: usize, reached: usize) -> bool {
    let factor = h.factor.max(2) as usize;
    reached >= factor && better >= (reached / factor).max(1)
}
