//! Hyperband (L. Li et al., "Hyperband: A Novel Bandit-Based Approach to Hyperparameter Optimization", JMLR 2018). Each
//! bracket reruns its best `1/factor` of points with `factor` times the resource. Brackets run concurrently: a stage is
//! the next rung of every bracket, and starts when the previous stage finishes.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::PointChooser;
use crate::values::{Values, values};

/// Its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hyperband {
    /// The parameter that tells a beam how much it may use, such as `epochs`.
    pub resource: String,
    /// The least of it.
    pub min: u32,
    /// The most.
    pub max: u32,
    /// Which part goes on.
    pub factor: u32,
    /// How often all brackets are gone through.
    pub passes: u32,
}

/// The beams of one bracket that have the same amount.
struct Rung {
    bracket: u32,
    stage: u32,
    beams: Range<u32>,
}

impl Hyperband {
    fn power(&self, n: u32) -> u32 {
        self.factor.max(2).saturating_pow(n)
    }

    /// Those of one pass, in the order of their beams. Bracket `s` is cut down `s` times.
    fn rungs(&self) -> Vec<Rung> {
        let most = (self.max / self.min.max(1)).max(1).ilog(self.factor.max(2));
        let (mut rungs, mut next) = (Vec::new(), 0u32);
        for stage in 0..=most {
            for bracket in (stage..=most).rev() {
                let first = self
                    .power(bracket)
                    .saturating_mul(most + 1)
                    .div_ceil(bracket + 1);
                let beams = next..next.saturating_add((first / self.power(stage)).max(1));
                next = beams.end;
                rungs.push(Rung {
                    bracket,
                    stage,
                    beams,
                });
            }
        }
        rungs
    }

    /// Beams of one pass.
    pub(super) fn pass(&self) -> u32 {
        self.rungs().last().map_or(1, |rung| rung.beams.end)
    }

    pub(super) fn beams(&self) -> u32 {
        self.pass().saturating_mul(self.passes)
    }

    /// Whether a beam is on the last rung of its bracket.
    pub(super) fn is_at_top(&self, beam: u32) -> bool {
        let within = beam % self.pass();
        self.rungs()
            .iter()
            .any(|r| r.bracket == r.stage && r.beams.contains(&within))
    }

    /// Where the stage ends that a beam is in.
    pub(super) fn stage_end(&self, beam: u32) -> u32 {
        let (rungs, within) = (self.rungs(), beam % self.pass());
        // The last rung of a stage is that of the bracket which ends there.
        let last = rungs
            .iter()
            .find(|r| r.bracket == r.stage && r.beams.end > within);
        (beam - within).saturating_add(last.map_or(u32::MAX, |rung| rung.beams.end))
    }

    /// The point of a beam, and the beam that it goes on from.
    pub(super) fn choose(&self, c: &PointChooser<'_>, number: u32) -> (Values, Option<u32>) {
        let (rungs, within) = (self.rungs(), number % self.pass());
        let begin = number - within;
        let rung = rungs.iter().find(|r| r.beams.contains(&within));
        let rung = rung.expect("the rungs have all beams of a pass");
        let below = rungs
            .iter()
            .find(|r| r.bracket == rung.bracket && r.stage + 1 == rung.stage);
        let ranked = below.map(|r| c.ranked(begin + r.beams.start..begin + r.beams.end));
        // A small space has points twice.
        let mut seen = BTreeSet::new();
        let mut different = ranked
            .into_iter()
            .flatten()
            .filter(|(_, chosen)| seen.insert(&chosen.point));
        let parent = different.nth((within - rung.beams.start) as usize);
        let mut point = match parent {
            Some((_, parent)) => values(&parent.point),
            // Also where too few of the rung below have a value.
            None => c.plan.drawn(c.space, number),
        };
        let part = self.power(rung.bracket - rung.stage);
        let amount = self.max.saturating_add(part / 2) / part;
        point.retain(|(name, _)| *name != self.resource);
        point.push((self.resource.clone(), amount.to_string()));
        (point, parent.map(|(number, _)| number))
    }
}
