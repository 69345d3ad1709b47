//! One value in a dashboard table or key-value list: text, a link, a badge, a progress bar or a button.

use std::ops::Range;

use askama::Template;
use askama::filters::HtmlSafe;
use prism_types::TimeMs;

use super::{Action, Badge, Tone};
use crate::{PageContext, format};

/// Minimum width of a bar segment in percent, so that one failure among thousands stays visible.
const SEGMENT_MIN: f64 = 2.0;

#[derive(Clone, Debug, Default, Template)]
#[template(path = "ui/cell.html")]
pub(crate) struct Cell {
    text: String,
    is_code: bool,
    tooltip: Option<String>,
    href: Option<String>,
    tone: Option<Tone>,
    note: String,
    bar: Option<Vec<Segment>>,
    badge: Option<Badge>,
    action: Option<Box<Action>>,
}

/// A part of a bar, in percent.
#[derive(Clone, Debug)]
struct Segment {
    tone: Tone,
    start: f64,
    width: f64,
}

impl HtmlSafe for Cell {}

impl Cell {
    pub(crate) fn text(text: impl ToString) -> Self {
        Self {
            text: text.to_string(),
            ..Self::default()
        }
    }

    pub(crate) fn code(text: impl ToString) -> Self {
        Self {
            is_code: true,
            ..Self::text(text)
        }
    }

    pub(crate) fn link(label: impl ToString, href: String) -> Self {
        Self::text(label).href(href)
    }

    pub(crate) fn state(state: impl ToString) -> Self {
        Self::badge(Badge::state(state))
    }

    pub(crate) fn badge(badge: Badge) -> Self {
        Self {
            badge: Some(badge),
            ..Self::default()
        }
    }

    pub(crate) fn action(action: Action) -> Self {
        Self {
            action: Some(Box::new(action)),
            ..Self::default()
        }
    }

    pub(crate) fn count(count: u64) -> Self {
        Self::text(format::count(count))
    }

    pub(crate) fn optional(text: Option<impl ToString>) -> Self {
        text.map_or_else(Self::empty, Self::text)
    }

    pub(crate) fn empty() -> Self {
        Self::text("–").tone(Tone::Muted)
    }

    pub(crate) fn time(cx: &PageContext, at: impl Into<Option<TimeMs>>) -> Self {
        Self::optional(at.into().map(|at| cx.time(at)))
    }

    /// A relative time, with the exact one as its tooltip.
    pub(crate) fn ago(cx: &PageContext, at: impl Into<Option<TimeMs>>) -> Self {
        at.into().map_or_else(Self::empty, |at| Self {
            tooltip: Some(format!("{} {}", cx.time(at), cx.time_zone())),
            ..Self::text(cx.ago(at))
        })
    }

    pub(crate) fn meter(used: u64, total: u64, label: impl ToString) -> Self {
        let tone = if used > total {
            Tone::Warning
        } else {
            Tone::Active
        };
        Self::progress(&[(tone, used)], total, label)
    }

    /// A stacked bar. The label must give the numbers, because screen readers skip the bar.
    pub(crate) fn progress(parts: &[(Tone, u64)], total: u64, label: impl ToString) -> Self {
        Self {
            bar: Some(segments(parts, total)),
            ..Self::text(label)
        }
    }

    /// A bar that marks `range` on an axis from 0 to `total`.
    pub(crate) fn interval(tone: Tone, range: Range<u64>, total: u64) -> Self {
        let percent = |at: u64| (at as f64 * 1_000.0 / total.max(1) as f64).round() / 10.0;
        let width = percent(range.end.saturating_sub(range.start)).max(SEGMENT_MIN);
        let start = percent(range.start).min(100.0 - width);
        Self {
            bar: Some(vec![Segment { tone, start, width }]),
            ..Self::default()
        }
    }

    pub(crate) fn href(mut self, href: String) -> Self {
        self.href = Some(href);
        self
    }

    /// Leaves only the text of a link to a section that the user may not see. Tables do this for
    /// their cells.
    pub(crate) fn checked(mut self, cx: &PageContext) -> Self {
        self.href = self.href.filter(|href| super::is_reachable(cx, href));
        self
    }

    pub(crate) fn tone(mut self, tone: Tone) -> Self {
        self.tone = Some(tone);
        self
    }

    /// Adds muted text after the value.
    pub(crate) fn note(mut self, note: impl ToString) -> Self {
        self.note = note.to_string();
        self
    }
}

fn segments(parts: &[(Tone, u64)], total: u64) -> Vec<Segment> {
    let percent = |count: u64| (count as f64 * 100.0 / total.max(1) as f64).max(SEGMENT_MIN);
    let shown = parts.iter().filter(|(_, count)| *count > 0);
    let sum: f64 = shown.clone().map(|(_, count)| percent(*count)).sum();
    let scale = 100.0 / sum.max(100.0);
    let mut segments = Vec::new();
    let mut end = 0.0_f64;
    for &(tone, count) in shown {
        let start = end.round();
        end += percent(count) * scale;
        segments.push(Segment {
            tone,
            start,
            width: end.round() - start,
        });
    }
    segments
}
