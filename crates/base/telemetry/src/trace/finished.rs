//! Spans that are built from the record of finished work, with its IDs and times.

use std::fmt::Display;
use std::time::Duration;

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1 as otlp;
use prism_types::{TimeMs, TraceContext};

use super::{attribute, exporter};

/// A finished operation. Unlike a [`super::Span`], it is exported only by [`Self::export`].
#[derive(Debug)]
#[must_use = "the span is lost unless it is exported"]
pub struct FinishedSpan(Box<otlp::Span>);

impl FinishedSpan {
    /// Creates the span `context`. Its parent must be in the same trace.
    pub fn new(
        name: String,
        context: TraceContext,
        parent: Option<TraceContext>,
        start: TimeMs,
        duration: Duration,
    ) -> Self {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let start = Duration::from_millis(start.0);
        Self(Box::new(otlp::Span {
            trace_id: context.trace_id.to_vec(),
            span_id: context.span_id.to_vec(),
            parent_span_id: parent.map(|it| it.span_id.to_vec()).unwrap_or_default(),
            name,
            kind: otlp::span::SpanKind::Internal as i32,
            start_time_unix_nano: nanos(start),
            end_time_unix_nano: nanos(start.saturating_add(duration)),
            ..Default::default()
        }))
    }

    /// Marks the operation as a request to another service.
    pub(super) fn set_client(&mut self) {
        self.0.kind = otlp::span::SpanKind::Client as i32;
    }

    /// Adds a text attribute.
    pub fn text(&mut self, key: &str, value: impl Display) {
        self.add(key, Value::StringValue(value.to_string()));
    }

    /// Adds an integer attribute.
    pub fn number(&mut self, key: &str, value: u64) {
        self.add(key, Value::IntValue(value.try_into().unwrap_or(i64::MAX)));
    }

    pub(super) fn add(&mut self, key: &str, value: Value) {
        self.0.attributes.push(attribute(key, value));
    }

    /// Marks the operation as failed. Pass a code: an error message may quote users' data.
    pub fn fail(&mut self, code: &str) {
        self.text("error.type", code);
        self.0.status = Some(otlp::Status {
            message: code.to_owned(),
            code: otlp::status::StatusCode::Error as i32,
        });
    }

    /// The span as a collector gets it.
    pub fn as_otlp(&self) -> &otlp::Span {
        &self.0
    }

    /// Queues the span for the collector, if there is one.
    pub fn export(self) {
        exporter::enqueue(self.0);
    }
}
