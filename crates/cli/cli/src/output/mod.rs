//! All CLI output: data goes to standard output and messages to standard error.

pub mod csv;
pub mod doc;
pub mod exact_numbers;
pub mod human;
pub mod live;
pub mod screen;
pub mod spool;
pub mod table;
pub mod text;

use std::io::{IsTerminal, Write};
use std::sync::Arc;

use clap::ValueEnum;
use parking_lot::{Mutex, MutexGuard};
use screen::TerminalFilter;
use serde_json::Value;

use crate::exit::Failure;
pub use table::{Column, Table};

/// How data is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable tables.
    #[default]
    Table,
    /// The server's response as JSON.
    Json,
    /// The server's response as YAML.
    Yaml,
    /// JSON with one item per line.
    Ndjson,
    /// Comma-separated values with a header, one item per line.
    Csv,
}

/// The output format and the terminal properties of standard output and standard error.
#[derive(Clone, Debug)]
pub struct CliOutput {
    /// How data is printed.
    pub format: Format,
    /// Whether standard output is a terminal.
    pub terminal: bool,
    /// Whether standard error is a terminal (progress is drawn there).
    pub live: bool,
    /// Whether to print diagnostic details (`-v`).
    pub verbose: bool,
    /// Whether the command runs to completion and keeps its exit code after the output pipe closes.
    pub ignores_broken_pipe: bool,
    width: Option<usize>,
    colour: bool,
    /// Documents buffered to be printed as one list.
    buffered: Arc<Mutex<Option<Vec<Value>>>>,
    /// If set, messages from [`CliOutput::note`] go to this channel instead of standard error.
    notes: Option<std::sync::mpsc::Sender<String>>,
}

fn write_out(bytes: &[u8]) -> Result<(), Failure> {
    if !bytes.is_empty() {
        crate::broken_pipe::before_write();
    }
    let mut stdout = crate::stdio::stdout();
    stdout.write_all(bytes)?;
    Ok(stdout.flush()?)
}

impl CliOutput {
    /// Creates an output for the process's standard streams.
    pub fn stdio(format: Format, verbose: bool) -> Self {
        let terminal = std::io::stdout().is_terminal();
        Self {
            format,
            terminal,
            live: std::io::stderr().is_terminal() && !is_dumb(),
            verbose,
            ignores_broken_pipe: false,
            width: terminal.then(columns),
            colour: terminal && colours(),
            buffered: Arc::default(),
            notes: None,
        }
    }

    /// Returns a copy whose notes go to the receiver, so that a caller that prefetches output can print them in order.
    pub fn with_deferred_notes(&self) -> (Self, std::sync::mpsc::Receiver<String>) {
        let (notes, deferred) = std::sync::mpsc::channel();
        (
            Self {
                notes: Some(notes),
                ..self.clone()
            },
            deferred,
        )
    }

    /// Returns a copy that drops documents, for the steps of a command that prints its own.
    pub fn without_documents(&self) -> Self {
        let dropped = (self.format != Format::Table).then(Vec::new);
        Self {
            buffered: Arc::new(Mutex::new(dropped)),
            ..self.clone()
        }
    }

    /// Columns of the terminal, when standard output is one.
    pub const fn width(&self) -> Option<usize> {
        self.width
    }

    /// Prints text to standard output.
    ///
    /// # Errors
    /// Fails if the write fails. A broken pipe is a quiet failure.
    pub fn print(&self, s: &str) -> Result<(), Failure> {
        self.bytes(s.as_bytes())
    }

    /// If standard output is a world-accessible file, restricts it to its owner. Call this before printing a secret.
    pub fn restrict_stdout_file(&self) {
        let stdout = std::io::stdout();
        let found = rustix::fs::fstat(&stdout).ok();
        let is_file =
            |stat: &rustix::fs::Stat| rustix::fs::FileType::from_raw_mode(stat.st_mode).is_file();
        if let Some(stat) = found
            .filter(is_file)
            .filter(|stat| stat.st_mode & 0o007 != 0)
            && let Err(e) = rustix::fs::fchmod(
                &stdout,
                rustix::fs::Mode::from_raw_mode(stat.st_mode & 0o700),
            )
        {
            self.note(&format!(
                "the output file is accessible to all users, and its permissions cannot be changed: {e}"
            ));
        }
    }

