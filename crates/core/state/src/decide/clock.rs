//! Handles system clock jumps by shifting stored deadlines. Past timestamps are unchanged.

use prism_types::{Millis, TimeMs};

use super::draft::ChangeBuilder;
use crate::area::{CLOCK_ORDER, areas};
use crate::{Reply, Subject};

#[derive(Clone, Copy)]
pub(crate) enum ClockStep {
    /// The clock jumped by this many milliseconds.
    By(i64),
    /// A new leader's clock may be behind the previous leader's by an unknown amount. No wait may
    /// become longer than it originally was.
    NewLeader,
}

impl ClockStep {
    /// The milliseconds by which to move a record whose latest timestamp is `latest`.
    pub fn shift(self, latest: TimeMs, now: TimeMs) -> i64 {
        match self {
            Self::By(by) => by,
            Self::NewLeader => -latest.since(now).0.cast_signed(),
        }
    }
}

pub(crate) fn bound_waits(d: &mut ChangeBuilder<'_>) {
    areas(CLOCK_ORDER).for_each(|area| area.step_clock(d, ClockStep::NewLeader));
}

pub(crate) fn step(d: &mut ChangeBuilder<'_>, by: i64) -> Reply {
    areas(CLOCK_ORDER).for_each(|area| area.step_clock(d, ClockStep::By(by)));
    let direction = if by < 0 { "back" } else { "forward" };
    let amount = Millis((by.unsigned_abs() + 500) / 1_000 * 1_000);
    let message = format!(
        "the system clock jumped {direction} by {amount}; deadlines were adjusted to keep their remaining time"
    );
    d.event("cluster.clock_stepped", Subject::Cluster, None, message);
    Reply::Ok
}
