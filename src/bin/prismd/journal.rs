//! Writes logs to standard error, with priority prefixes under journald. If the reader stalls, lines are
//! dropped and counted so that logging cannot hang the daemon.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::output::{self, PATIENCE};

/// Makes writers to standard error.
#[derive(Debug)]
pub(crate) struct Stderr {
    journal: bool,
    json: bool,
    gap: Mutex<DroppedLines>,
}

/// What is missing since the last whole line.
#[derive(Debug, Default)]
struct DroppedLines {
    lines: u64,
    /// Whether a part of one was written.
    is_open: bool,
}

impl Stderr {
    /// Looks who reads it.
    pub(crate) fn new(json: bool) -> Self {
        Self {
            journal: prism_cli::is_journal(),
            json,
            gap: Mutex::default(),
        }
    }

    fn mark(&self, level: Level) -> &'static str {
        match level {
            _ if !self.journal => "",
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            Level::DEBUG | Level::TRACE => "<7>",
        }
    }

    /// The line that stands for those that are missing.
    fn notice(&self, gap: &DroppedLines) -> String {
        let (end, mark) = (if gap.is_open { "\n" } else { "" }, self.mark(Level::WARN));
        let text = format!("log lines that could not be written: {}", gap.lines);
        match self.json {
            _ if gap.lines == 0 => String::new(),
            true => {
                format!("{end}{mark}{{\"level\":\"WARN\",\"fields\":{{\"message\":\"{text}\"}}}}\n")
            }
            false => format!("{end}{mark}WARN {text}\n"),
        }
    }
}

/// A writer of one line.
#[derive(Debug)]
pub(crate) struct Line<'a>(&'a Stderr, Level);

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Self(log, level) = self;
        let mut gap = log.gap.lock().unwrap_or_else(PoisonError::into_inner);
        let text = [
            log.notice(&gap).as_bytes(),
            log.mark(*level).as_bytes(),
            line,
        ]
        .concat();
        let patience = if gap.lines == 0 {
            PATIENCE
        } else {
            Duration::ZERO
        };
        match output::write(io::stderr().as_fd(), &text, patience) {
            all if all == text.len() => *gap = DroppedLines::default(),
            part => {
                gap.lines += 1;
                gap.is_open |= part > 0;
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
