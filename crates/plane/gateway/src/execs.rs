//! Handlers for execs in sandboxes and workload instances: start a command, stream its output, and
//! send input and signals.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Response;
use base64::Engine as _;
use base64::engine::{Simd, general_purpose::PAD};
use bytes::Bytes;
use prism_api::{ErrorBody, ExecBody, ExecEvent, ExecView, SignalBody, Stream, TtySize};
use prism_protocol::{ExecRequest, LogOf, NodeError, NodeRpc};
use prism_state::Command;
use prism_types::{
    InstanceId, InstanceState, Noun, Outcome, Reason, RunReport, StopCause, parse_duration,
};

use crate::accept::{JSON, LINES};
use crate::api_error::{ApiError, ApiResult};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::log_source::LogSource;
use crate::sandboxes::LocatedInstance;
use crate::stream::{self, ReaderGone, Sink};
use crate::{answer, list, output, sandboxes, workloads};

mod legacy;

/// Bytes of output in one event: escaped they stay below 64 KiB, the longest line of Go's scanner.
pub(crate) const CHUNK: usize = 10 << 10;
/// Longest time that a node holds an empty answer back.
const WAIT: Duration = Duration::from_secs(20);
/// No program's buffer for output is smaller.
const BLOCK: usize = 256;
/// So long the rest of a character is waited for after less than that.
const REST: Duration = Duration::from_millis(50);
/// Most arguments.
const ARGS_MAX: usize = 65_536;
const TAG_BYTES_MAX: usize = 256;

fn working_directory(dir: &str, login: bool) -> String {
    match login && !matches!(dir.split('/').next(), Some("" | "~")) {
        true => format!("~/{dir}"),
        false => prism_spec::working_directory(dir),
    }
}

fn request(api_request: &ApiRequest, body: ExecBody) -> ApiResult<ExecRequest> {
    let field = |name: &str, why: String| ApiError::invalid(why).detail("field", name.to_owned());
    if body.argv.first().is_none_or(String::is_empty) || body.argv.len() > ARGS_MAX {
        let why = format!("argv must contain a program and at most {ARGS_MAX} arguments");
        return Err(field("argv", why));
    }
    let env = body.env.unwrap_or_default();
    let nul = |text: &String| text.contains('\0');
    if body.argv.iter().any(nul) || env.iter().any(|(k, v)| nul(k) || nul(v)) {
        return Err(field(
            "argv",
            "arguments and environment variables must not contain a NUL character".to_owned(),
        ));
    }
    if let Some(bad) = env.keys().find(|k| k.is_empty() || k.contains('=')) {
        let shown: String = bad.chars().take(40).collect();
        return Err(field(
            "env",
            format!("{shown:?} is not a valid environment variable name"),
        ));
    }
    let id = match body.id {
        Some(id) if is_exec_id(&id) => id,
        Some(id) => {
            let shown: String = id.chars().take(40).collect();
            return Err(field(
                "id",
                format!("{shown:?} is not an exec id: expected 1 to 26 of a-z, 0-9 and -"),
            ));
        }
        None => fresh_id(api_request)?,
    };
    let timeout = body.timeout.as_deref().map(parse_duration).transpose();
    let timeout = timeout.map_err(|why| field("timeout", why))?;
    if body
        .tty
        .as_ref()
        .is_some_and(|t| t.rows == 0 || t.columns == 0)
    {
        return Err(field(
            "tty",
            "a terminal must have at least one row and one column".to_owned(),
        ));
    }
    if body
        .tag
        .as_ref()
        .is_some_and(|tag| tag.len() > TAG_BYTES_MAX)
    {
        return Err(field("tag", format!("tag exceeds {TAG_BYTES_MAX} bytes")));
    }
    let login = body.login.unwrap_or(false);
    if login && api_request.route.noun == Noun::Workloads {
        return Err(field("login", "login needs a sandbox".to_owned()));
    }
    Ok(ExecRequest {
        id,
        argv: prism_types::with_user(body.user, body.argv),
        env: env.into_iter().collect(),
        cwd: body.cwd.map(|dir| working_directory(&dir, login)),
        login,
        tag: body.tag,
        stdin: body.stdin.unwrap_or(false),
        tty: body.tty.map(|t| (t.rows, t.columns)),
        timeout_ms: timeout.map(|t| t.0).filter(|ms| *ms > 0),
    })
}

