//! The format of a meter's journal, which the meter writes and the hub reads.
//!
//! A journal is a series of files `DIRECTORY/METER.SEGMENT.jsonl`, with segments counted from 0.
//! Each line is a [`JournalEntry`]. The meter holds a lock on the segment that it writes, and
//! creates and locks the next before it releases that. A journal without a lock is therefore final.

use prism_types::model::{ModelCall, ModelSpend, Reservation};
use serde::{Deserialize, Serialize};

use crate::MeterIdentity;

/// The meter starts a new segment once the current one has this size.
pub const SEGMENT_BYTES: u64 = 1 << 20;

/// One line of a journal. A crash can leave a partial last line, which readers skip.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalEntry {
    /// Starts each segment, so that the newest one alone gives the meter's state.
    Header {
        /// The run.
        identity: MeterIdentity,
        /// The totals so far.
        spent: ModelSpend,
        /// The calls that were sent and have not finished.
        sent: Vec<(u64, Reservation)>,
    },
    /// Precedes sending a call. If the call never finishes, it may have used its reservation.
    Sent(u64, Reservation),
    /// A finished or refused call, and the totals that include it.
    Finished(Box<ModelCall>, ModelSpend),
}
