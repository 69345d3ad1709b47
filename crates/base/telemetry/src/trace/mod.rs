//! Traces, exported over OTLP/HTTP. Until [`start`] is called, spans and tables do nothing.
//!
//! A trace outlives its request, and the leader and workers handle many traces in one batch. Spans
//! therefore name their parent explicitly, and a [`TraceTable`] links work to its trace.

mod collector;
mod context;
mod exporter;
mod finished;
mod model_call;
mod span;
mod table;

pub use collector::Collector;
pub use context::{current, in_context, log_span, parse_traceparent};
pub use exporter::{flush, is_enabled, set_node_name, start};
pub use finished::FinishedSpan;
pub use model_call::record_model_call;
pub use span::Span;
pub(crate) use span::attribute;
pub use table::{TraceOrigin, TraceTable};
