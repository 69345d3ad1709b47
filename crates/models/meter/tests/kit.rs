//! A meter with a hub and a server that the test plays.

use std::cell::Cell;
use std::io::Write;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame};
use hyper::{Request, Response};
use prism_meter::{
    AbandonedReply, BoxedBody, BoxedError, CallDecision, CallRequest, JournalEntry, Meter,
    MeterSettings, MeteredApi, ToHub,
};
use prism_types::model::{
    CallContext, MeterSnapshot, ModelApi, ModelCall, ModelPrice, ModelProvider, ModelSpend,
    NanoUsd, TokenRates,
};
use prism_types::{Id, RunId};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

pub const KEY: &str = "sk-the-real-key-0123456789";
pub const CHAT: &str = r#"{"model":"m","max_tokens":50}"#;
pub const STREAM: &str = r#"{"model":"m","stream":true}"#;
pub const REPLY: &str = r#"{"model":"m-1","usage":{"prompt_tokens":10,"completion_tokens":3}}"#;
pub const TEXT: &str = "data: {\"choices\":[{\"delta\":{\"content\":\"twelve bytes\"}}]}\n\n";
pub const USAGE: &str =
    "data: {\"choices\":[],\"usage\":{\"prompt_tokens\":10,\"completion_tokens\":3}}\n\n";
pub const DONE: &str = "data: [DONE]\n\n";
/// The cost of [`REPLY`] and [`USAGE`] at the price of [`grant`].
pub const COST: NanoUsd = NanoUsd(16);

pub fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(Duration::from_secs(50), test)
            .await
            .unwrap();
    });
}

pub struct Rig {
    pub meter: Rc<Meter>,
    pub dir: tempfile::TempDir,
    pub listener: Option<UnixListener>,
}

impl Rig {
    /// A meter for all three providers, in their order.
    pub fn new(keep_bodies: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // The meter's path to the socket is too long for a socket address.
        let long = dir.path().join("x".repeat(120));
        std::os::unix::fs::symlink(dir.path(), &long).unwrap();
        let api = |provider: &ModelProvider| MeteredApi {
            api: ModelApi {
                provider: *provider,
                url: None,
                keep_bodies,
            },
            key: Some(KEY.to_owned()),
        };
        let settings = MeterSettings {
            owner: Id(1),
            work: Id(2),
            namespace: "default".parse().unwrap(),
            apis: ModelProvider::ALL.iter().map(api).collect(),
            hub_socket: long.join("hub"),
            journal_dir: dir.path().join("journal"),
            secrets_dir: dir.path().join("secrets"),
        };
        Self {
            listener: Some(UnixListener::bind(dir.path().join("hub")).unwrap()),
            meter: Meter::start(settings, RunId::new("run").unwrap()),
            dir,
        }
    }

    /// A meter whose hub grants every call without a limit.
    pub async fn unlimited(keep_bodies: bool) -> Self {
        let rig = Self::new(keep_bodies);
        rig.accept().await.0.answer_all(grant);
        rig
    }

    /// A meter whose hub grants every call under a limit.
    pub async fn limited() -> Self {
        let rig = Self::new(false);
        rig.accept().await.0.answer_all(|request| CallDecision {
            is_limited: true,
            ..grant(request)
        });
        rig
    }

    pub async fn accept(&self) -> (Hub, MeterSnapshot) {
        let (stream, _) = self.listener.as_ref().unwrap().accept().await.unwrap();
        let mut hub = Hub(BufReader::new(stream));
        match hub.next().await {
            Some(ToHub::Hello(_, snapshot)) => (hub, snapshot),
            other => panic!("expected a greeting: {other:?}"),
        }
    }

    /// Starts a call to OpenAI, which the server answers with `response`.
    pub fn start(
        &self,
        request: Request<BoxedBody>,
        response: Response<BoxedBody>,
    ) -> JoinHandle<Response<BoxedBody>> {
        let meter = self.meter.clone();
        spawn_local(async move {
            let mut response = Some(response);
            let send = async move |request: Request<BoxedBody>| {
                request.into_body().collect().await?;
                Ok(response.take().unwrap())
            };
            meter
                .call(0, request, send, &AbandonedReply::default())
                .await
        })
    }

    pub async fn call(&self, body: &str, response: Response<BoxedBody>) -> Response<BoxedBody> {
        self.start(chat(body), response).await.unwrap()
    }

    /// Returns the status for the program, and the request that the server got.
    pub async fn forward(
        &self,
        api: usize,
        request: Request<BoxedBody>,
    ) -> (u16, Option<Request<Bytes>>) {
        let seen = Cell::new(None);
        let send = async |request: Request<BoxedBody>| {
            let (parts, body) = request.into_parts();
            seen.set(Some(Request::from_parts(
                parts,
                body.collect().await?.to_bytes(),
            )));
            Ok(reply(200, REPLY))
        };
        let response = self
            .meter
            .call(api, request, send, &AbandonedReply::default())
            .await;
        let status = response.status().as_u16();
        text(response).await;
        (status, seen.take())
    }

