//! The client's background tasks.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_background::{CallFailure, LoopRunner};
use prism_fs::Durability;
use prism_services::ProxyReport;
use prism_types::{Backoff, ConditionKind};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::time::sleep;

use super::SharedClient;
use crate::protocol::{self, CallReply, ProxyEvent};
use crate::{ProxyError, blocking, files, process};

const BACKOFF: Backoff = Backoff::from_millis(10, 5_000);
const SAVE_INTERVAL: Duration = Duration::from_millis(250);

/// Stays connected while a proxy runs, and starts one while one is needed.
pub(super) async fn maintain(client: Arc<SharedClient>) {
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("proxy connection"));
    let mut retry = BACKOFF.first;
    loop {
        let began = Instant::now();
        let round = async {
            match connect(&client).await {
                Err(error) if !matches!(error, ProxyError::NoRouter(_)) => {
                    client.state().fail_calls(&error);
                    Err(CallFailure::later(error))
                }
                connected => Ok(connected),
            }
        };
        match runner.round(round).await {
            Some(Ok(Some(mut socket))) => {
                client.state().replay();
                let (from, to) = socket.split();
                let _closed =
                    tokio::try_join!(read_events(&client, from), write_requests(&client, to));
                client.state().outbox = None;
                client
                    .reports
                    .send_if_modified(|report| std::mem::take(report) != ProxyReport::default());
            }
            Some(Ok(None)) => {
                until_needed(&client).await;
                continue;
            }
            Some(Err(error)) => {
                client.state().fail_calls(&error);
                client.changed.notified().await;
                continue;
            }
            None => {}
        }
        if began.elapsed() > BACKOFF.max {
            retry = BACKOFF.first;
        }
        sleep(retry).await;
        retry = BACKOFF.after(retry);
    }
}

async fn until_needed(client: &SharedClient) {
    loop {
        {
            let mut state = client.state();
            if state.needs_proxy() {
                return;
            }
            state.fail_calls(&ProxyError::Unavailable("it has stopped".into()));
        }
        client.changed.notified().await;
    }
}

async fn connect(client: &SharedClient) -> Result<Option<UnixStream>, ProxyError> {
    let dial = || {
        let socket = prism_router::join::connect(&client.dir.join(files::CONTROL_SOCKET))?;
        socket.set_nonblocking(true)?;
        UnixStream::from_std(socket)
    };
    if let Ok(socket) = dial() {
        return Ok(Some(socket));
    }
    if !client.state().needs_proxy() {
        return Ok(None);
    }
    if !process::is_built_in() {
        return Err(ProxyError::NoRouter(
            "this program does not include the service proxy".into(),
        ));
    }
    let (dir, node) = (client.dir.clone(), client.state().settings.node);
    let socket = match &client.launcher {
        Some(launcher) => process::launch(launcher, &dir, node, dial).await,
        None => blocking(move || process::start(&dir, node))
            .await
            .and_then(|()| dial()),
    };
    socket
        .map(Some)
        .map_err(|error| ProxyError::Unavailable(error.to_string()))
}

async fn write_requests(client: &SharedClient, mut to: WriteHalf<'_>) -> io::Result<()> {
    loop {
        let frames = client.state().outbox.as_mut().map(std::mem::take);
        if to
            .write_all(&frames.ok_or(io::ErrorKind::OutOfMemory)?)
            .await
            .is_err()
        {
            // The reader continues, because the last event says whether to restart the proxy.
            return Ok(());
        }
        client.changed.notified().await;
    }
}

async fn read_events(client: &SharedClient, from: ReadHalf<'_>) -> io::Result<()> {
    let mut from = BufReader::new(from);
    loop {
        let event = protocol::read(&mut from).await?;
        let mut state = client.state();
        match event {
            ProxyEvent::Hello { version } => {
                state.version = version;
                state.replace_outdated_proxy();
                client.changed.notify_one();
                tracing::debug!(version, "connected to the service proxy")
            }
            ProxyEvent::Reply { call, reply } => {
                if let CallReply::Registered { key, epoch, .. } = &reply
                    && state.members.contains_key(key)
                {
                    state.epochs.insert(key.clone(), *epoch);
                }
                if let Some((_, caller)) = state.calls.remove(&call) {
                    let _ = caller.send(reply);
                }
            }
            ProxyEvent::Report(report) => {
                drop(state);
                client.reports.send_replace(report);
            }
            ProxyEvent::Router { epoch, mut lost } => {
                for known in state.epochs.values_mut() {
                    lost |= std::mem::replace(known, epoch) != epoch;
                }
                drop(state);
                if lost {
                    client.router_lost.send_modify(|count| *count += 1);
                }
            }
            ProxyEvent::Visitor { call, query } => {
                state.ask_leader(call, query);
                client.changed.notify_one();
            }
            ProxyEvent::Stopping => state.stopped = true,
        }
    }
}

/// Saves the table, so that a rebooted node serves before it reaches a leader.
pub(super) async fn save_tables(client: Arc<SharedClient>) {
    let mut has_dir = false;
    let mut runner = LoopRunner::on_node(ConditionKind::NodeMaintenance.of("service table"))
        .every(Duration::from_secs(30));
    loop {
        // The delay keeps the sync away from the instance starts that follow an update.
        let count = || client.state().table.all_endpoints().len();
        client.table_changed.until_due(SAVE_INTERVAL, count).await;
        if !has_dir && client.state().table.services().next().is_none() && !client.dir.exists() {
            continue;
        }
        let (dir, table) = (client.dir.clone(), client.state().table.snapshot());
        let saved = blocking(move || {
            if !has_dir {
                prism_fs::private_dir(&dir)?;
            }
            files::save(&dir.join(files::TABLE), &table, Durability::Contents)
        });
        let round = async {
            saved.await.map_err(|error| {
                CallFailure::later(error)
                    .context(format!("cannot save it in {}", client.dir.display()))
            })
        };
        if runner.round(round).await.is_some() {
            has_dir = true;
        } else {
            runner.pause().await;
            client.table_changed.notify_urgent();
        }
    }
}
