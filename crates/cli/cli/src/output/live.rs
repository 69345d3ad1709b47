//! Progress display: a redrawn bar on a terminal, or one log line per update when piped.

use std::io::Write;
use std::time::{Duration, Instant};

use prism_types::Millis;

use super::{columns, human, text, utf8};

/// A snapshot of progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Total number of items.
    pub total: u64,
    /// Number finished, with any outcome.
    pub done: u64,
    /// Number currently running.
    pub running: u64,
    /// Number that failed.
    pub failed: u64,
    /// Number that were cancelled.
    pub cancelled: u64,
    /// A sweep's best result so far, such as `best accuracy=0.9667 at lr=0.03`.
    pub best: Option<String>,
    /// The state or reason to show while there is no progress.
    pub note: Option<String>,
}

/// Minimum interval between log lines, so that the log of a long run stays readable.
const LOG_LINE_INTERVAL: Duration = Duration::from_secs(2);

/// Draws progress on standard error.
#[derive(Debug)]
pub struct LiveProgress {
    terminal: bool,
    started: Instant,
    initial_done: Option<u64>,
    last: Option<(Instant, Progress)>,
    lines: usize,
}

impl LiveProgress {
    /// Nothing is drawn before the first [`LiveProgress::show`].
    pub fn new(terminal: bool) -> Self {
        Self {
            terminal,
            started: Instant::now(),
            initial_done: None,
            last: None,
            lines: 0,
        }
    }

    /// Displays the current progress.
    pub fn show(&mut self, p: &Progress) {
        let initial_done = *self.initial_done.get_or_insert(p.done);
        let elapsed = self.started.elapsed();
        if self.terminal {
            let mut lines = bar(p, initial_done, elapsed, columns());
            if !utf8() {
                lines.iter_mut().for_each(|l| *l = ascii(l));
            }
            self.redraw(&lines);
            return;
        }
        let due = match &self.last {
            None => true,
            Some((_, before)) if before == p => false,
            Some((at, before)) => {
                at.elapsed() >= LOG_LINE_INTERVAL
                    || (p.done == 0 && before.note.is_none() && p.note.is_some())
                    || (p.done == p.total && before.done != p.done)
            }
        };
        if due {
            self.last = Some((Instant::now(), p.clone()));
            let _ = writeln!(
                crate::stdio::stderr(),
                "{}",
                log_line(p, initial_done, elapsed)
            );
        }
    }

    /// Displays a line of text instead of a bar.
    pub fn show_text(&mut self, line: &str) {
        let line = text::escape(line);
        if self.terminal {
            self.redraw(&[text::fit(&line, columns().saturating_sub(1))]);
        } else if self.last.as_ref().is_none_or(|(at, before)| {
            before.note.as_ref() != Some(&line) && at.elapsed() >= LOG_LINE_INTERVAL
        }) {
            let _ = writeln!(crate::stdio::stderr(), "{line}");
            self.last = Some((
                Instant::now(),
                Progress {
                    note: Some(line),
                    ..Progress::default()
                },
            ));
        }
    }

    /// Displays these lines on a terminal, instead of a bar. They must be escaped.
    pub fn show_lines(&mut self, lines: &[String]) {
        let fit = |line: &String| match text::fit(line, columns().saturating_sub(1)) {
            line if utf8() => line,
            line => ascii(&line),
        };
        self.redraw(&Vec::from_iter(lines.iter().map(fit)));
    }

    /// Erases the progress display, so that other text can follow.
    pub fn clear(&mut self) {
        if self.lines > 0 {
            let _ = write!(crate::stdio::stderr(), "\x1b[{}F\x1b[J", self.lines);
            self.lines = 0;
        }
    }

    fn redraw(&mut self, lines: &[String]) {
        let mut out = String::new();
        if self.lines > 0 {
            out.push_str(&format!("\x1b[{}F", self.lines));
        }
        for line in lines {
            out.push_str("\x1b[2K");
            out.push_str(line);
            out.push('\n');
        }
        out.push_str("\x1b[J");
        self.lines = lines.len();
        let _ = crate::stdio::stderr().write_all(out.as_bytes());
    }
}

impl Drop for LiveProgress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Converts a bar for terminals that only support ASCII.
fn ascii(line: &str) -> String {
    let to_ascii = |c| match c {
        '█' => '#',
        '▒' => '=',
        '·' => '.',
        '…' => '~',
        other => other,
    };
    line.chars().map(to_ascii).collect()
}

/// Estimates the remaining time from the average rate. Work finished before the display started is
/// excluded from the rate.
fn time_remaining(p: &Progress, initial_done: u64, elapsed: Duration) -> Option<Duration> {
    let done = p.done.checked_sub(initial_done).filter(|n| *n > 0)?;
    let rest = p.total.saturating_sub(p.done);
    let secs_per_item = elapsed.as_secs_f64() / done as f64;
    Duration::try_from_secs_f64(secs_per_item * rest as f64).ok()
}

