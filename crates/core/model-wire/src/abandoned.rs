//! Estimates a call whose reply nobody read to its end. The bytes seen miss hidden reasoning and
//! stored input, so the estimate also charges for the time that the server had.

use std::time::Duration;

use prism_types::model::{ModelPrice, TokenCounts};

use crate::ModelRequest;

/// Faster than the providers' large reasoning models, yet an answer that a user stops after ten
/// seconds costs no more than a long one.
const OUTPUT_TOKENS_PER_SECOND: u64 = 250;
/// The speed at which a server is assumed to read media and stored input.
const INPUT_TOKENS_PER_SECOND: u64 = 20_000;

/// How long a server worked on an abandoned call.
#[derive(Clone, Copy, Debug)]
pub struct ServerTimes {
    /// From sending the request to the first output, or to the end if there was none.
    pub until_output: Duration,
    /// From the last report of output tokens, or else from sending the request, to the end.
    pub since_report: Duration,
}

/// The counts that the reply showed before it was abandoned.
pub(crate) struct SeenUsage {
    pub tokens: TokenCounts,
    /// Whether the server reported the input.
    pub has_input: bool,
}

impl SeenUsage {
    pub(crate) fn with_unseen(
        self,
        request: &ModelRequest,
        price: Option<&ModelPrice>,
        times: ServerTimes,
    ) -> TokenCounts {
        // A server finishes a request without streaming, however early its client leaves.
        let raised = |seen: u64, max: u64, rate: u64, time: Duration| {
            let unseen = match request.is_stream {
                true => rate.saturating_mul(time.as_secs().saturating_add(1)),
                false => max,
            };
            seen.saturating_add(unseen).min(max).max(seen)
        };
        let (mut tokens, (input_max, output_max)) = (self.tokens, request.bounds.max_tokens(price));
        if !self.has_input && request.bounds.input.is_none() {
            let rate = INPUT_TOKENS_PER_SECOND;
            tokens.input = raised(tokens.input, input_max, rate, times.until_output);
        }
        let rate = OUTPUT_TOKENS_PER_SECOND * u64::from(request.bounds.answers);
        tokens.output = raised(tokens.output, output_max, rate, times.since_report);
        tokens
    }
}
