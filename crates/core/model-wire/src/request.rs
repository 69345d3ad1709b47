//! Reads the model and the bounds of a call from its request, without building a JSON tree.

use std::ops::Range;

use prism_types::model::CallBounds;
use serde_json::value::RawValue;

use crate::fields::{either, given, pick};
use crate::input::InputSummary;
use crate::{BYTES_PER_TOKEN, Endpoint, RequestError};

/// The longest model name. A longer one is refused, because a part of it may have another price.
pub const MODEL_BYTES_MAX: usize = 200;

/// A replacement in a request's body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyEdit {
    /// The bytes to remove.
    pub range: Range<usize>,
    /// The text to insert.
    pub text: &'static str,
}

/// The properties of a request that the meter needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelRequest {
    /// The model, or empty if the request names none.
    pub model: String,
    /// The most tokens that the call can use.
    pub bounds: CallBounds,
    /// The likely input tokens, for a call that ends without usage.
    pub estimated_input: u64,
    /// Whether the reply will report the usage of that model.
    pub is_meterable: bool,
    /// Whether the request asks for a stream. For Gemini, [`crate::Target::is_stream`] tells that.
    pub is_stream: bool,
    /// Makes a stream report its usage, if the program did not ask for that.
    pub usage_edit: Option<BodyEdit>,
}

impl ModelRequest {
    /// Reads a decoded body.
    ///
    /// # Errors
    /// Fails if the endpoint is metered, and the server might use another model or other bounds.
    pub fn read(endpoint: &Endpoint, body: &[u8]) -> Result<Self, RequestError> {
        match endpoint {
            Endpoint::Free | Endpoint::Other => {
                let model = pick(body, ["model"]).and_then(|[model]| model_name(model));
                Ok(Self::unmeterable(model.unwrap_or_default()))
            }
            Endpoint::GenerateContent(model) | Endpoint::EmbedContent(model) => {
                gemini(endpoint, checked(model.clone())?, body)
            }
            _ => openai_or_anthropic(endpoint, body),
        }
    }

    fn unmeterable(model: String) -> Self {
        Self {
            model,
            bounds: CallBounds {
                input: Some(0),
                output: Some(0),
                answers: 1,
            },
            estimated_input: 0,
            is_meterable: false,
            is_stream: false,
            usage_edit: None,
        }
    }

    /// A token is at least a byte of text, so the body's size bounds the input.
    fn new(model: String, body: &[u8], input: &InputSummary) -> Self {
        let size = body.len() as u64;
        let mut request = Self::unmeterable(model);
        request.is_meterable = true;
        request.bounds.input = (!input.is_unbounded).then_some(size);
        request.estimated_input = size
            .saturating_sub(input.opaque_bytes)
            .div_ceil(BYTES_PER_TOKEN);
        request
    }
}

fn openai_or_anthropic(endpoint: &Endpoint, body: &[u8]) -> Result<ModelRequest, RequestError> {
    #[rustfmt::skip]
    let [model, models, background, stream, options, n, best_of, prompt, rest @ ..] = pick(body, [
        "model", "models", "background", "stream", "stream_options", "n", "best_of", "prompt",
        // Limits on output. The last is llama.cpp's.
        "max_tokens", "max_completion_tokens", "max_output_tokens", "n_predict",
        // Input that is on the server.
        "previous_response_id", "conversation", "thread", "container", "mcp_servers",
        "web_search_options",
    ])?;
    let (limits, references) = rest.split_at(4);
    let model = model_name(model)?;
    // A background response ends after its reply, and a router selects one of `models`.
    if flag("background", background)? || given(models).is_some() {
        return Ok(ModelRequest::unmeterable(model));
    }
    let input = InputSummary::of(body);
    let mut request = ModelRequest::new(model, body, &input);
    if *endpoint == Endpoint::Embeddings {
        return Ok(request);
    }
    let stored_prompt = prompt.filter(|_| *endpoint == Endpoint::Responses);
    if references
        .iter()
        .chain([&stored_prompt])
        .any(|it| given(*it).is_some())
    {
        request.bounds.input = None;
    }
    // A limit under another endpoint's name is ignored by the server.
    let has_limit = match endpoint {
        Endpoint::Responses => given(limits[2]).is_some(),
        Endpoint::Chat => given(limits[0]).or(given(limits[1])).is_some(),
        _ => given(limits[0]).is_some(),
    };
    request.bounds.output = output_limit(limits).filter(|_| has_limit);
    let answers = count("n", n)?.max(count("best_of", best_of)?);
    request.bounds.answers = answers.saturating_mul(input.prompts.max(1));
    request.is_stream = flag("stream", stream)?;
    if request.is_stream && matches!(endpoint, Endpoint::Chat | Endpoint::Completions) {
        request.usage_edit = usage_edit(body, options)?;
    }
    Ok(request)
}

