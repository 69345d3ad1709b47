//! The HTTP server on a run's Unix socket.

use std::convert::Infallible;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prism_api::agent::{AgentCall, AgentReply, Json};
use prism_api::{ErrorBody, status_of};
use prism_background::AcceptRetry;
use prism_types::{Outcome, Reason, Rejection};
use tokio::net::{UnixListener, UnixStream};

use crate::calls::outlives_client;
use crate::limits::{Allowance, BODY_MAX, Reservation, RunLimits};
use crate::oversized::SmallFields;
use crate::run::{HostedRun, blocking, interrupted, until_cancelled};

pub use prism_types::agent::SOCKET_NAME;

/// Bounds a request's head and a connection's read buffer.
const BUFFER_MAX: usize = 16 << 10;

/// Larger bodies are parsed on a blocking thread.
const INLINE_PARSE_MAX: usize = 256 << 10;

/// Replaces the socket in `dir` with one to which every user in the sandbox can connect.
pub(crate) fn bind(dir: &Path) -> io::Result<UnixListener> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))?;
    // A socket address holds only 107 bytes.
    let handle = File::open(dir)?;
    let path = format!("/proc/self/fd/{}/new", handle.as_raw_fd());
    _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(&path, Permissions::from_mode(0o666))?;
    fs::rename(&path, dir.join(SOCKET_NAME))?;
    Ok(listener)
}

pub(crate) async fn accept(run: &Arc<HostedRun>, listener: UnixListener, limits: RunLimits) {
    let mut retry = AcceptRetry::new("agent sockets");
    loop {
        let (stream, _) = retry.next(|| listener.accept()).await;
        let Some(_slot) = limits.connections.reserve(1) else {
            _ = refuse(stream);
            continue;
        };
        let client = Arc::new(SocketClient {
            run: run.clone(),
            memory: limits.bytes.clone(),
            _slot,
        });
        let service = service_fn(move |request: Request<Incoming>| client.clone().respond(request));
        let connection = http1::Builder::new()
            .max_buf_size(BUFFER_MAX)
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service);
        prism_spawn::task(run.exited.clone().run_until_cancelled_owned(connection));
    }
}

fn refuse(stream: UnixStream) -> io::Result<()> {
    let message = "too many connections to the agent's socket; use one `wait` call for many steps";
    let body = error_json(&Rejection::retryable(Reason::Overloaded, message));
    let response = format!(
        "HTTP/1.1 429 Too Many Requests\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.into_std()?.write_all(response.as_bytes())
}

struct SocketClient {
    run: Arc<HostedRun>,
    memory: Allowance,
    _slot: Reservation,
}

enum RequestBody {
    Whole(Vec<u8>, Vec<Reservation>),
    Oversized(SmallFields, Rejection),
}

/// A response body that counts against the run's memory until the client has read it.
struct ReservedBody {
    json: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl SocketClient {
    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        // Boxed, so that an idle connection does not hold the memory of this large future.
        let body = Box::pin(self.call(request)).await.and_then(|reply| {
            let json = reply.to_json();
            let _memory = self
                .memory
                .reserve(json.len())
                .ok_or_else(|| out_of_memory(Outcome::Applied))?;
            Ok(Bytes::from_owner(ReservedBody { json, _memory }))
        });
        let (status, body) = match body {
            Ok(body) => (200, body),
            Err(error) => (status_of(error.reason), Bytes::from(error_json(&error))),
        };
        let mut response = Response::new(Full::new(body));
        *response.status_mut() =
            StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(response)
    }

    async fn call(self: &Arc<Self>, request: Request<Incoming>) -> Result<AgentReply, Rejection> {
        let (head, body) = request.into_parts();
        let body = self.read_body(body).await?;
        let Some(name) = head
            .uri
            .path()
            .strip_prefix("/v1/")
            .filter(|_| head.method == Method::POST)
        else {
            let message = format!(
                "unknown route; use POST /v1/CALL with one of {}",
                AgentCall::NAMES.join(", ")
            );
            return Err(Rejection::new(Reason::NotFound, message));
        };
        let (body, memory) = match body {
            RequestBody::Whole(body, memory) => (body, memory),
            RequestBody::Oversized(fields, error) if name == "finish" => {
                let client = self.clone();
                let task = prism_spawn::task(async move {
                    let finish = Box::pin(client.run.finish_oversized(fields, error));
                    until_cancelled(&client.run.released, finish).await
                });
                return task.await.map_err(|_| interrupted())?;
            }
            RequestBody::Oversized(_, error) => return Err(error),
        };
        // Work that can outlast the connection keeps its reservations.
        let (name, size, client) = (name.to_owned(), body.len(), self.clone());
        let parse = move || {
            let mut call = AgentCall::parse(&name, &body)?;
            let mask = client.run.mask();
            mask.set_preview(&mut call);
            mask.texts(&mut call);
            Ok::<_, Rejection>((call, memory))
        };
        let (mut call, memory) = match size {
            ..=INLINE_PARSE_MAX => parse()?,
            _ => blocking(parse).await?,
        };
        self.run.adapt_to_servers(&mut call).await?;
        if !outlives_client(&call) {
            return self.run.answer(call).await;
        }
        let client = self.clone();
        let task = prism_spawn::task(async move {
            let _memory = memory;
            until_cancelled(&client.run.released, Box::pin(client.run.answer(call))).await
        });
        task.await.map_err(|_| interrupted())?
    }

    /// Reads a refused body to its end too, since most clients see a response only after sending.
    async fn read_body(&self, mut body: Incoming) -> Result<RequestBody, Rejection> {
        let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        let (mut data, mut memory) = (Vec::<u8>::new(), Vec::new());
        let mut refused: Option<SmallFields> = None;
        let (mut size, mut reserved) = (0_usize, 0_usize);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                Rejection::new(
                    Reason::Invalid,
                    format!("cannot read the request body: {error}"),
                )
            })?;
            let chunk = frame.into_data().unwrap_or_default();
            size = size.saturating_add(chunk.len());
            if refused.is_none() && size > reserved {
                let target = size.max(declared).max((2 * reserved).min(BODY_MAX));
                if target <= BODY_MAX
                    && let Some(more) = self.memory.reserve(target - reserved)
                {
                    memory.push(more);
                    data.reserve_exact(target - data.len());
                    reserved = target;
                } else {
                    refused
                        .get_or_insert_default()
                        .feed(&std::mem::take(&mut data));
                    memory.clear();
                }
            }
            match &mut refused {
                Some(fields) => fields.feed(&chunk),
                None => data.extend_from_slice(&chunk),
            }
        }
        let Some(fields) = refused else {
            return Ok(RequestBody::Whole(data, memory));
        };
        if size > BODY_MAX {
            let message = format!(
                "the request has {size} bytes and the limit is {BODY_MAX}; keep large data in a file"
            );
            return Ok(RequestBody::Oversized(
                fields,
                Rejection::new(Reason::TooLarge, message),
            ));
        }
        Err(out_of_memory(Outcome::NotApplied))
    }
}

fn out_of_memory(outcome: Outcome) -> Rejection {
    let message = "too many large calls are in progress; resend this call";
    Rejection {
        outcome,
        ..Rejection::retryable(Reason::Overloaded, message)
    }
}

fn error_json(error: &Rejection) -> String {
    Json::of(&ErrorBody::new(error, "")).into_string()
}
