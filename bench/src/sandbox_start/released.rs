//! Measures a released `prismd` and the current one in turns. Both run as processes with the same flags and client.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use prism_client::Client;
use serde_json::{Value, json};

use super::sample;
use crate::Scale;
use crate::release_pair::ComparedServer;
use crate::servers::bin_dir;
use crate::stats::{percentile_ms, ratio};

/// Names a directory with the released `prismd`, as for the upgrade tests.
const VARIABLE: &str = "PRISM_RELEASED_BIN_DIR";
/// Pause after each turn, so that one server's cleanup does not slow down the other.
const SETTLE_TIME: Duration = Duration::from_millis(250);

/// Adds `released` and `skipped` to the metrics.
pub(super) async fn add_metrics(metrics: &mut Value, scale: Scale) -> Result<()> {
    metrics["skipped"] = json!({});
    let Some(programs) = std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) else {
        metrics["released"] = Value::Null;
        metrics["skipped"]["released"] = json!(format!(
            "set {VARIABLE} to a directory with a released prismd"
        ));
        return Ok(());
    };
    let temporary = tempfile::tempdir()?;
    let released = ComparedServer::start(Path::new(&programs), &temporary.path().join("released"))
        .await
        .with_context(|| format!("{VARIABLE}={programs:?}"))?;
    let current = ComparedServer::start(&bin_dir()?, &temporary.path().join("current")).await?;
    let measured = measure([&released.client, &current.client], scale).await;
    let stopped = released.stop().and(current.stop());
    metrics["released"] = measured?;
    stopped
}

/// Samples the released and the current server, given in that order.
async fn measure(clients: [&Client; 2], scale: Scale) -> Result<Value> {
    let (rounds, per_turn): (usize, usize) = scale.pick((20, 10), (2, 2));
    let mut times: [Vec<Duration>; 2] = [Vec::new(), Vec::new()];
    // Round 0 warms up. The order alternates, so that drift affects both servers alike.
    for round in 0..=rounds {
        for side in [round % 2, 1 - round % 2] {
            let turn = sample(clients[side], per_turn, 1).await?;
            if round > 0 {
                times[side].extend(turn);
            }
            tokio::time::sleep(SETTLE_TIME).await;
        }
    }
    let [mut released, mut current] = times;
    let metrics = summary(&mut released, &mut current);
    eprintln!("in turns with the released prismd: {metrics}");
    Ok(metrics)
}

fn summary(released: &mut [Duration], current: &mut [Duration]) -> Value {
    let (p50, current_p50) = (percentile_ms(released, 0.5), percentile_ms(current, 0.5));
    let (p99, current_p99) = (percentile_ms(released, 0.99), percentile_ms(current, 0.99));
    json!({
        "samples": released.len(),
        "p50_ms": p50,
        "p99_ms": p99,
        "current_p50_ms": current_p50,
        "current_p99_ms": current_p99,
        "ratio": ratio(current_p50, p50),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_faster_current_build_has_a_ratio_below_one() {
        let mut released = [9, 8, 7].map(Duration::from_millis);
        let mut current = [4, 5, 3].map(Duration::from_millis);
        let metrics = summary(&mut released, &mut current);
        assert_eq!(metrics["p50_ms"], 8.0);
        assert_eq!(metrics["current_p50_ms"], 4.0);
        assert_eq!(metrics["ratio"], 0.5);
    }
}
