//! Serves the socket to which the node's meters connect.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prism_background::{AcceptRetry, CallFailure, LoopRunner};
use prism_meter::{CallDecision, LINE_BYTES_MAX, MeterIdentity, ToHub};
use prism_types::model::{CallContext, CallRefusal, PriceOverrides, RefusalCause, Reservation};
use prism_types::{Backoff, ConditionKind, InstanceId};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::paths::{SOCKET_NAME, root_dir};
use crate::records::time_of;
use crate::table::{LinkId, OPEN_CALLS_MAX, ToMeter};
use crate::{HubNode, MeterHub, steps};

const SUBJECT: &str = "model meter socket";
const BIND_BACKOFF: Backoff = Backoff::from_millis(100, 10_000);
/// The time allowed for a meter's first message, and for it to take a decision.
const METER_TIMEOUT: Duration = Duration::from_secs(30);

fn bind(dir: &Path) -> io::Result<UnixListener> {
    prism_fs::private_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o700))?;
    // A socket address holds only 107 bytes.
    let handle = File::open(dir)?;
    let path = format!("/proc/self/fd/{}/{SOCKET_NAME}", handle.as_raw_fd());
    prism_fs::if_found(fs::remove_file(&path))?;
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn bind_eventually(dir: &Path) -> UnixListener {
    let key = ConditionKind::NodeMaintenance.of(SUBJECT);
    let mut runner = LoopRunner::on_node(key).with_backoff(BIND_BACKOFF);
    let failure = |e| CallFailure::later(e).context(format!("cannot listen in {}", dir.display()));
    loop {
        if let Some(listener) = runner.round_blocking(|| bind(dir).map_err(failure)) {
            return listener;
        }
        runner.pause().await;
    }
}

/// Dropping the future closes the connections, so that the meters look for the next hub.
pub(crate) async fn listen(hub: &Arc<MeterHub>, node: &Arc<dyn HubNode>) {
    let listener = bind_eventually(&root_dir(hub.records().data_dir())).await;
    let (mut retry, mut connections) = (AcceptRetry::new(SUBJECT), JoinSet::new());
    for link in (0..u64::MAX).map(LinkId) {
        let (stream, _) = retry.next(|| listener.accept()).await;
        while connections.try_join_next().is_some() {}
        let served = serve_meter(hub.clone(), node.clone(), link, stream);
        connections.spawn(prism_spawn::boxed(served));
    }
}

async fn serve_meter(hub: Arc<MeterHub>, node: Arc<dyn HubNode>, link: LinkId, stream: UnixStream) {
    let (reader, writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    let hello = timeout(METER_TIMEOUT, read_message(&mut reader)).await;
    let Ok(Some(ToHub::Hello(identity, snapshot))) = hello else {
        return;
    };
    if !hub.update(|state, now| state.table.on_hello(link, identity.clone(), &snapshot, now)) {
        return;
    }
    let (sender, replies) = mpsc::channel(2 * OPEN_CALLS_MAX);
    hub.update(|state, _| state.links.insert(link, sender));
    let is_marked = mark(&hub, &identity).await;
    let writing = async {
        let _closed = write_replies(writer, replies).await;
        // The last messages of a meter that has exited are still to be read.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = read_calls(&hub, &*node, (link, &identity), is_marked, reader) => {}
        () = writing => {}
    }
    hub.update(|state, now| {
        state.links.remove(&link);
        state.table.on_disconnect((link, identity.meter), now);
    });
}

/// Returns whether the meter has its marker. No call is admitted without it, because a later daemon
/// would not find that call.
async fn mark(hub: &Arc<MeterHub>, identity: &MeterIdentity) -> bool {
    let identity = identity.clone();
    let marked = steps::on_disk(hub, move |records| {
        // The first lookup parses the price table, which would otherwise delay the first call.
        let _unused = prism_model_prices::price_of("", &PriceOverrides::new());
        records.mark_unrecorded(&identity)
    });
    marked.await.is_some()
}

fn refuse_unmarked(hub: &MeterHub, link: LinkId, number: u64) {
    let decision = CallDecision {
        number,
        refusal: Some(CallRefusal {
            cause: RefusalCause::Unavailable,
            message: "the node cannot record the call; check the disk of its data directory".into(),
        }),
        price: None,
        reserved: Reservation::default(),
        context: CallContext::default(),
        // The meter must not continue by itself either.
        is_limited: true,
    };
    hub.update(|state, _| state.table.reply(link, decision));
}

async fn read_calls(
    hub: &Arc<MeterHub>,
    node: &dyn HubNode,
    (link, identity): (LinkId, &MeterIdentity),
    mut is_marked: bool,
    mut reader: BufReader<OwnedReadHalf>,
) {
    let id = identity.meter;
    while let Some(message) = read_message(&mut reader).await {
        match message {
            ToHub::Hello(..) => return,
            ToHub::Begin(request) => {
                is_marked = is_marked || mark(hub, identity).await;
                if !is_marked {
                    refuse_unmarked(hub, link, request.number);
                    continue;
                }
                let context = match identity.run.is_instance() {
                    true => node.call_context(InstanceId(identity.owner)),
                    false => CallContext::default(),
                };
                let start = (time_of(SystemTime::now()), context);
                hub.update(|state, now| state.table.on_begin((link, id), request, start, now));
            }
            ToHub::End {
                number,
                spent,
                call,
            } => {
                if let Some(call) = &call {
                    node.call_finished(call);
                }
                hub.update(|state, _| state.table.on_end(id, (number, spent), call.as_deref()));
            }
        }
    }
}

/// Returns `None` at the end of the connection, and after an invalid line.
async fn read_message(reader: &mut BufReader<OwnedReadHalf>) -> Option<ToHub> {
    let mut line = Vec::new();
    let mut limited = reader.take(LINE_BYTES_MAX as u64 + 1);
    limited.read_until(b'\n', &mut line).await.ok()?;
    // A relay that is killed can leave a partial line.
    if !line.ends_with(b"\n") && line.len() <= LINE_BYTES_MAX {
        return None;
    }
    let message = serde_json::from_slice(&line);
    message
        .inspect_err(|error| tracing::warn!(%error, "disconnecting a meter: invalid message"))
        .ok()
}

/// Dropping the writer ends the stream, so that the meter reconnects.
async fn write_replies(
    mut writer: OwnedWriteHalf,
    mut replies: mpsc::Receiver<ToMeter>,
) -> io::Result<()> {
    while let Some(reply) = replies.recv().await {
        let mut line = serde_json::to_vec(&reply)?;
        line.push(b'\n');
        timeout(METER_TIMEOUT, writer.write_all(&line)).await??;
    }
    Ok(())
}
