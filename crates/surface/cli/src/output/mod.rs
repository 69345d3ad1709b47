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
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use clap::ValueEnum;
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

/// What standard output and standard error are, and how data is printed on them.
#[derive(Clone, Debug)]
pub struct CliOutput {
    /// How data is printed.
    pub format: Format,
    /// Whether standard output is a terminal.
    pub terminal: bool,
    /// Whether standard error is a terminal (progress is drawn there).
    pub live: bool,
    /// More about what is being done.
    pub verbose: bool,
    /// Whether the command goes on to its own exit code when nobody reads what it prints.
    pub outlives_reader: bool,
    width: Option<usize>,
    colour: bool,
    /// Documents that are held back, to be printed as one list.
    gathered: Arc<Mutex<Option<Vec<Value>>>>,
    /// Where notes go instead of standard error.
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
    /// The process's own output.
    pub fn stdio(format: Format, verbose: bool) -> Self {
        let terminal = std::io::stdout().is_terminal();
        Self {
            format,
            terminal,
            live: std::io::stderr().is_terminal() && !is_dumb(),
            verbose,
            outlives_reader: false,
            width: terminal.then(columns),
            colour: terminal && colours(),
            gathered: Arc::default(),
            notes: None,
        }
    }

    /// The same for output that is read ahead: its notes wait until the caller prints them at their place.
    pub fn holding_notes(&self) -> (Self, std::sync::mpsc::Receiver<String>) {
        let (notes, held) = std::sync::mpsc::channel();
        (
            Self {
                notes: Some(notes),
                ..self.clone()
            },
            held,
        )
    }

    /// Columns of the terminal, when standard output is one.
    pub const fn width(&self) -> Option<usize> {
        self.width
    }

    /// Prints text on standard output.
    ///
    /// # Errors
    /// When it cannot be written; quiet when nobody reads it any more.
    pub fn print(&self, s: &str) -> Result<(), Failure> {
        self.bytes(s.as_bytes())
    }

    /// Before a secret is printed: a file at standard output that everybody may read becomes its owner's alone.
    pub fn close_to_others(&self) {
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

    /// Prints bytes on standard output, at once.
    ///
    /// # Errors
    /// As [`CliOutput::print`].
    pub fn bytes(&self, bytes: &[u8]) -> Result<(), Failure> {
        match write_out(bytes) {
            Err(gone) if gone.is_quiet() && self.outlives_reader => Ok(()),
            written => written,
        }
    }

    /// Prints output of a program that ran elsewhere: as it is when piped, made safe on a terminal.
    ///
    /// # Errors
    /// As [`CliOutput::print`].
    pub fn foreign(&self, bytes: &[u8]) -> Result<(), Failure> {
        if self.terminal {
            self.print(&text::escape_lines(&String::from_utf8_lossy(bytes)))
        } else {
            self.bytes(bytes)
        }
    }

    /// Prints output of one's own program, to standard error if that is where it goes. Signals are heard while its reader pauses.
    ///
    /// # Errors
    /// As [`CliOutput::print`].
    pub async fn own(
        &self,
        is_error: bool,
        screen: &mut TerminalFilter,
        piece: &[u8],
    ) -> Result<(), Failure> {
        let to_terminal = match is_error {
            true => std::io::stderr().is_terminal(),
            false => self.terminal,
        };
        let shown = to_terminal.then(|| screen.feed(piece));
        let bytes = shown.map_or_else(|| piece.to_vec(), String::into_bytes);
        if bytes.is_empty() {
            return Ok(());
        }
        let written = prism_spawn::blocking(move || {
            if is_error {
                // Both may be one pipe, in which two pieces must not mix.
                let _in_turn = crate::stdio::stdout();
                // Whoever closed it wants none of it.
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
        let shown = table.render(self.width, |cell| self.colour.then(|| paint(cell))?);
        if utf8() {
            shown
        } else {
            shown.replace('…', "~")
        }
    }

    /// Prints a document in the chosen format; the table is made only when it is wanted.
    ///
    /// # Errors
    /// As [`CliOutput::print`].
    pub fn doc(&self, value: &Value, table: impl FnOnce() -> Table) -> Result<(), Failure> {
        if let Some(gathered) = self.gathered().as_mut() {
            match value["items"].as_array() {
                Some(items) => gathered.extend_from_slice(items),
                None => gathered.push(value.clone()),
            }
            return Ok(());
        }
        self.print(&self.shown(value, table))
    }

    /// Whether its format has one document only.
    pub fn is_one_document(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml | Format::Csv)
    }

    /// Does work that prints several documents. In such a format they become one list.
    ///
    /// # Errors
    /// Those of the work, else as [`CliOutput::print`].
    pub async fn as_one(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        if !self.is_one_document() || self.gathered().is_some() {
            return work.await;
        }
        *self.gathered() = Some(Vec::new());
        let done = work.await;
        let items = self.gathered().take().filter(|items| !items.is_empty());
        let print = |items| {
            self.doc(
                &serde_json::json!({"items": items, "next": null}),
                Table::fields,
            )
        };
        done.and(items.map_or(Ok(()), print))
    }

    fn gathered(&self) -> MutexGuard<'_, Option<Vec<Value>>> {
        self.gathered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A document as [`CliOutput::doc`] prints it.
    pub fn shown(&self, value: &Value, table: impl FnOnce() -> Table) -> String {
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

    /// Tells the person at the terminal something that is not data.
    pub fn note(&self, s: &str) {
        if self
            .notes
            .as_ref()
            .is_some_and(|held| held.send(s.to_owned()).is_ok())
        {
            return;
        }
        // Standard error may be closed; then nobody wants notes.
        // In one piece, as other commands may share it.
        let _ = crate::stdio::stderr().write_all(format!("{}\n", text::escape_lines(s)).as_bytes());
    }

    /// As [`CliOutput::note`], only with `-v`.
    pub fn detail(&self, s: &str) {
        if self.verbose {
            self.note(s);
        }
    }
}

/// Whether the terminal knows no control sequences, as inside an editor.
pub fn is_dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|t| t == "dumb")
}

/// Whether the person wants colours, as far as the environment tells.
pub fn colours() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty()) && !is_dumb()
}

/// Whether the terminal shows more than ASCII: no locale says that it does not.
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

/// Columns of the terminal: what it says, else `COLUMNS`, else 80.
pub fn columns() -> usize {
    let asked = rustix::termios::tcgetwinsize(std::io::stdout())
        .or_else(|_| rustix::termios::tcgetwinsize(std::io::stderr()))
        .map_or(0, |size| usize::from(size.ws_col));
    let told = || {
        let text = std::env::var("COLUMNS").ok()?;
        text.parse().ok().filter(|n| *n > 0)
    };
    if asked > 0 {
        asked
    } else {
        told().unwrap_or(80)
    }
}

/// States are what the eye looks for: those get a colour.
fn paint(cell: &str) -> Option<&'static str> {
    match cell {
        "HEALTHY" | "COMPLETED" | "ok" => Some("\x1b[32m"),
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
