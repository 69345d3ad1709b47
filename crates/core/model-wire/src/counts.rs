//! The token counts that providers report, and their conversion to one way of counting.

use prism_types::model::{ModelProvider, TokenCounts};

/// Counts with the meaning that their provider gives them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RawCounts {
    tokens: TokenCounts,
    /// The results of tools that Gemini ran, which it counts apart from the prompt.
    tool_input: u64,
    total: u64,
}

impl RawCounts {
    /// Replaces the count at a path below the usage object. Returns whether the path is known.
    pub(crate) fn set(&mut self, path: &str, count: u64) -> bool {
        let field = match path {
            "prompt_tokens" | "input_tokens" | "promptTokenCount" => &mut self.tokens.input,
            "completion_tokens" | "output_tokens" | "candidatesTokenCount" => {
                &mut self.tokens.output
            }
            "prompt_tokens_details/cached_tokens"
            | "input_tokens_details/cached_tokens"
            | "prompt_cache_hit_tokens"
            | "cache_read_input_tokens"
            | "cachedContentTokenCount" => &mut self.tokens.cache_read,
            "prompt_tokens_details/cache_write_tokens"
            | "input_tokens_details/cache_write_tokens"
            | "cache_creation_input_tokens" => &mut self.tokens.cache_write,
            "cache_creation/ephemeral_1h_input_tokens"
            | "input_tokens_details/cache_write_tokens_details/ttl_12h_tokens" => {
                &mut self.tokens.cache_write_hour
            }
            "completion_tokens_details/reasoning_tokens"
            | "output_tokens_details/reasoning_tokens"
            | "output_tokens_details/thinking_tokens"
            | "thoughtsTokenCount" => &mut self.tokens.reasoning,
            "toolUsePromptTokenCount" => &mut self.tool_input,
            "total_tokens" | "totalTokenCount" => &mut self.total,
            _ => return false,
        };
        // Compatible servers send zero for the counts that an event does not update.
        if count > 0 {
            *field = count;
        }
        true
    }

    pub(crate) fn normalised(self, provider: ModelProvider) -> TokenCounts {
        let mut tokens = self.tokens;
        match provider {
            ModelProvider::Anthropic => {
                let cached = tokens.cache_read.saturating_add(tokens.cache_write);
                tokens.input = tokens.input.saturating_add(cached);
            }
            ModelProvider::Gemini => {
                tokens.input = tokens.input.saturating_add(self.tool_input);
                tokens.output = tokens.output.saturating_add(tokens.reasoning);
            }
            ModelProvider::OpenAi => {}
        }
        // Some compatible servers report only a total, or have reasoning only in the total.
        let missing = self
            .total
            .saturating_sub(tokens.input.saturating_add(tokens.output));
        match tokens.input {
            0 => tokens.input = missing,
            _ => tokens.output += missing,
        }
        tokens.cache_read = tokens.cache_read.min(tokens.input);
        tokens.cache_write = tokens.cache_write.min(tokens.input - tokens.cache_read);
        tokens.cache_write_hour = tokens.cache_write_hour.min(tokens.cache_write);
        tokens.reasoning = tokens.reasoning.min(tokens.output);
        tokens
    }
}

pub(crate) fn sum(a: TokenCounts, b: TokenCounts) -> TokenCounts {
    TokenCounts {
        input: a.input.saturating_add(b.input),
        cache_read: a.cache_read.saturating_add(b.cache_read),
        cache_write: a.cache_write.saturating_add(b.cache_write),
        cache_write_hour: a.cache_write_hour.saturating_add(b.cache_write_hour),
        output: a.output.saturating_add(b.output),
        reasoning: a.reasoning.saturating_add(b.reasoning),
    }
}