    /// The journal's files in their order, of which there are fewer than ten.
    pub fn segments(&self) -> Vec<PathBuf> {
        let entries = prism_fs::entries(&self.dir.path().join("journal"));
        let mut paths = Vec::from_iter(entries.map(|(_, path)| path));
        paths.sort();
        paths
    }

    pub fn journal(&self) -> Vec<JournalEntry> {
        let texts = self.segments().into_iter().map(std::fs::read_to_string);
        let text = String::from_iter(texts.map(Result::unwrap));
        Vec::from_iter(text.lines().map(|line| serde_json::from_str(line).unwrap()))
    }

    pub fn records(&self) -> Vec<(ModelCall, ModelSpend)> {
        Vec::from_iter(self.journal().into_iter().filter_map(|entry| match entry {
            JournalEntry::Finished(call, spent) => Some((*call, spent)),
            _ => None,
        }))
    }

    pub fn only_record(&self) -> (ModelCall, ModelSpend) {
        let [record] = self.records().try_into().unwrap();
        record
    }
}

pub struct Hub(BufReader<UnixStream>);

impl Hub {
    pub async fn next(&mut self) -> Option<ToHub> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.ok()?;
        (!line.is_empty()).then(|| serde_json::from_str(&line).unwrap())
    }

    pub async fn question(&mut self) -> CallRequest {
        loop {
            if let ToHub::Begin(request) = self.next().await.unwrap() {
                return request;
            }
        }
    }

    pub async fn say(&mut self, message: &impl serde::Serialize) {
        let line = serde_json::to_string(message).unwrap() + "\n";
        self.0.write_all(line.as_bytes()).await.unwrap();
    }

    pub async fn grant_next(&mut self) {
        let request = self.question().await;
        self.say(&grant(&request)).await;
    }

    pub fn answer_all(mut self, decide: fn(&CallRequest) -> CallDecision) {
        spawn_local(async move {
            while let Some(message) = self.next().await {
                if let ToHub::Begin(request) = message {
                    self.say(&decide(&request)).await;
                }
            }
        });
    }
}

pub fn grant(request: &CallRequest) -> CallDecision {
    let rates = TokenRates {
        input: NanoUsd(1_000_000),
        output: NanoUsd(2_000_000),
        ..TokenRates::default()
    };
    let price = (request.model == "m").then(|| ModelPrice {
        rates,
        ..ModelPrice::default()
    });
    CallDecision {
        number: request.number,
        refusal: None,
        price,
        reserved: request.bounds.reservation(price.as_ref()),
        context: CallContext::default(),
        is_limited: false,
    }
}

pub fn whole(bytes: impl AsRef<[u8]>) -> BoxedBody {
    BoxedBody::new(Full::new(Bytes::copy_from_slice(bytes.as_ref())))
}

pub fn post(path: &str, body: impl AsRef<[u8]>) -> Request<BoxedBody> {
    Request::post(path).body(whole(body)).unwrap()
}

pub fn chat(body: impl AsRef<[u8]>) -> Request<BoxedBody> {
    post("/v1/chat/completions", body)
}

pub fn reply(status: u16, body: impl AsRef<[u8]>) -> Response<BoxedBody> {
    Response::builder()
        .status(status)
        .body(whole(body))
        .unwrap()
}

pub async fn text(response: Response<BoxedBody>) -> String {
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8_lossy(&bytes).into_owned()
}

pub async fn next_chunk(response: &mut Response<BoxedBody>) -> Bytes {
    let frame = response.body_mut().frame().await;
    frame.unwrap().unwrap().into_data().unwrap()
}

pub fn compress(encoding: &str, data: &[u8]) -> Vec<u8> {
    let (mut output, level) = (Vec::new(), flate2::Compression::fast());
    match encoding {
        "gzip" => flate2::write::GzEncoder::new(&mut output, level).write_all(data),
        "deflate" => flate2::write::ZlibEncoder::new(&mut output, level).write_all(data),
        _ => zstd::stream::copy_encode(data, &mut output, 1),
    }
    .unwrap();
    output
}

/// Supplies the chunks of a body. Dropping it ends the body.
pub struct Feed(mpsc::Sender<Result<Bytes, BoxedError>>);

impl Feed {
    pub fn send(&self, bytes: impl AsRef<[u8]>) {
        self.0
            .try_send(Ok(Bytes::copy_from_slice(bytes.as_ref())))
            .unwrap();
    }

    pub fn fail(&self) {
        self.0.try_send(Err("connection reset".into())).unwrap();
    }
}

struct FedBody(mpsc::Receiver<Result<Bytes, BoxedError>>);

impl Body for FedBody {
    type Data = Bytes;
    type Error = BoxedError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxedError>>> {
        self.0
            .poll_recv(context)
            .map(|chunk| Some(chunk?.map(Frame::data)))
    }
}

pub fn streamed() -> (Feed, Response<BoxedBody>) {
    let (sender, receiver) = mpsc::channel(1_000);
    (
        Feed(sender),
        Response::new(BoxedBody::new(FedBody(receiver))),
    )
}