    /// Writes bytes to standard output and flushes them.
    ///
    /// # Errors
    /// See [`CliOutput::print`].
    pub fn bytes(&self, bytes: &[u8]) -> Result<(), Failure> {
        match write_out(bytes) {
            Err(error) if error.is_quiet() && self.ignores_broken_pipe => Ok(()),
            written => written,
        }
    }

    /// Prints a remote program's output: unchanged when piped, escaped on a terminal.
    ///
    /// # Errors
    /// See [`CliOutput::print`].
    pub fn print_remote(&self, bytes: &[u8]) -> Result<(), Failure> {
        if self.terminal {
            self.print(&text::escape_lines(&String::from_utf8_lossy(bytes)))
        } else {
            self.bytes(bytes)
        }
    }

    /// Like [`CliOutput::print_remote`], but can print on standard error.
    ///
    /// # Errors
    /// See [`CliOutput::print`].
    pub fn print_remote_to(&self, is_stderr: bool, bytes: &[u8]) -> Result<(), Failure> {
        if !is_stderr {
            return self.print_remote(bytes);
        }
        let escape = || text::escape_lines(&String::from_utf8_lossy(bytes));
        let escaped = std::io::stderr().is_terminal().then(escape);
        Ok(crate::stdio::stderr().write_all(escaped.as_ref().map_or(bytes, String::as_bytes))?)
    }

    /// Forwards output of the user's own program to the matching standard stream. Writes on a
    /// blocking thread, so that signals are still handled while the reader stalls.
    ///
    /// # Errors
    /// See [`CliOutput::print`].
    pub async fn forward(
        &self,
        is_stderr: bool,
        screen: &mut TerminalFilter,
        chunk: &[u8],
    ) -> Result<(), Failure> {
        let to_terminal = match is_stderr {
            true => std::io::stderr().is_terminal(),
            false => self.terminal,
        };
        let filtered = to_terminal.then(|| screen.feed(chunk));
        let bytes = filtered.map_or_else(|| chunk.to_vec(), String::into_bytes);
        if bytes.is_empty() {
            return Ok(());
        }
        let written = prism_spawn::blocking(move || {
            if is_stderr {
                // Both streams may share one pipe, so lock stdout to keep chunks from interleaving.
                let _stdout_guard = crate::stdio::stdout();
                // A closed standard error is not a failure.
                return match crate::stdio::stderr().write_all(&bytes) {
                    Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe && !to_terminal => {
                        Err(e.into())
                    }
                    _ => Ok(()),
                };
            }
            write_out(&bytes)
        });
        written.await.map_err(std::io::Error::other)?
    }

    /// Prints a table, fitted to the terminal.
    ///
    /// # Errors
    /// As [`CliOutput::print`].
    pub fn table(&self, table: &Table) -> Result<(), Failure> {
        self.print(&self.rendered(table))
    }

    /// A table as [`CliOutput::table`] prints it.
    pub fn rendered(&self, table: &Table) -> String {
        let output = table.render(self.width, |cell| {
            self.colour.then(|| state_colour(cell))?
        });
        if utf8() {
            output
        } else {
            output.replace('…', "~")
        }
    }

    /// Prints a document in the selected format. `table` is called only for table output.
    ///
    /// # Errors
    /// See [`CliOutput::print`].
    pub fn doc(&self, value: &Value, table: impl FnOnce() -> Table) -> Result<(), Failure> {
        self.print(&self.format_doc(value, table))
    }

