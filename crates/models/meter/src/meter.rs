//! Takes a request through its checks and its admission to the server.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::header::UPGRADE;
use hyper::http::request::Parts;
use hyper::{Request, Response};
use prism_model_wire::{Endpoint, ErrorReply, ModelRequest};
use prism_types::model::{
    CallContext, CallId, CallMetering, ModelCall, ModelOperation, ModelPrice, TokenCounts,
};
use prism_types::{Id, RunId, TimeMs};
use tokio::task::JoinHandle;

use crate::api::Api;
use crate::call::{ActiveCall, Ending};
use crate::capture::Capture;
use crate::connection::HubConnection;
use crate::journal::Journal;
use crate::ledger::Ledger;
use crate::request::{self, BufferedBody, RequestBuffers};
use crate::usage_option::{AppliedEdit, EditedRequest, send_with_fallback};
use crate::{
    AbandonedReply, BoxedBody, BoxedError, CallRequest, MeterIdentity, MeterSettings, response,
};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// A longer wait for admission is noted in the record, whose latency does not include it.
const NOTED_WAIT: Duration = Duration::from_secs(2);

/// The request for the server, its admitted call unless it is free, and a copy if Prism edited it.
type PreparedRequest = (
    Request<BoxedBody>,
    Option<ActiveCall>,
    Option<Box<EditedRequest>>,
);

/// The meter of one run.
pub struct Meter {
    identity: MeterIdentity,
    apis: Vec<Api>,
    buffers: RequestBuffers,
    connection_task: Cell<Option<JoinHandle<()>>>,
    pub(crate) secrets_dir: PathBuf,
    pub(crate) hub: HubConnection,
    pub(crate) ledger: RefCell<Ledger>,
    /// The hub's latest price of each model, for the time that it is away.
    pub(crate) prices: RefCell<BTreeMap<String, Option<ModelPrice>>>,
}

prism_types::opaque_debug!(Meter, identity);

impl Meter {
    /// Connects to the hub in the background, with `spawn_local`.
    pub fn start(settings: MeterSettings, run: RunId) -> Rc<Self> {
        let random = |half: u8| u128::from(RandomState::new().hash_one((half, &run)));
        let identity = MeterIdentity {
            meter: Id::new(now().0, (random(0) << 64) | random(1)),
            owner: settings.owner,
            work: settings.work,
            namespace: settings.namespace,
            run,
        };
        let meter = Rc::new(Self {
            ledger: RefCell::new(Ledger::new(Journal::new(
                settings.journal_dir,
                identity.clone(),
            ))),
            identity,
            apis: settings.apis.into_iter().map(Api::new).collect(),
            buffers: RequestBuffers::new(),
            connection_task: Cell::default(),
            secrets_dir: settings.secrets_dir,
            hub: HubConnection::default(),
            prices: RefCell::default(),
        });
        let (this, socket) = (meter.clone(), settings.hub_socket);
        meter
            .connection_task
            .set(Some(tokio::task::spawn_local(async move {
                let hello = || this.ledger.borrow().hello(&this.identity);
                this.hub.maintain(&socket, hello).await;
            })));
        meter
    }

    /// Selects among the APIs that share an origin, by the request's path and headers.
    pub fn select(&self, candidates: &[usize], request: &Parts) -> usize {
        let best = candidates
            .iter()
            .min_by_key(|api| Reverse(self.apis[**api].fit(request)));
        best.copied().unwrap_or_default()
    }

