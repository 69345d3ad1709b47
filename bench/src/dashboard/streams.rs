//! The server's CPU cost of open change streams while the state keeps changing. Periods with and
//! without streams alternate, so that the cost of heartbeats and commits cancels out.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{try_join, try_join_all};
use prism_api::routes;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::visitor::Visitor;
use crate::Scale;
use crate::procs::CpuMeter;
use crate::servers::Server;
use crate::simulated_workers::HEARTBEAT;
use crate::stats::round;

const STREAMS: usize = 20;
const CHANGE_INTERVAL: Duration = Duration::from_millis(250);

pub async fn measure(
    server: &Server,
    visitor: &Visitor,
    scale: Scale,
    metrics: &mut Map<String, Value>,
) -> Result<()> {
    let load = Load {
        server,
        visitor,
        period: HEARTBEAT * scale.pick(2_u32, 1),
    };
    let rounds: u32 = scale.pick(3, 1);
    let (mut baseline, mut streaming) = (0.0_f64, 0.0_f64);
    for _ in 0..rounds {
        baseline += load.cpu_percent(0, None).await? / f64::from(rounds);
        streaming += load.cpu_percent(STREAMS, None).await? / f64::from(rounds);
    }
    let refreshing = load.cpu_percent(STREAMS, Some("/")).await?;
    metrics.insert("streams".to_owned(), json!(STREAMS));
    // Noise can make a small difference negative.
    for (name, percent) in [
        ("baseline_cpu_percent", baseline),
        ("streams_cpu_percent", streaming - baseline),
        ("live_overviews_cpu_percent", refreshing - baseline),
    ] {
        metrics.insert(name.to_owned(), json!(round(percent)));
    }
    Ok(())
}

struct Load<'a> {
    server: &'a Server,
    visitor: &'a Visitor,
    period: Duration,
}

impl Load<'_> {
    async fn cpu_percent(&self, streams: usize, refresh: Option<&str>) -> Result<f64> {
        let (meter, end) = (
            CpuMeter::start(self.server.pid),
            Instant::now() + self.period,
        );
        let readers = try_join_all((0..streams).map(|_| self.visitor.follow(end, refresh)));
        let (notices, ()) = try_join(readers, self.change_until(end)).await?;
        ensure!(
            refresh.is_some() || notices.iter().all(|count| *count > 1),
            "a stream reported no change: {notices:?}"
        );
        Ok(meter.percent())
    }

    async fn change_until(&self, end: Instant) -> Result<()> {
        let client = &self.server.client;
        let mut ticks = tokio::time::interval(CHANGE_INTERVAL);
        while Instant::now() < end {
            client.call(routes::NodeCordon.at(super::WORKER)).await?;
            client.call(routes::NodeUncordon.at(super::WORKER)).await?;
            ticks.tick().await;
        }
        Ok(())
    }
}