    /// Whether the output format allows only one document.
    pub fn is_one_document(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml | Format::Csv)
    }

    /// Runs `work`, and merges the documents it prints into one list if the format allows only one.
    ///
    /// # Errors
    /// Returns the error of `work`, or else of [`CliOutput::print`].
    pub async fn merge_documents(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        if !self.is_one_document() || self.buffered().is_some() {
            return work.await;
        }
        *self.buffered() = Some(Vec::new());
        let result = work.await;
        let items = self.buffered().take().filter(|items| !items.is_empty());
        let print = |items| {
            self.doc(
                &serde_json::json!({"items": items, "next": null}),
                Table::fields,
            )
        };
        result.and(items.map_or(Ok(()), print))
    }

    fn buffered(&self) -> MutexGuard<'_, Option<Vec<Value>>> {
        self.buffered.lock()
    }

    /// A document as [`CliOutput::doc`] prints it. Empty while documents are merged or dropped.
    pub fn format_doc(&self, value: &Value, table: impl FnOnce() -> Table) -> String {
        if let Some(buffered) = self.buffered().as_mut() {
            match value["items"].as_array() {
                Some(items) => buffered.extend_from_slice(items),
                None => buffered.push(value.clone()),
            }
            return String::new();
        }
        match self.format {
            Format::Json => doc::json(value),
            Format::Yaml => doc::yaml(value),
            Format::Csv if self.terminal => text::escape_lines(&csv::csv(value)),
            Format::Csv => csv::csv(value),
            Format::Ndjson => match value {
                Value::Array(items) => items.iter().map(doc::json_line).collect(),
                one => doc::json_line(one),
            },
            Format::Table => self.rendered(&table()),
        }
    }

    /// Prints a message for the user to standard error.
    pub fn note(&self, s: &str) {
        if self
            .notes
            .as_ref()
            .is_some_and(|deferred| deferred.send(s.to_owned()).is_ok())
        {
            return;
        }
        // Use a single write, as other commands may share standard error. Ignore errors, as it may be closed.
        let line = format!("{}\n", text::escape_lines(&crate::hide_secrets(s)));
        let _ = crate::stdio::stderr().write_all(line.as_bytes());
    }

    /// Prints a message to standard error, but only with `-v`.
    pub fn detail(&self, s: &str) {
        if self.verbose {
            self.note(s);
        }
    }
}

/// Whether the terminal lacks control sequences (`TERM=dumb`), as inside an editor.
pub fn is_dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|t| t == "dumb")
}

/// Whether `NO_COLOR` and `TERM` allow colours.
pub fn colours() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty()) && !is_dumb()
}

/// Whether the locale is UTF-8 or unset.
pub fn utf8() -> bool {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"]
        .iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|value| !value.is_empty());
    locale.is_none_or(|l| {
        let l = l.to_ascii_lowercase();
        l.ends_with("utf-8") || l.ends_with("utf8")
    })
}

/// The terminal's reported width, falling back to `COLUMNS` and then 80.
pub fn columns() -> usize {
    let reported = rustix::termios::tcgetwinsize(std::io::stdout())
        .or_else(|_| rustix::termios::tcgetwinsize(std::io::stderr()))
        .map_or(0, |size| usize::from(size.ws_col));
    let from_env = || {
        let text = std::env::var("COLUMNS").ok()?;
        text.parse().ok().filter(|n| *n > 0)
    };
    if reported > 0 {
        reported
    } else {
        from_env().unwrap_or(80)
    }
}

/// The colour escape for a cell that holds a state, so that states stand out.
fn state_colour(cell: &str) -> Option<&'static str> {
    match cell {
        "HEALTHY" | "COMPLETED" | "CACHED" | "ok" => Some("\x1b[32m"),
        "RUNNING" | "ASSIGNED" | "UPDATING" | "STARTING" => Some("\x1b[36m"),
        "SUSPECT"
        | "DEGRADED"
        | "RESTARTING"
        | "DISCONNECTED"
        | "ROLLING_BACK"
        | "ROLLED_BACK"
        | "RETRYING"
        | "PARTIALLY_COMPLETED"
        | "PARKED"
        | "CORDONED"
        | "degraded" => Some("\x1b[33m"),
        "FAILED" | "OFFLINE" | "LOST" | "failed" | "missing" | "unreachable" => Some("\x1b[31m"),
        _ => None,
    }
}