fn gemini(endpoint: &Endpoint, model: String, body: &[u8]) -> Result<ModelRequest, RequestError> {
    #[rustfmt::skip]
    let [named, config, config_snake, cache, cache_snake] = pick(body, [
        "model", "generationConfig", "generation_config", "cachedContent", "cached_content",
    ])?;
    let named = model_name(named)?;
    if !named.is_empty() && named.trim_start_matches("models/") != model {
        return Err(RequestError::Ambiguous("model"));
    }
    let input = InputSummary::of(body);
    let mut request = ModelRequest::new(model, body, &input);
    if matches!(endpoint, Endpoint::EmbedContent(_)) {
        request.estimated_input = input.text_bytes.div_ceil(BYTES_PER_TOKEN).max(1);
        return Ok(request);
    }
    if given(cache).or(given(cache_snake)).is_some() {
        request.bounds.input = None;
    }
    let config = given(either("generationConfig", [config, config_snake])?);
    #[rustfmt::skip]
    let [limit, limit_snake, n, n_snake] = pick(config.map_or("{}", RawValue::get).as_bytes(), [
        "maxOutputTokens", "max_output_tokens", "candidateCount", "candidate_count",
    ])?;
    request.bounds.output = output_limit(&[limit, limit_snake]);
    request.bounds.answers = count("candidateCount", either("candidateCount", [n, n_snake])?)?;
    Ok(request)
}

fn model_name(value: Option<&RawValue>) -> Result<String, RequestError> {
    let name = given(value).map_or(Ok(String::new()), |it| serde_json::from_str(it.get()));
    checked(name.map_err(|_| RequestError::Invalid("model", "a string"))?)
}

fn checked(model: String) -> Result<String, RequestError> {
    if model.len() > MODEL_BYTES_MAX || model.contains(char::is_control) {
        let expected = "at most 200 bytes without control characters";
        return Err(RequestError::Invalid("model", expected));
    }
    Ok(model)
}

/// Some servers take `"true"` or 1 for true, so those cannot count as false.
fn flag(name: &'static str, value: Option<&RawValue>) -> Result<bool, RequestError> {
    let flag = given(value).map_or(Ok(false), |it| it.get().parse());
    flag.map_err(|_| RequestError::Invalid(name, "true or false"))
}

fn count(name: &'static str, value: Option<&RawValue>) -> Result<u32, RequestError> {
    let count = given(value).map_or(Ok(1), |it| it.get().parse::<u32>());
    let count = count.map_err(|_| RequestError::Invalid(name, "a whole number"))?;
    Ok(count.max(1))
}

/// The largest of the limits. Servers take 0 or -1 for unlimited.
fn output_limit(limits: &[Option<&RawValue>]) -> Option<u64> {
    let mut largest = None;
    for limit in limits.iter().filter_map(|it| given(*it)) {
        let limit = limit.get().parse::<u64>().ok().filter(|it| *it > 0)?;
        largest = largest.max(Some(limit));
    }
    largest
}

/// Sets `stream_options.include_usage`, and leaves every other byte as it is.
fn usage_edit(body: &[u8], options: Option<&RawValue>) -> Result<Option<BodyEdit>, RequestError> {
    let range_of = |value: &RawValue| {
        let start = value.get().as_ptr().addr() - body.as_ptr().addr();
        start..start + value.get().len()
    };
    let (range, text) = match options {
        None => {
            let end = body.trim_ascii_end().len() - 1;
            (end..end, r#","stream_options":{"include_usage":true}"#)
        }
        Some(options) if options.get() == "null" => {
            (range_of(options), r#"{"include_usage":true}"#)
        }
        Some(options) if !options.get().starts_with('{') => {
            return Err(RequestError::Invalid("stream_options", "an object"));
        }
        Some(options) => {
            let inside = range_of(options).start + 1;
            match pick(options.get().as_bytes(), ["include_usage"])? {
                [Some(value)] if flag("include_usage", Some(value))? => return Ok(None),
                [Some(value)] => (range_of(value), "true"),
                [None] if options.get().contains(':') => {
                    (inside..inside, r#""include_usage":true,"#)
                }
                [None] => (inside..inside, r#""include_usage":true"#),
            }
        }
    };
    Ok(Some(BodyEdit { range, text }))
}
