//! Coloured badges that show resource states in the dashboard.

use askama::Template;
use askama::filters::HtmlSafe;

use crate::format;

/// A semantic colour, such as good or warning. Displays as its CSS class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Active,
    Warning,
    Bad,
    Muted,
}

impl Tone {
    /// Returns the colour for a state of any API resource, so that it is the same on all pages.
    pub(crate) fn of_state(state: &str) -> Self {
        match state.to_ascii_uppercase().as_str() {
            "AVAILABLE" | "CACHED" | "COMPLETE" | "COMPLETED" | "DONE" | "HEALTHY" | "READY" => {
                Self::Good
            }
            "ASSIGNED" | "FETCHING" | "HOOK" | "ROLLING" | "RUNNING" | "STARTING" | "UPDATING" => {
                Self::Active
            }
            "CORDONED"
            | "DEGRADED"
            | "DISCONNECTED"
            | "DRAINING"
            | "PARKED"
            | "PARTIALLY_COMPLETED"
            | "PAUSED"
            | "REMOVING"
            | "RESTARTING"
            | "RETRYING"
            | "ROLLED_BACK"
            | "ROLLING_BACK"
            | "SUSPECT"
            | "WARNING" => Self::Warning,
            "CRITICAL" | "FAILED" | "HALTED" | "LOST" | "OFFLINE" | "REFUSED" | "UNHEALTHY" => {
                Self::Bad
            }
            _ => Self::Muted,
        }
    }
}

impl std::fmt::Display for Tone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Good => "good",
            Self::Active => "active",
            Self::Warning => "warning",
            Self::Bad => "bad",
            Self::Muted => "muted",
        })
    }
}

/// A coloured label that shows a state.
#[derive(Clone, Debug, Template)]
#[template(path = "ui/badge.html")]
pub(crate) struct Badge {
    label: String,
    tone: Tone,
    state: Option<String>,
}

impl HtmlSafe for Badge {}

impl Badge {
    pub(crate) fn new(label: impl ToString, tone: Tone) -> Self {
        Self {
            label: label.to_string(),
            tone,
            state: None,
        }
    }

    pub(crate) fn state(state: impl ToString) -> Self {
        let state = state.to_string();
        Self {
            label: format::state(&state),
            tone: Tone::of_state(&state),
            state: Some(state),
        }
    }
}
