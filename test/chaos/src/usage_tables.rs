//! Formats a node's resource samples. The tables show growth that is too slow to fail the trend check.

use crate::usage::{NodeSample, Resource, series};

/// The time that one line of the timeline covers.
const PERIOD_SECONDS: u64 = 120;

/// One line per period, with the lowest and highest value of each resource.
pub fn timeline(node: &str, samples: &[NodeSample]) -> Vec<String> {
    let names = Resource::ALL.map(|resource| format!("{:>16}", resource.name()));
    let mut lines = vec![format!(
        "\n{node} minute{}  restarts  leading",
        names.concat()
    )];
    let period_of = |sample: &NodeSample| sample.seconds / PERIOD_SECONDS;
    let mut pid = samples.first().and_then(|sample| sample.pid);
    for period in samples.chunk_by(|a, b| period_of(a) == period_of(b)) {
        let ranges = Resource::ALL.map(|resource| {
            let values = series(period, resource);
            let low = values.iter().copied().min().unwrap_or(0);
            let high = values.iter().copied().max().unwrap_or(0);
            let range = format!("{low}-{high}");
            format!("{range:>16}")
        });
        let mut restarts = 0_usize;
        for sample in period {
            restarts += usize::from(sample.pid != pid);
            pid = sample.pid;
        }
        let minute = period_of(&period[0]) * PERIOD_SECONDS / 60;
        let leading = period.iter().filter(|sample| sample.is_leader).count();
        lines.push(format!(
            "{node} {minute:>6}{}  {restarts:>8}  {leading} of {} samples",
            ranges.concat(),
            period.len()
        ));
    }
    lines
}

/// One line each for the middle and the last sample, with the sizes in the data directory.
pub fn directories(node: &str, samples: &[NodeSample]) -> Vec<String> {
    let line = |sample: &NodeSample| {
        let sizes: Vec<String> = sample
            .directories
            .iter()
            .filter(|(_, kib)| **kib > 0)
            .map(|(name, kib)| format!("{name}={kib}"))
            .collect();
        format!("{node} KiB at {} s: {}", sample.seconds, sizes.join(" "))
    };
    [samples.get(samples.len() / 2), samples.last()]
        .into_iter()
        .flatten()
        .map(line)
        .collect()
}