fn rounded(d: Duration) -> String {
    match d.as_secs() {
        0 => "1s".to_owned(),
        s => human::duration(Millis(s.saturating_mul(1000))),
    }
}

fn counts(p: &Progress) -> String {
    let ran = p.done.saturating_sub(p.cancelled);
    let mut out = format!("{}/{}", human::count(ran), human::count(p.total));
    if p.running > 0 {
        out.push_str(&format!(", {} running", human::count(p.running)));
    }
    if p.failed > 0 {
        out.push_str(&format!(", {} failed", human::count(p.failed)));
    }
    if p.cancelled > 0 {
        out.push_str(&format!(", {} cancelled", human::count(p.cancelled)));
    }
    out
}

fn log_line(p: &Progress, initial_done: u64, elapsed: Duration) -> String {
    let mut parts = vec![counts(p)];
    parts.extend(p.best.as_deref().map(text::escape));
    parts.extend(p.note.as_deref().map(text::escape));
    if elapsed.as_secs() > 0 {
        parts.push(format!("{} elapsed", rounded(elapsed)));
        if let Some(eta) = time_remaining(p, initial_done, elapsed).filter(|_| p.done < p.total) {
            parts.push(format!("about {} left", rounded(eta)));
        }
    }
    parts.join("; ")
}

fn bar(p: &Progress, initial_done: u64, elapsed: Duration, columns: usize) -> Vec<String> {
    let mut tail = format!(" {}", counts(p));
    // There is no meaningful rate during the first second.
    if elapsed.as_secs() > 0 {
        tail.push_str(&format!("  {}", rounded(elapsed)));
        if let Some(eta) = time_remaining(p, initial_done, elapsed).filter(|_| p.done < p.total) {
            tail.push_str(&format!(", about {} left", rounded(eta)));
        }
    }
    // The last column stays free: some terminals wrap when it is written.
    let bar_width = columns.saturating_sub(text::width(&tail) + 3).min(40);
    let cells = |n: u64| {
        let filled = u128::from(n) * bar_width as u128 / u128::from(p.total.max(1));
        usize::try_from(filled).unwrap_or(bar_width).min(bar_width)
    };
    let done = cells(p.done);
    let running = cells(p.done.saturating_add(p.running)).saturating_sub(done);
    let mut first_line = String::new();
    if bar_width >= 4 {
        first_line = format!(
            "[{}{}{}]",
            "█".repeat(done),
            "▒".repeat(running),
            "·".repeat(bar_width - done - running)
        );
    }
    first_line.push_str(&tail);
    let fit = |s: &str| text::fit(s, columns.saturating_sub(1));
    let mut lines = vec![fit(&first_line)];
    let more = [p.best.as_deref(), p.note.as_deref()];
    lines.extend(
        more.into_iter()
            .flatten()
            .map(|s| fit(&format!("  {}", text::escape(s)))),
    );
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn half_done() -> Progress {
        Progress {
            total: 24,
            done: 12,
            running: 4,
            failed: 1,
            cancelled: 0,
            best: Some("best accuracy=0.9667 at lr=0.03 hidden=32\x1b[2J".into()),
            note: None,
        }
    }

    #[test]
    fn a_plain_line_includes_every_field() {
        assert_eq!(
            log_line(&half_done(), 0, Duration::from_secs(12)),
            "12/24, 4 running, 1 failed; best accuracy=0.9667 at lr=0.03 hidden=32\\x1b[2J; \
             12s elapsed; about 12s left"
        );
        let done = Progress {
            total: 3,
            done: 3,
            ..Progress::default()
        };
        assert_eq!(
            log_line(&done, 0, Duration::from_secs(65)),
            "3/3; 1m05s elapsed"
        );
    }

    #[test]
    fn the_estimate_ignores_work_done_before_the_display_started() {
        assert_eq!(
            time_remaining(&half_done(), 12, Duration::from_secs(9)),
            None
        );
        assert_eq!(
            time_remaining(&half_done(), 6, Duration::from_secs(6)),
            Some(Duration::from_secs(12))
        );
    }

    #[test]
    fn a_bar_fits_any_terminal() {
        for columns in 1..200 {
            for line in bar(&half_done(), 0, Duration::from_secs(3), columns) {
                assert!(text::width(&line) < columns.max(2), "{columns}: {line}");
                assert!(!line.contains('\x1b'));
            }
        }
        let lines = bar(&half_done(), 0, Duration::from_secs(3), 80);
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("[████"), "{}", lines[0]);
        assert!(
            lines[0].ends_with(" 12/24, 4 running, 1 failed  3s, about 3s left"),
            "{}",
            lines[0]
        );
        assert!(ascii(&lines[0]).is_ascii());
        let huge = Progress {
            total: 0,
            done: u64::MAX,
            running: u64::MAX,
            ..half_done()
        };
        assert!(!bar(&huge, 0, Duration::from_secs(3), 80).is_empty());
    }
}
