//! Capped exponential retry backoff. Jitter depends only on the job's seed, the task and the attempt, so replays are
//! deterministic.

use prism_spec::Backoff;
use prism_types::Millis;

/// The delay after failure number `failures`, which starts at 1.
pub fn delay(b: &Backoff, failures: u32, seed: u64, index: u32, attempt: u32) -> Millis {
    let max = to_f64(b.max.0);
    let mut base = to_f64(b.initial.0).min(max);
    // Multiplied step by step: `powf` may differ between platforms, and at most 100 failures are possible.
    for _ in 1..failures {
        base *= b.factor.max(1.0);
        if base >= max {
            base = max;
            break;
        }
    }
    let draw = mix(seed ^ mix(u64::from(index) << 32 | u64::from(attempt)));
    let unit = to_f64(draw >> 11) / to_f64(1 << 53);
    let spread = 1.0 + b.jitter.clamp(0.0, 1.0) * (2.0 * unit - 1.0);
    to_millis(base * spread)
}

/// The maximum delay, including jitter.
pub(crate) fn max_delay(b: &Backoff) -> Millis {
    to_millis(to_f64(b.max.0) * (1.0 + b.jitter.clamp(0.0, 1.0)))
}

/// One step of splitmix64 (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", OOPSLA 2014).
fn mix(x: u64) -> u64 {
    let mut z = x.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

fn to_f64(n: u64) -> f64 {
    n as f64
}

/// Rounds down; out of range saturates, NaN is 0.
fn to_millis(x: f64) -> Millis {
    Millis(x as u64)
}
