//! The leader's clock. It advances monotonically and follows a wall-clock jump only through
//! [`prism_state::ClusterCommand::StepClock`], which also shifts the stored deadlines. Leases use steady
//! time, which never jumps.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use prism_state::State;
use prism_types::{Millis, TimeMs};

/// A smaller difference to the time of day is left alone, in milliseconds.
const TOLERANCE: u64 = 2_000;
/// 2025-01-01. A clock that says less was never set, as on a computer without a battery.
const PLAUSIBLE: TimeMs = TimeMs(1_735_689_600_000);

/// The clock of one leader.
#[derive(Debug)]
pub struct Clock {
    base: TimeMs,
    from: Instant,
    /// The sum of the steps so far.
    stepped: AtomicI64,
    /// How far the time in ids is ahead of the steady one; never shrinks.
    ids_ahead: AtomicI64,
}

fn time_of_day() -> TimeMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    TimeMs(since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
}

impl Clock {
    /// Starts at the time of day; at the latest time in the state if that is hardly later, or the machine does not know the time.
    pub fn start(state: &State) -> Self {
        let (wall, latest) = (time_of_day(), state.latest_time());
        let base = match wall < PLAUSIBLE || latest.since(wall).0 < TOLERANCE {
            true => wall.max(latest),
            false => wall,
        };
        Self {
            base,
            from: Instant::now(),
            stepped: AtomicI64::new(0),
            ids_ahead: AtomicI64::new(state.latest_id_time().since(base).0.cast_signed()),
        }
    }

    /// Now.
    pub fn now(&self) -> TimeMs {
        self.shown(self.steady())
    }

    /// Now, as if the time of day had never been set since the start.
    pub(crate) fn steady(&self) -> TimeMs {
        let passed = u64::try_from(self.from.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.base.after(Millis(passed))
    }

    /// The time of day of a steady time.
    pub(crate) fn shown(&self, steady: TimeMs) -> TimeMs {
        steady.stepped(self.stepped.load(Ordering::Relaxed))
    }

    /// The time in new ids, which never goes back.
    pub(crate) fn for_ids(&self) -> TimeMs {
        self.steady()
            .stepped(self.ids_ahead.load(Ordering::Relaxed))
    }

    /// Goes to the time of day if that is another one; answers by how many milliseconds.
    pub(crate) fn follow(&self) -> Option<i64> {
        // Between two readings, for this thread may be held up at any moment.
        let (before, wall, after) = (self.now(), time_of_day(), self.now());
        let by = wall.since(after).0.cast_signed() - before.since(wall).0.cast_signed();
        if by.unsigned_abs() < TOLERANCE || wall < PLAUSIBLE {
            return None;
        }
        let stepped = self.stepped.fetch_add(by, Ordering::Relaxed) + by;
        self.ids_ahead.fetch_max(stepped, Ordering::Relaxed);
        Some(by)
    }
}
