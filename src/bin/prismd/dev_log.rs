//! The log format of `prismd dev`, which a person reads in a terminal: the time of day, the level
//! and the message, without module paths.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::field::VisitOutput;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

/// Fields that only tell callers and leaders apart. Warnings and errors keep them.
const ROUTINE_FIELDS: &[&str] = &["request_id", "token", "role", "term"];

/// Formats an event as `09:41:07Z INFO message field=value`.
#[derive(Debug)]
pub(crate) struct ShortLines;

impl<S, N> FormatEvent<S, N> for ShortLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let level = *event.metadata().level();
        write_prefix(&mut writer, level)?;
        let mut fields = ShownFields {
            line: DefaultVisitor::new(writer.by_ref(), true),
            is_routine: level == Level::INFO,
        };
        event.record(&mut fields);
        fields.line.finish()?;
        // Spans carry the trace ID.
        for span in context.event_scope().into_iter().flatten() {
            let extensions = span.extensions();
            let fields = extensions.get::<FormattedFields<N>>();
            if let Some(fields) = fields.filter(|fields| !fields.is_empty()) {
                write!(writer, " {fields}")?;
            }
        }
        writeln!(writer)
    }
}

fn write_prefix(writer: &mut Writer<'_>, level: Level) -> fmt::Result {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let seconds = now.unwrap_or_default().as_secs();
    let (hour, minute, second) = (seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    write!(writer, "{hour:02}:{minute:02}:{second:02}Z ")?;
    match (level, writer.has_ansi_escapes()) {
        (Level::ERROR, true) => write!(writer, "\x1b[31m{level}\x1b[0m "),
        (Level::WARN, true) => write!(writer, "\x1b[33m{level}\x1b[0m "),
        _ => write!(writer, "{level} "),
    }
}

/// Passes fields to the standard formatter, which escapes control sequences.
struct ShownFields<'a> {
    line: DefaultVisitor<'a>,
    is_routine: bool,
}

impl ShownFields<'_> {
    fn shows(&self, field: &Field) -> bool {
        !(self.is_routine && ROUTINE_FIELDS.contains(&field.name()))
    }
}

impl Visit for ShownFields<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        if self.shows(field) {
            self.line.record_str(field, value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if self.shows(field) {
            self.line.record_debug(field, value);
        }
    }
}
