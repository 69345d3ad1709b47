//! Hyperband (L. Li et al., "Hyperband: A Novel Bandit-Based Approach to Hyperparameter Optimization", JMLR 2018). Each
//! bracket reruns its best `1/factor` of points with `factor` times the resource. Brackets run concurrently: a stage is
//! the next rung of every bracket, and starts when the previous stage finishes.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::PointChooser;
use crate::values::{Values, values};

/// Hyperband settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hyperband {
    /// The parameter that carries each beam's training budget, such as `epochs`.
    pub resource: String,
    /// Minimum amount of the resource.
    pub min: u32,
    /// Maximum amount of the resource.
    pub max: u32,
    /// Reduction factor: the best `1/factor` of each rung is promoted.
    pub factor: u32,
    /// Number of passes over all brackets.
    pub passes: u32,
}

/// The beams (trials) of one bracket that get the same amount of the resource.
struct Rung {
    bracket: u32,
    stage: u32,
    beams: Range<u32>,
}

impl Hyperband {
    fn power(&self, n: u32) -> u32 {
        self.factor.max(2).saturating_pow(n)
    }

    /// Returns the rungs of one pass in beam order. Bracket `s` is reduced `s` times.
    fn rungs(&self) -> Vec<Rung> {
        let max_bracket = (self.max / self.min.max(1)).max(1).ilog(self.factor.max(2));
        let (mut rungs, mut next) = (Vec::new(), 0u32);
        for stage in 0..=max_bracket {
            for bracket in (stage..=max_bracket).rev() {
                let first = self
                    .power(bracket)
                    .saturating_mul(max_bracket + 1)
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

    /// Returns the number of beams in one pass.
    pub(super) fn beams_per_pass(&self) -> u32 {
        self.rungs().last().map_or(1, |rung| rung.beams.end)
    }

    pub(super) fn beams(&self) -> u32 {
        self.beams_per_pass().saturating_mul(self.passes)
    }

    /// Whether a beam is on the last rung of its bracket.
    pub(super) fn is_final_rung(&self, beam: u32) -> bool {
        let offset = beam % self.beams_per_pass();
        self.rungs()
            .iter()
            .any(|r| r.bracket == r.stage && r.beams.contains(&offset))
    }

    /// Returns the exclusive end of the stage that contains `beam`.
    pub(super) fn stage_end(&self, beam: u32) -> u32 {
        let (rungs, offset) = (self.rungs(), beam % self.beams_per_pass());
        // A stage's last rung belongs to the bracket that finishes in that stage.
        let last = rungs
            .iter()
            .find(|r| r.bracket == r.stage && r.beams.end > offset);
        (beam - offset).saturating_add(last.map_or(u32::MAX, |rung| rung.beams.end))
    }

    /// Returns a beam's point and the parent beam that it resumes from.
    pub(super) fn choose(&self, c: &PointChooser<'_>, number: u32) -> (Values, Option<u32>) {
        let (rungs, offset) = (self.rungs(), number % self.beams_per_pass());
        let pass_start = number - offset;
        let rung = rungs.iter().find(|r| r.beams.contains(&offset));
        let rung = rung.expect("the rungs have all beams of a pass");
        let below = rungs
            .iter()
            .find(|r| r.bracket == rung.bracket && r.stage + 1 == rung.stage);
        let ranked = below.map(|r| c.ranked(pass_start + r.beams.start..pass_start + r.beams.end));
        // A small space can produce duplicate points.
        let mut seen = BTreeSet::new();
        let mut distinct = ranked
            .into_iter()
            .flatten()
            .filter(|(_, chosen)| seen.insert(&chosen.point));
        let parent = distinct.nth((offset - rung.beams.start) as usize);
        let mut point = match parent {
            Some((_, parent)) => values(&parent.point),
            // Sample a new point on the first rung, or if too few beams of the previous rung have a value.
            None => c.plan.sample_point(c.space, number),
        };
        let divisor = self.power(rung.bracket - rung.stage);
        let amount = self.max.saturating_add(divisor / 2) / divisor;
        point.retain(|(name, _)| *name != self.resource);
        point.push((self.resource.clone(), amount.to_string()));
        (point, parent.map(|(number, _)| number))
    }
}
