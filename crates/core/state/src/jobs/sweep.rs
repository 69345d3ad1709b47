//! The in-memory state of a parameter sweep: the best beam (trial), reported metrics and early-stopping rankings.
//!
//! A rung is a step at which successive halving ranks the beams and stops the worst. A bracket is
//! one of Hyperband's series of rungs. Rungs are derived and never stored.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use prism_spec::{Direction, EarlyStop, Halving, SweepWork};

use crate::{BeamRecord, BestTrial, SweepRecord};

/// The state of a running or finished sweep.
#[derive(Clone, Debug, PartialEq)]
pub struct Sweep {
    pub(crate) record: SweepRecord,
    pub(crate) beams: BTreeMap<u32, BeamRecord>,
    /// For each rung of each bracket ([`rung_at`]), the metric and index of every beam that reached it, best first.
    rungs: Vec<Vec<(f64, u32)>>,
    stopped: u32,
    /// The estimated stored size of `beams`.
    beam_bytes: u64,
    rule: Option<EarlyStop>,
}

impl Sweep {
    pub(crate) fn new(work: &SweepWork) -> Self {
        let rungs = match &work.early_stop {
            Some(EarlyStop::Halving(halving)) => halving.rounds as usize,
            Some(EarlyStop::Hyperband(halving)) => (halving.rounds as usize).pow(2),
            None => 0,
        };
        Self {
            record: SweepRecord::default(),
            beams: BTreeMap::new(),
            rungs: vec![Vec::new(); rungs],
            stopped: 0,
            beam_bytes: 0,
            rule: work.early_stop.clone(),
        }
    }

    /// The best beam so far.
    pub fn best(&self) -> Option<&BestTrial> {
        self.record.best.as_ref()
    }

    /// A beam's reported progress.
    pub fn beam(&self, index: u32) -> Option<&BeamRecord> {
        self.beams.get(&index)
    }

    /// All beams that reported progress, by index.
    pub fn beams(&self) -> &BTreeMap<u32, BeamRecord> {
        &self.beams
    }

    /// For each rung the metric and number of every beam that reached it, best first.
    pub fn rungs(&self) -> &[Vec<(f64, u32)>] {
        &self.rungs
    }

    /// The number of beams that were stopped early.
    pub fn stopped(&self) -> u32 {
        self.stopped
    }

    /// Whether the early-stopping rule stopped this beam.
    pub fn is_stopped(&self, index: u32) -> bool {
        self.beams.get(&index).is_some_and(|b| b.stopped)
    }

    /// The estimated size of the sweep's stored records.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.beam_bytes + self.best().map_or(0, |best| best.result.len() as u64)
    }

    /// Replaces a beam's record and updates its rank on each rung.
    pub(crate) fn put_beam(&mut self, index: u32, new: BeamRecord) {
        let old = self.beams.remove(&index);
        self.beam_bytes += beam_bytes(&new);
        self.beam_bytes -= old.as_ref().map_or(0, beam_bytes);
        let old = old.unwrap_or_default();
        if let Some(rule) = self.rule.as_ref().filter(|_| old.rungs != new.rungs) {
            let direction = rule.halving().direction;
            let rungs = &mut self.rungs[rung_at(rule, index, 0) as usize..];
            for (rung, value) in rungs.iter_mut().zip(&old.rungs) {
                if let Ok(at) = search_rung(rung, direction, *value, index) {
                    rung.remove(at);
                }
            }
            for (rung, value) in rungs.iter_mut().zip(&new.rungs) {
                if let (true, Err(at)) = (
                    value.is_finite(),
                    search_rung(rung, direction, *value, index),
                ) {
                    rung.insert(at, (*value, index));
                }
            }
        }
        self.stopped -= u32::from(old.stopped);
        self.stopped += u32::from(new.stopped);
        self.beams.insert(index, new);
    }
}

fn beam_bytes(beam: &BeamRecord) -> u64 {
    const FIXED_BYTES: usize = 200;
    (FIXED_BYTES + beam.line.len() + size_of_val(&beam.rungs[..])) as u64
}

/// The position of a beam's `k`-th rung among the rungs of all brackets.
pub(crate) fn rung_at(rule: &EarlyStop, beam: u32, k: u32) -> u32 {
    rule.bracket(beam) * rule.halving().rounds + k
}

/// Binary-searches a rung for a beam's metric. `Err` holds the insertion point.
pub(crate) fn search_rung(
    rung: &[(f64, u32)],
    direction: Direction,
    value: f64,
    index: u32,
) -> Result<usize, usize> {
    rung.binary_search_by(|(v, i)| compare(direction, *v, value).then(i.cmp(&index)))
}

/// Orders two metric values so that the better one comes first.
pub(crate) fn compare(direction: Direction, a: f64, b: f64) -> Ordering {
    match direction {
        Direction::Maximize => b.total_cmp(&a),
        Direction::Minimize => a.total_cmp(&b),
    }
}

/// The number of metric lines after which a beam reaches rung `k`.
pub(crate) fn rung_step(halving: &Halving, k: u32) -> u64 {
    u64::from(halving.first).saturating_mul(u64::from(halving.factor).saturating_pow(k))
}

/// Whether to stop a beam that ranks behind `better` of the `reached` beams on its rung.
pub(crate) fn should_stop(halving: &Halving, better: usize, reached: usize) -> bool {
    let factor = halving.factor.max(2) as usize;
    reached >= factor && better >= (reached / factor).max(1)
}
