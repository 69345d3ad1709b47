//! Basic statistics for measurements.

use std::time::Duration;

/// Rounds to three decimals, which exceeds the precision of any measurement here.
pub fn round(x: f64) -> f64 {
    (x * 1000.0).round() / 1000.0
}

/// Divides two measurements. `None` if the divisor is zero.
pub fn ratio(value: f64, base: f64) -> Option<f64> {
    (base > 0.0).then(|| round(value / base))
}

/// The rate per second of `n` events in `time`.
pub fn per_s(n: u64, time: Duration) -> f64 {
    round(n as f64 / time.as_secs_f64().max(1e-9))
}

/// The `q` quantile of the samples, in milliseconds. Returns 0 if there are none.
pub fn percentile_ms(samples: &mut [Duration], q: f64) -> f64 {
    samples.sort_unstable();
    let rank = (q * samples.len() as f64).ceil() as usize;
    let at = rank.saturating_sub(1).min(samples.len().saturating_sub(1));
    samples
        .get(at)
        .map_or(0.0, |d| round(d.as_secs_f64() * 1000.0))
}

/// The median of the samples.
pub fn median<T: Copy + Default + Ord>(mut samples: Vec<T>) -> T {
    samples.sort_unstable();
    samples.get(samples.len() / 2).copied().unwrap_or_default()
}

/// Runs a future to completion on a new multithreaded runtime.
pub fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?
        .block_on(work)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let mut samples: Vec<Duration> = (1..=100).rev().map(Duration::from_millis).collect();
        assert!((percentile_ms(&mut samples, 0.5) - 50.0).abs() < 1e-9);
        assert!((percentile_ms(&mut samples, 0.99) - 99.0).abs() < 1e-9);
        assert!(percentile_ms(&mut [], 0.5).abs() < 1e-9);
    }
}