    /// Handles one request to the origin of `settings.apis[api]`: adds the key, asks the hub, calls
    /// `send`, and meters the response. `abandoned` belongs to the request's connection.
    pub async fn call<'a>(
        self: &Rc<Self>,
        api: usize,
        request: Request<impl Body<Data = Bytes, Error: Into<BoxedError>> + 'static>,
        send: impl AsyncFnMut(Request<BoxedBody>) -> Result<Response<BoxedBody>, BoxedError> + 'a,
        abandoned: &AbandonedReply<'a>,
    ) -> Response<BoxedBody> {
        let prepared = self.prepare(&self.apis[api], request.map(BoxedBody::new));
        let (request, call, edited) = match Box::pin(prepared).await {
            Ok(prepared) => prepared,
            Err(error) => return self.apis[api].error_response(&error),
        };
        let (meter, watch) = (self.clone(), call.as_ref().map(ActiveCall::watch));
        let response = Box::pin(async move {
            let sent = send_with_fallback(send, request, edited.zip(call.as_ref())).await;
            response::pass_or_fail(&meter.apis[api], sent, call)
        });
        match watch {
            Some(watch) => abandoned.guard(response, watch).await,
            None => response.await,
        }
    }

    /// Before the relay exits: records the open calls, and briefly waits until the hub has the messages.
    pub async fn close(&self) {
        let sent = Vec::from_iter(self.ledger.borrow().sent.values().map(|it| it.1.clone()));
        for call in sent {
            call.borrow_mut().settle(
                self,
                Ending::Abandoned("the run ended before the reply did"),
            );
        }
        self.ledger.borrow_mut().journal.close();
        self.hub.close();
        let has_calls = self.ledger.borrow().last_call > 0;
        if let Some(task) = self.connection_task.take().filter(|_| has_calls) {
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, task).await;
        }
    }

    async fn prepare(
        self: &Rc<Self>,
        api: &Api,
        request: Request<BoxedBody>,
    ) -> Result<PreparedRequest, ErrorReply> {
        let (mut parts, mut body) = request.into_parts();
        if parts
            .headers
            .get_all(UPGRADE)
            .iter()
            .any(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"))
        {
            // Clients that prefer WebSocket fall back at this status. That is routine, so it has no record.
            let message = "model calls over WebSocket cannot be metered; use HTTP";
            return Err(ErrorReply::new(426, "websocket_unsupported", message));
        }
        let mut record = self.new_record(api);
        let (endpoint, request, buffered, edit) =
            match self.read(api, &mut parts, &mut body, &mut record).await {
                Ok(read) => read,
                Err(error) => {
                    request::discard(body);
                    record.id.number = self.ledger.borrow_mut().next_number();
                    return Err(self.refuse(record, error));
                }
            };
        if endpoint == Endpoint::Free {
            let body = BoxedBody::new(Full::new(Bytes::from_owner(buffered)));
            return Ok((Request::from_parts(parts, body), None, None));
        }
        if !request.is_meterable {
            record.message = Some(format!(
                "the request was {} {}",
                parts.method,
                parts.uri.path()
            ));
        }
        let call = self.begin(api, record, request, &buffered).await?;
        let is_delivered = call.delivery_flag();
        let body = Bytes::from_owner(buffered);
        let edited = edit.map(|edit| {
            let (head, body) = (parts.clone(), body.clone());
            Box::new(EditedRequest { head, body, edit })
        });
        let body = Full::new(body).inspect_frame(move |_| is_delivered.set(true));
        let request = Request::from_parts(parts, BoxedBody::new(body));
        Ok((request, Some(call), edited))
    }

    /// Reads and checks a request, and changes it into the one for the server.
    async fn read(
        &self,
        api: &Api,
        parts: &mut Parts,
        body: &mut BoxedBody,
        record: &mut ModelCall,
    ) -> Result<(Endpoint, ModelRequest, BufferedBody, Option<AppliedEdit>), ErrorReply> {
        let target = api.target(parts)?;
        record.operation = target.endpoint.operation();
        let mut buffered = self.buffers.read(&parts.headers, body).await?;
        let mut request = ModelRequest::read(&target.endpoint, &buffered.data)?;
        request.is_stream |= target.is_stream;
        record.model.clone_from(&request.model);
        let edit = request.usage_edit.as_ref();
        let edit = edit.map(|edit| AppliedEdit::apply(edit, &mut buffered.data));
        api.rewrite(parts, &target, buffered.data.len())?;
        Ok((target.endpoint, request, buffered, edit))
    }

    async fn begin(
        self: &Rc<Self>,
        api: &Api,
        mut record: Box<ModelCall>,
        request: ModelRequest,
        body: &BufferedBody,
    ) -> Result<ActiveCall, ErrorReply> {
        let question = CallRequest {
            number: 0,
            provider: api.provider,
            model: request.model.clone(),
            bounds: request.bounds,
            is_meterable: request.is_meterable,
        };
        let asked_at = Instant::now();
        let mut decision = self.admit(question).await;
        record.id.number = decision.number;
        record.context = std::mem::take(&mut decision.context);
        record.cost = decision.price.map(|_| Default::default());
        if let Some(refusal) = decision.refusal {
            return Err(self.refuse(record, refusal.into()));
        }
        let written = self
            .ledger
            .borrow_mut()
            .journal
            .sent(decision.number, decision.reserved);
        if let Err(error) = written {
            // If the hub missed the call's end, nothing would count it.
            let message = format!(
                "the node cannot record the call ({error}); check the disk of its data directory"
            );
            return Err(self.refuse(record, ErrorReply::new(503, "unavailable", message)));
        }
        let waited = asked_at.elapsed();
        if decision.is_limited && waited >= NOTED_WAIT && record.message.is_none() {
            let (seconds, tokens) = (waited.as_secs(), decision.reserved.tokens);
            record.message = Some(format!(
                "it waited {seconds} s for a limit or for prismd, and reserved {tokens} tokens; under a limit, a lower `max_tokens` lets more calls run at once"
            ));
        }
        let capture = api.keeps_bodies.then(|| Capture::of(&body.data));
        Ok(ActiveCall::begin(
            self.clone(),
            record,
            request,
            &decision,
            capture,
        ))
    }

    fn refuse(&self, mut record: Box<ModelCall>, mut error: ErrorReply) -> ErrorReply {
        if let Some(note) = record.message.take() {
            error.message = format!("{}; {note}", error.message);
        }
        (record.status, record.message) = (Some(error.status), Some(error.message.clone()));
        self.end(record.id.number, Some(record));
        error
    }

    /// Settles a call in the journal, and then tells the hub.
    pub(crate) fn end(&self, number: u64, record: Option<Box<ModelCall>>) {
        let message = self.ledger.borrow_mut().end(number, record);
        self.hub.send(&message);
    }

    pub(crate) fn keys(&self) -> Vec<Vec<u8>> {
        Vec::from_iter(
            self.apis
                .iter()
                .filter_map(|api| api.key.clone())
                .map(Vec::from),
        )
    }

    /// The record of a call that is refused, until it is known to be more.
    fn new_record(&self, api: &Api) -> Box<ModelCall> {
        Box::new(ModelCall {
            id: CallId {
                meter: self.identity.meter,
                number: 0,
            },
            namespace: self.identity.namespace.clone(),
            work: self.identity.work,
            run: self.identity.run.clone(),
            started: now(),
            provider: api.provider,
            server: api.server.clone(),
            operation: ModelOperation::Other,
            model: String::new(),
            response_model: None,
            status: None,
            is_stream: false,
            metering: CallMetering::Refused,
            tokens: TokenCounts::default(),
            cost: None,
            latency_us: 0,
            first_token_us: None,
            message: None,
            context: CallContext::default(),
            bodies: None,
        })
    }
}

fn now() -> TimeMs {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    TimeMs(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}
