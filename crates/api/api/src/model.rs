//! API types for metered model calls, their budgets and the prices of models.

use prism_types::TimeMs;

use crate::WorkType;

wire! {
    /// A finished call to a model API.
    pub struct ModelCallView {
        /// Unique ID.
        pub id: String,
        /// The namespace of the work.
        pub namespace: String,
        /// ID of the job, sweep, sandbox, workload or agent that made the call.
        pub work: String,
        /// Its name; `null` if it has none or was removed.
        pub work_name: Option<String>,
        /// Its kind; `null` if it was removed.
        pub work_kind: Option<WorkType>,
        /// For a job or sweep, the index of the task.
        pub task: Option<u32>,
        /// ID of the task attempt or instance.
        pub run: String,
        /// Name of the node that recorded the call.
        pub node: String,
        /// When the request reached the node.
        pub started: TimeMs,
        /// The API's protocol: `openai`, `anthropic` or `gemini`.
        pub provider: String,
        /// The model server, as `HOST:PORT`.
        pub server: String,
        /// `chat`, `generate_content`, `text_completion`, `embeddings` or `other`.
        pub operation: String,
        /// The model in the request; empty if it names none.
        pub model: String,
        /// The model in the response.
        pub response_model: Option<String>,
        /// The HTTP status that the program got; `null` if it got no response.
        pub status: Option<u16>,
        /// Whether the response was a stream.
        pub stream: bool,
        /// The source of the token counts: `reported` by the server, `estimated` after an interruption, `unmetered` if they are unknown, or `refused` if Prism did not send the call.
        pub metering: String,
        /// All input tokens, including cached ones.
        pub input_tokens: u64,
        /// All output tokens, including reasoning.
        pub output_tokens: u64,
        /// The input tokens that were read from the provider's cache.
        pub cache_read_tokens: u64,
        /// The input tokens that were written to that cache.
        pub cache_write_tokens: u64,
        /// The output tokens that were reasoning.
        pub reasoning_tokens: u64,
        /// Cost in US dollars; `null` if the model has no price or the call is unmetered.
        pub cost_usd: Option<f64>,
        /// Milliseconds from sending the request to the end of the response.
        pub latency_ms: f64,
        /// Milliseconds from sending the request to the first output of a stream.
        pub first_token_ms: Option<f64>,
        /// For an agent, the turn in progress.
        pub turn: Option<u64>,
        /// For an agent, the name of the step in progress.
        pub step: Option<String>,
        /// Why the call failed, or why it was refused, estimated or unmetered.
        pub message: Option<String>,
        /// The masked request body, if the spec keeps bodies. Lists omit it.
        pub request: Option<String>,
        /// The masked response body, if the spec keeps bodies. Lists omit it.
        pub response: Option<String>,
        /// Whether a part of either body is missing.
        pub bodies_truncated: bool,
    }

    /// One page of model calls. It can be short although more pages follow.
    #[derive(Default)]
    pub struct ModelCallPage {
        /// The calls, newest first.
        pub items: Vec<ModelCallView>,
        /// Value to pass as `cursor` for the next page; `null` on the last page.
        pub next: Option<String>,
        /// Set if the page is incomplete, because a node that runs the work did not respond.
        pub unavailable: Option<String>,
        /// Set if a node that may have run the work earlier did not respond.
        pub notice: Option<String>,
        /// For a single `work`: set if retention has deleted some of its records. No deleted call started after this time.
        pub deleted_until: Option<TimeMs>,
    }

    /// The limits on the model calls of one job, sweep, sandbox, workload or agent, and its usage.
    pub struct ModelBudgetView {
        /// ID of the work.
        pub work: String,
        /// Its name, if it has one.
        pub work_name: Option<String>,
        /// Its kind.
        pub work_kind: WorkType,
        /// Its namespace.
        pub namespace: String,
        /// Whether its spec has `model_apis`.
        pub has_model_apis: bool,
        /// Whether the usage is that of the current month in UTC, as for a workload, instead of the work's whole life.
        pub monthly: bool,
        /// The limit on cost in US dollars; `null` means unlimited.
        pub usd: Option<f64>,
        /// The limit on input and output tokens together.
        pub tokens: Option<u64>,
        /// The limit on the calls that start in a minute.
        pub calls_per_minute: Option<u32>,
        /// The cost of the calls that have a price, in US dollars.
        pub used_usd: f64,
        /// Input and output tokens together.
        pub used_tokens: u64,
        /// The calls that were sent to a model server.
        pub calls: u64,
        /// The calls whose model has no price.
        pub unpriced: u64,
        /// The calls whose tokens are unknown.
        pub unmetered: u64,
        /// Whether an unmetered call has not been accepted. A limit on cost or tokens then refuses further calls.
        pub unmetered_unaccepted: bool,
    }

    /// Request to change a budget, which then overrides the spec's. Omitted limits are unchanged, and `none` removes one.
    #[request]
    #[derive(Default)]
    pub struct ModelBudgetUpdate {
        /// Cost in US dollars.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub usd: Option<String>,
        /// Input and output tokens together.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub tokens: Option<String>,
        /// Calls that may start in a minute.
        #[serde(default, deserialize_with = "crate::lenient::maybe")]
        pub calls_per_minute: Option<String>,
        /// Allow further calls, although the cost of the unmetered calls so far is unknown.
        pub accept_unmetered: Option<bool>,
    }

    /// The price of a model, in US dollars per million tokens.
    pub struct ModelPriceView {
        /// The model's name. A final `*` matches any text.
        pub model: String,
        /// Input that is not cached.
        pub input: f64,
        /// Output, including reasoning.
        pub output: f64,
        /// Input from the cache; `null` if it costs as much as other input.
        pub cache_read: Option<f64>,
        /// Input that is written to the cache; `null` if it costs as much as other input.
        pub cache_write: Option<f64>,
        /// A call with more input tokens than this has higher rates.
        pub long_input_tokens: Option<u64>,
        /// `override` or `built-in`.
        pub source: String,
        /// Where a built-in price comes from.
        pub origin: Option<String>,
    }

    /// Request to override a model's price, in US dollars per million tokens.
    #[request]
    pub struct ModelPriceBody {
        /// The model's name in requests. A final `*` matches any text.
        pub model: String,
        /// Input that is not cached.
        pub input: f64,
        /// Output, including reasoning.
        pub output: f64,
        /// Input from the cache. Default: `input`.
        pub cache_read: Option<f64>,
        /// Input that is written to the cache. Default: `input`.
        pub cache_write: Option<f64>,
    }
}
