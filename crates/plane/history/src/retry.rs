//! Keeps the export running while this server leads, and reports outages.

use std::convert::Infallible;
use std::time::Duration;

use prism_control::{Control, LeaderWatch};
use prism_store::BoxFuture;
use prism_telemetry::{catalog, global};
use prism_types::ConditionKind;
use tokio::time::{sleep, timeout};

use crate::database::Database;
use crate::error::Result;
use crate::exporter::Exporter;
use crate::{HistorySettings, migrations};

/// Events that arrive within this time share a transaction.
const BATCH_DELAY: Duration = Duration::from_millis(250);
/// An idle cluster writes this often, so that an outage is noticed.
const HEARTBEAT: Duration = Duration::from_secs(30);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

struct Outage {
    cause: String,
    retry_delay: Duration,
}

/// Exports the history whenever this server is the leader. Runs until it is dropped.
pub fn run(mut leaders: LeaderWatch, settings: HistorySettings) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let control = leaders.control().await;
            tokio::select! {
                () = leaders.wait_deposed(&control) => {}
                () = export_with_retries(&control, &settings) => {}
            }
            global().clear(&catalog::HISTORY_UP);
        }
    })
}

async fn export_with_retries(control: &Control, settings: &HistorySettings) {
    let mut outage: Option<Outage> = None;
    loop {
        let Err(error) = Box::pin(export(control, settings, &mut outage)).await;
        global().set(&catalog::HISTORY_UP, [], 0.0);
        global().add(&catalog::HISTORY_FAILURES, [], 1);
        let cause = error.to_string();
        let key = ConditionKind::HistoryExport.of("");
        control.conditions().raise(key.warning(&cause));
        if outage.as_ref().is_none_or(|outage| outage.cause != cause) {
            tracing::warn!(%error, "cannot write the history to --history-url; will retry and catch up");
        }
        let retry_delay = outage.map_or(BATCH_DELAY, |outage| {
            MAX_RETRY_DELAY.min(outage.retry_delay * 2)
        });
        outage = Some(Outage { cause, retry_delay });
        sleep(retry_delay).await;
    }
}

async fn export(
    control: &Control,
    settings: &HistorySettings,
    outage: &mut Option<Outage>,
) -> Result<Infallible> {
    let cluster = loop {
        match control.read(|state| state.cluster()).await {
            Some(cluster) => break cluster,
            None => sleep(BATCH_DELAY).await,
        }
    };
    let database = Database::connect(settings.clone()).await?;
    migrations::apply(&database).await?;
    let mut exporter = Exporter::resume(control.clone(), database, cluster).await?;
    loop {
        let has_caught_up = exporter.step().await?;
        global().set(&catalog::HISTORY_UP, [], 1.0);
        if outage.take().is_some() {
            let key = ConditionKind::HistoryExport.of("");
            control.conditions().clear(&key);
            tracing::info!("writing the history again");
        }
        if has_caught_up {
            let _idle = timeout(HEARTBEAT, wait_for_event(control, exporter.next_event)).await;
        }
    }
}

async fn wait_for_event(control: &Control, next_event: u64) {
    let mut commits = control.changed();
    loop {
        sleep(BATCH_DELAY).await;
        let end = control.read(|state| state.meta().events_next).await;
        if end != next_event || commits.changed().await.is_err() {
            return;
        }
    }
}
