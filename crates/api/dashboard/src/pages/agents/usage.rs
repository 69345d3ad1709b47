//! Dashboard meters that compare an agent's usage with its budget.

use prism_api::agent::AgentView;

use crate::format;
use crate::ui::{Cell, Facts, Tone};

/// Costs are recorded in millionths.
const COST_SCALE: f64 = 1e6;

struct Meter {
    label: &'static str,
    used: u64,
    limit: Option<u64>,
    format: fn(u64) -> String,
}

impl Meter {
    fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.used >= limit)
    }

    fn cell(&self) -> Cell {
        let used = (self.format)(self.used);
        let Some(limit) = self.limit else {
            return Cell::text(used).note("no limit");
        };
        let tone = if self.is_full() {
            Tone::Warning
        } else {
            Tone::Active
        };
        let label = format!("{used} of {}", (self.format)(limit));
        Cell::progress(&[(tone, self.used)], limit, label)
    }
}

fn meters(agent: &AgentView) -> [Meter; 4] {
    let (usage, budget) = (&agent.usage, &agent.budget);
    let millionths = |cost: f64| (cost * COST_SCALE).round() as u64;
    [
        Meter {
            label: "CPU time",
            used: usage.cpu_ms,
            limit: budget.cpu_ms,
            format: format::duration,
        },
        Meter {
            label: "Wall time",
            used: usage.wall_ms,
            limit: budget.wall_ms,
            format: format::duration,
        },
        Meter {
            label: "Reported tokens",
            used: usage.tokens,
            limit: budget.tokens,
            format: format::count,
        },
        Meter {
            label: "Reported cost",
            used: millionths(usage.cost),
            limit: budget.cost.map(millionths),
            format: |cost| (cost as f64 / COST_SCALE).to_string(),
        },
    ]
}

pub(super) fn is_over_budget(agent: &AgentView) -> bool {
    meters(agent).iter().any(Meter::is_full)
}

pub(super) fn facts(agent: &AgentView) -> Facts {
    let [cpu, wall, tokens, cost] = meters(agent);
    // A program that reports nothing has not used nothing.
    let reported = [tokens, cost].into_iter();
    let reported = reported.filter(|meter| meter.used > 0 || meter.limit.is_some());
    let shown = [cpu, wall].into_iter().chain(reported);
    shown.fold(Facts::new(), |facts, meter| {
        facts.cell(meter.label, meter.cell())
    })
}