fn is_exec_id(id: &str) -> bool {
    (1..=26).contains(&id.len())
        && id
            .bytes()
            .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn id_of_key(key: &str, request: [u8; 32]) -> String {
    use sha2::{Digest, Sha256};
    let digest = Sha256::new_with_prefix(key)
        .chain_update(request)
        .finalize();
    format!("{:.26}", crate::ca::hex(&digest.into()))
}

/// An id for an exec that came without: the same for the same idempotency key, so that a repeat finds the first.
fn fresh_id(api_request: &ApiRequest) -> ApiResult<String> {
    let mut bytes = [0u8; 13];
    match &api_request.key {
        Some(key) => return Ok(id_of_key(&key.key, key.request_digest)),
        None => getrandom::fill(&mut bytes).map_err(|e| {
            ApiError::new(
                Reason::Internal,
                format!("cannot get random bytes from the operating system: {e}"),
            )
        })?,
    }
    Ok(bytes.iter().map(|b| format!("{b:02x}")).collect())
}

/// The request's instance and its node.
async fn place(
    app: &Arc<App>,
    request: &ApiRequest,
    may_have_stopped: bool,
) -> ApiResult<LocatedInstance> {
    match request.route.noun {
        Noun::Workloads => workloads::locate::for_exec(app, request, may_have_stopped).await,
        _ => sandboxes::place(app, request, may_have_stopped).await,
    }
}

/// The instance that has stopped since it ran this very command.
async fn where_it_ran(
    app: &Arc<App>,
    api_request: &ApiRequest,
    request: &ExecRequest,
) -> Option<LocatedInstance> {
    let place = place(app, api_request, true).await.ok()?;
    place
        .node
        .exec_info(place.id, request.id.clone(), None)
        .await
        .ok()?;
    // As the id is taken this starts nothing, and is refused unless the request is the same.
    place.node.exec(place.id, request.clone()).await.ok()?;
    Some(place)
}

/// Starts it unless that was done; `key` is stored.
async fn begin(
    app: &Arc<App>,
    api_request: &ApiRequest,
    key: Option<&prism_state::IdempotencyKey>,
    request: ExecRequest,
) -> ApiResult<(LocatedInstance, prism_protocol::ExecInfo)> {
    let is_repeat = crate::idempotency::is_repeat(app, api_request).await?;
    let (place, is_repeat) = match place(app, api_request, is_repeat).await {
        Err(why) if !why.rejection.retryable => (
            where_it_ran(app, api_request, &request).await.ok_or(why)?,
            true,
        ),
        place => (place?, is_repeat),
    };
    let info = match key.zip(api_request.digest_of_bytes) {
        _ if is_repeat => place.node.exec_info(place.id, request.id, None).await?,
        Some((key, of_bytes)) => match place
            .node
            .exec_info(place.id, id_of_key(&key.key, of_bytes), None)
            .await
        {
            Ok(of_earlier_release) => of_earlier_release,
            Err(_) => {
                let info = app
                    .on_node(
                        api_request,
                        place.subject.clone(),
                        place.node.exec(place.id, request),
                    )
                    .await?;
                let keep_key = Command::Note {
                    subject: place.subject.clone(),
                    outcome: Outcome::Applied,
                };
                app.control
                    .propose_for(keep_key, api_request.key.clone(), None)
                    .await?;
                info
            }
        },
        None => {
            app.on_node(
                api_request,
                place.subject.clone(),
                place.node.exec(place.id, request),
            )
            .await?
        }
    };
    Ok((place, info))
}

/// The exec that is remembered under a key, whichever sandbox has the name now.
async fn begun_before(
    app: &App,
    noun: Noun,
    remembered: &[u8],
) -> ApiResult<(LocatedInstance, prism_protocol::ExecInfo)> {
    let (instance, exec) = serde_json::from_slice(remembered)
        .map_err(|why| ApiError::new(Reason::Internal, why.to_string()))?;
    let place = match noun {
        Noun::Workloads => workloads::locate::by_id(app, instance).await?,
        _ => sandboxes::place_of(app, instance, true).await?,
    };
    let info = place.node.exec_info(instance, exec, None).await?;
    Ok((place, info))
}

/// `POST /sandboxes/{id}/exec` and `POST /workloads/{name}/exec`
pub(crate) async fn start(app: &Arc<App>, api_request: ApiRequest) -> ApiResult<Response<Body>> {
    let body: ExecBody = api_request.json()?;
    // An id of the client's has it run once by itself, and without a commit.
    let key = api_request.key.as_ref().filter(|_| body.id.is_none());
    let request = request(&api_request, body)?;
    let noun = api_request.route.noun;
    let mut begun = None;
    let first = async {
        let (place, info) = begun.insert(begin(app, &api_request, key, request).await?);
        Ok(answer::line(&(place.id, &info.id)))
    };
    let first = app.replays.once(api_request.key.as_ref(), first).await?;
    let (place, mut info) = match begun {
        Some(begun) => begun,
        None => begun_before(app, noun, &first).await.map_err(|mut why| {
            why.rejection.outcome = if why.rejection.retryable {
                Outcome::Unknown
            } else {
                Outcome::Applied
            };
            why
        })?,
    };
    let streams = api_request
        .query
        .given("stream")
        .unwrap_or_else(|| api_request.prefers(&[JSON, LINES]) == LINES);
    let instance = place.id;
    let mut response = if streams {
        streamed(app, place, info, api_request)
    } else {
        if let Some(report) = &mut info.report {
            say_why_cut(app, instance, report).await;
        }
        answer::json(&output::exec(info))?
    };
    if noun == Noun::Workloads {
        answer::set_instance(&mut response, instance);
    }
    Ok(response)
}

/// `GET /sandboxes/{id}/execs/{exec}/events`
pub(crate) async fn events(app: &Arc<App>, api_request: ApiRequest) -> ApiResult<Response<Body>> {
    let place = place(app, &api_request, true).await?;
    let info = place
        .node
        .exec_info(place.id, api_request.param("exec")?.to_owned(), None)
        .await?;
    Ok(streamed(app, place, info, api_request))
}

fn streamed(
    app: &Arc<App>,
    place: LocatedInstance,
    info: prism_protocol::ExecInfo,
    api_request: ApiRequest,
) -> Response<Body> {
    let streamer = Streamer {
        app: app.clone(),
        node: place.node,
        instance: place.id,
        exec: info.id,
        pid: info.pid,
        tail_bytes: api_request.query.number("tail_bytes"),
        bulk: api_request
            .header("accept")
            .is_some_and(|types| types.contains(prism_api::BULK_LINES)),
        stdout_offset: api_request.query.number("stdout_offset").unwrap_or(0),
        stderr_offset: api_request.query.number("stderr_offset").unwrap_or(0),
        request_id: api_request.request_id,
    };
    let stop = app.stop.clone();
    stream::answer(app, "application/x-ndjson", move |sink| async move {
        tokio::select! {
            () = stop.cancelled() => sink.break_off("the server is shutting down").await,
            () = sink.gone() => {}
            () = streamer.run(&sink) => {}
        }
    })
}

struct Streamer {
    app: Arc<App>,
    node: Arc<dyn NodeRpc>,
    instance: InstanceId,
    exec: String,
    /// See [`prism_api::BULK_LINES`].
    bulk: bool,
    stdout_offset: u64,
    stderr_offset: u64,
    tail_bytes: Option<u64>,
    pid: Option<u32>,
    request_id: String,
}

/// Why a stream ended early.
enum ExecStreamEnd {
    Gone,
    Node(NodeError),
}

impl From<ReaderGone> for ExecStreamEnd {
    fn from(_: ReaderGone) -> Self {
        Self::Gone
    }
}

impl From<NodeError> for ExecStreamEnd {
    fn from(error: NodeError) -> Self {
        Self::Node(error)
    }
}

impl Streamer {
    async fn run(&self, sink: &Sink) {
        match self.all(sink).await {
            Ok(()) | Err(ExecStreamEnd::Gone) => {}
            Err(ExecStreamEnd::Node(error)) => {
                let body = ErrorBody::new(&error, &self.request_id);
                let event = ExecEvent {
                    error: Some(body),
                    ..ExecEvent::empty()
                };
                // Nobody to tell when the reader has gone first.
                let _sent = sink.send(answer::line(&event)).await;
            }
        }
    }

    async fn all(&self, sink: &Sink) -> Result<(), ExecStreamEnd> {
        // Before the first event, so that the client gets all output that it causes afterwards.
        let stdout_offset = self
            .first_offset(Stream::Stdout, self.stdout_offset)
            .await?;
        let stderr_offset = self
            .first_offset(Stream::Stderr, self.stderr_offset)
            .await?;
        let first = ExecEvent {
            exec: Some(self.exec.clone()),
            pid: self.pid,
            ..ExecEvent::empty()
        };
        sink.send(answer::line(&first)).await?;
        let (out, err) = futures::join!(
            self.copy(Stream::Stdout, stdout_offset, sink),
            self.copy(Stream::Stderr, stderr_offset, sink)
        );
        out?;
        err?;
        loop {
            let info = self
                .node
                .exec_info(self.instance, self.exec.clone(), Some(WAIT));
            if let Some(mut report) = info.await?.report {
                say_why_cut(&self.app, self.instance, &mut report).await;
                let last = ExecEvent {
                    exit: Some(output::exit(&report)),
                    ..ExecEvent::empty()
                };
                sink.send(answer::line(&last)).await?;
                return Ok(());
            }
        }
    }

    fn log_source(&self, stream: Stream) -> LogSource {
        LogSource {
            node: self.node.clone(),
            of: LogOf::Exec(self.instance, self.exec.clone()),
            stream: output::link_stream(stream),
        }
    }

    async fn first_offset(&self, stream: Stream, offset: u64) -> Result<u64, NodeError> {
        match self.tail_bytes {
            Some(bytes) => self.log_source(stream).tail_offset(offset, bytes).await,
            None => Ok(offset),
        }
    }

    /// One stream to its end, or to the end of the exec.
    async fn copy(&self, stream: Stream, offset: u64, sink: &Sink) -> Result<(), ExecStreamEnd> {
        let log_source = self.log_source(stream);
        // What is read from there on follows what is held: the beginning of a character.
        let (mut next, mut held) = (offset, Bytes::new());
        let mut patience = WAIT;
        loop {
            let most = if self.bulk {
                sink.piece()
            } else {
                CHUNK.min(sink.piece())
            };
            let chunk = log_source.read(next, most, Some(patience)).await?;
            let dropped = chunk.offset > next;
            let (mut data, mut begin) = (chunk.data.clone(), chunk.offset);
            if !held.is_empty() && dropped {
                let line = line(stream, next - held.len() as u64, &held, false);
                log_source.send(sink, line, next).await?;
            } else if !held.is_empty() {
                begin = next - held.len() as u64;
                data = [&held[..], &data[..]].concat().into();
            }
            next = chunk.offset + chunk.data.len() as u64;
            let whole = if chunk.end {
                data.len()
            } else {
                whole_characters(&data)
            };
            held = data.split_off(whole);
            // Programs cut text where their buffer is full. A short piece may be bytes to which an answer is awaited.
            patience = if held.is_empty() || whole >= BLOCK {
                WAIT
            } else {
                REST
            };
            if dropped || !data.is_empty() {
                let line = line(stream, begin, &data, self.bulk && data.len() >= CHUNK);
                log_source.send(sink, line, next).await?;
            }
            if chunk.end {
                return Ok(());
            }
        }
    }
}

/// Gives a command that the end of its sandbox cut off the reason, while the sandbox still tells of that end.
async fn say_why_cut(app: &App, instance: InstanceId, report: &mut RunReport) {
    /// The two ends are further apart than this when the sandbox was started again in between.
    const APART_MS: u64 = 30_000;
    if report.cause != StopCause::Requested {
        return;
    }
    let ended = report.started.after(report.wall);
    let why = |state: &prism_state::State| {
        let record = state.instance(instance)?;
        let is_that_end = match record.finished {
            Some(at) => at.0.abs_diff(ended.0) < APART_MS,
            None => record.state == InstanceState::Stopping,
        };
        let why =
            crate::jobs::some(&record.message).unwrap_or_else(|| "a stop was requested".to_owned());
        is_that_end.then(|| format!(": {why}"))
    };
    let why = app.control.read(why).await.unwrap_or_default();
    let is_sandbox = |state: &prism_state::State| {
        state
            .instance(instance)
            .is_none_or(|record| record.is_sandbox())
    };
    let noun = if app.control.read(is_sandbox).await {
        "sandbox"
    } else {
        "instance"
    };
    report.replace_detail(format!("its {noun} was stopped{why}"));
}

/// Length without a character at the end that is cut in two; everything, if it is no such text.
fn whole_characters(data: &[u8]) -> usize {
    match std::str::from_utf8(data) {
        Err(e) if e.error_len().is_none() && e.valid_up_to() > 0 => e.valid_up_to(),
        _ => data.len(),
    }
}

/// The line of a piece of output.
pub(crate) fn line(stream: Stream, offset: u64, data: &[u8], as_bytes: bool) -> Bytes {
    let text = Some(data)
        .filter(|_| !as_bytes)
        .and_then(|data| str::from_utf8(data).ok());
    let line = answer::line(&ExecEvent {
        stream: Some(stream),
        offset: Some(offset),
        text: text.map(str::to_owned),
        ..ExecEvent::empty()
    });
    if text.is_some() {
        return line;
    }
    // Base 64 has nothing to escape, and looking for it takes longer than all else here.
    let (fields, end) = line.split_at(line.len() - "}\n".len());
    let coded = Simd::standard(PAD).encode(data);
    [fields, b",\"base64\":\"", coded.as_bytes(), b"\"", end]
        .concat()
        .into()
}

pub(crate) async fn list(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    let limit = list::limit(api_request)?;
    let after: Option<String> = list::cursor(api_request, "e")?;
    let place = place(app, api_request, true).await?;
    let mut all = place.node.execs(place.id).await?;
    let query = &api_request.query;
    let (pid, tag) = (query.number("pid"), query.text("tag"));
    all.retain(|info| {
        (info.report.is_none() || !query.flag("active"))
            && (pid.is_none() || pid == info.pid.map(u64::from))
            && (tag.is_none() || tag == info.tag.as_deref())
    });
    let total = all.len();
    // The node forgets the oldest, so a place in its list would move.
    let from = after.map_or(0, |after| {
        let (started, id) = after.split_once('.').unwrap_or_default();
        let is_earlier = |info: &&prism_protocol::ExecInfo| {
            info.started
                .is_some_and(|at| at.0 < started.parse().unwrap_or(0))
        };
        all.iter()
            .position(|info| info.id == id)
            .map_or_else(|| all.iter().take_while(is_earlier).count(), |at| at + 1)
    });
    let mut items: Vec<ExecView> = Vec::new();
    for mut info in all.into_iter().skip(from).take(limit) {
        if let Some(report) = &mut info.report {
            say_why_cut(app, place.id, report).await;
        }
        items.push(output::exec(info));
    }
    let end = from.saturating_add(items.len());
    let next = items
        .last()
        .filter(|_| end < total)
        .map(|last| format!("e.{}.{}", last.started.unwrap_or_default().0, last.id));
    answer::json(&prism_api::Page { items, next })
}

pub(crate) async fn get(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    answer::json(&look(app, api_request, api_request.query.duration("wait")).await?)
}

/// The exec of a request, after its end or so long.
pub(crate) async fn look(
    app: &Arc<App>,
    api_request: &ApiRequest,
    wait: Option<Duration>,
) -> ApiResult<ExecView> {
    let place = place(app, api_request, true).await?;
    let exec = api_request.param("exec")?.to_owned();
    let mut info = place.node.exec_info(place.id, exec.clone(), None).await?;
    if wait.is_some() && info.report.is_none() {
        let later = app
            .stop
            .run_until_cancelled(place.node.exec_info(place.id, exec, wait))
            .await;
        info = match later {
            Some(Err(why)) if why.reason == Reason::Lost && !app.stop.is_cancelled() => {
                let why = "the connection to the node was lost while waiting; try again";
                return Err(ApiError::new(Reason::Lost, why).retryable());
            }
            later => later.and_then(Result::ok).unwrap_or(info),
        };
    }
    if let Some(report) = &mut info.report {
        say_why_cut(app, place.id, report).await;
    }
    Ok(output::exec(info))
}

pub(crate) async fn input(app: &Arc<App>, api_request: ApiRequest) -> ApiResult<Response<Body>> {
    let place = place(app, &api_request, false).await?;
    let exec = api_request.param("exec")?.to_owned();
    let eof = api_request.query.flag("eof");
    place
        .node
        .exec_input(place.id, exec, api_request.body.clone(), eof)
        .await
        .map_err(|why| legacy::with_exec_label(why, place.id))?;
    Ok(answer::nothing())
}

fn signal_number(api_request: &ApiRequest) -> ApiResult<i32> {
    let body: SignalBody = api_request.json()?;
    const NAMES: &[(&str, i32)] = &[
        ("HUP", 1),
        ("INT", 2),
        ("QUIT", 3),
        ("ABRT", 6),
        ("KILL", 9),
        ("USR1", 10),
        ("USR2", 12),
        ("TERM", 15),
        ("CONT", 18),
        ("STOP", 19),
        ("TSTP", 20),
        ("WINCH", 28),
    ];
    let upper = body.signal.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let by_name = NAMES
        .iter()
        .find(|(n, _)| *n == name)
        .map(|(_, number)| *number);
    let by_number = || name.parse().ok().filter(|n| (1..=64).contains(n));
    by_name.or_else(by_number).ok_or_else(|| {
        let shown: String = body.signal.chars().take(20).collect();
        let names: Vec<&str> = NAMES.iter().map(|(n, _)| *n).collect();
        ApiError::invalid(format!(
            "{shown:?} is not a signal: expected 1 to 64 or {}",
            names.join(", ")
        ))
        .detail("field", "signal")
    })
}

pub(crate) async fn signal(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    let number = signal_number(api_request)?;
    let place = place(app, api_request, false).await?;
    let exec = api_request.param("exec")?.to_owned();
    let work = async {
        place
            .node
            .exec_signal(place.id, exec, number)
            .await
            .map_err(|why| legacy::with_exec_label(why, place.id))
    };
    app.on_node(api_request, place.subject.clone(), work)
        .await?;
    Ok(answer::nothing())
}

pub(crate) async fn signal_all(
    app: &Arc<App>,
    api_request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let number = signal_number(api_request)?;
    let place = place(app, api_request, false).await?;
    let running = place.node.execs(place.id).await?;
    for exec in running.into_iter().filter(|e| e.report.is_none()) {
        let work = place.node.exec_signal(place.id, exec.id, number);
        match app.on_node(api_request, place.subject.clone(), work).await {
            Ok(()) => {}
            // It ended in between.
            Err(e) if matches!(e.rejection.reason, Reason::WrongState | Reason::NotFound) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(answer::nothing())
}

pub(crate) async fn resize(app: &Arc<App>, api_request: &ApiRequest) -> ApiResult<Response<Body>> {
    let size: TtySize = api_request.json()?;
    if size.rows == 0 || size.columns == 0 {
        return Err(ApiError::invalid(
            "a terminal must have at least one row and one column",
        ));
    }
    let place = place(app, api_request, false).await?;
    let exec = api_request.param("exec")?.to_owned();
    let (rows, columns) = (size.rows, size.columns);
    place
        .node
        .exec_resize(place.id, exec, rows, columns)
        .await
        .map_err(|why| legacy::with_exec_label(why, place.id))?;
    Ok(answer::nothing())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_is_not_cut_in_two() {
        let text = "a\u{20ac}".as_bytes();
        assert_eq!(whole_characters(text), 4);
        assert_eq!(whole_characters(&text[..3]), 1);
        assert_eq!(whole_characters(&text[1..3]), 2);
        assert_eq!(whole_characters(&[0xff, b'a']), 2);
    }
}
