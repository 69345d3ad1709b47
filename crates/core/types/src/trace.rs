//! The W3C trace context that nodes pass to each other.

use serde::{Deserialize, Serialize};

/// Identifies a span in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: [u8; 16],
    /// The span.
    pub span_id: [u8; 8],
    /// Whether the spans of this trace are exported.
    pub sampled: bool,
}

impl TraceContext {
    /// The trace id as 32 hexadecimal digits.
    pub fn trace_id_hex(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.trace_id))
    }

    /// The value of a `traceparent` header.
    pub fn traceparent(&self) -> String {
        let (span, flags) = (u64::from_be_bytes(self.span_id), u8::from(self.sampled));
        format!("00-{}-{span:016x}-{flags:02x}", self.trace_id_hex())
    }
}
