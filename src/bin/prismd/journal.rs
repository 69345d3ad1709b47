//! Writes logs to standard error, with priority prefixes under journald. If the reader stalls, lines are
//! dropped and counted so that logging cannot hang the daemon.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::output::{self, WRITE_TIMEOUT};

/// Creates log writers for standard error.
#[derive(Debug)]
pub(crate) struct Stderr {
    journal: bool,
    json: bool,
    dropped: Mutex<DroppedLines>,
}

/// Lines dropped since the last complete write.
#[derive(Debug, Default)]
struct DroppedLines {
    lines: u64,
    /// Whether a line was partly written and still needs its newline.
    has_partial_line: bool,
}

impl Stderr {
    /// Creates the writer factory, detecting whether standard error goes to journald.
    pub(crate) fn new(json: bool) -> Self {
        Self {
            journal: prism_cli::is_journal(),
            json,
            dropped: Mutex::default(),
        }
    }

    fn prefix(&self, level: Level) -> &'static str {
        match level {
            _ if !self.journal => "",
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            Level::DEBUG | Level::TRACE => "<7>",
        }
    }

    /// Formats the warning that reports dropped lines. Empty if none were dropped.
    fn notice(&self, dropped: &DroppedLines) -> String {
        let (end, prefix) = (
            if dropped.has_partial_line { "\n" } else { "" },
            self.prefix(Level::WARN),
        );
        let text = format!("log lines that could not be written: {}", dropped.lines);
        match self.json {
            _ if dropped.lines == 0 => String::new(),
            true => {
                format!(
                    "{end}{prefix}{{\"level\":\"WARN\",\"fields\":{{\"message\":\"{text}\"}}}}\n"
                )
            }
            false => format!("{end}{prefix}WARN {text}\n"),
        }
    }
}

/// Writes one log line.
#[derive(Debug)]
pub(crate) struct Line<'a>(&'a Stderr, Level);

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Self(log, level) = self;
        let mut dropped = log.dropped.lock().unwrap_or_else(PoisonError::into_inner);
        let masked = String::from_utf8_lossy(line);
        let masked = prism_cli::hide_secrets(&masked);
        let text = [
            log.notice(&dropped).as_bytes(),
            log.prefix(*level).as_bytes(),
            masked.as_bytes(),
        ]
        .concat();
        let timeout = if dropped.lines == 0 {
            WRITE_TIMEOUT
        } else {
            Duration::ZERO
        };
        match output::write(io::stderr().as_fd(), &text, timeout) {
            all if all == text.len() => *dropped = DroppedLines::default(),
            part => {
                dropped.lines += 1;
                dropped.has_partial_line |= part > 0;
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Stderr {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line(self, Level::INFO)
    }

    fn make_writer_for(&'a self, meta: &Metadata<'_>) -> Line<'a> {
        Line(self, *meta.level())
    }
}
