//! Stores a job's task states in blocks of 512 cells, one cell per task. A block is always replaced
//! whole, and a missing block means that its tasks are in their initial state. Finished blocks are
//! run-length encoded, so a finished job with a million tasks takes kilobytes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Cell;

/// Number of tasks per block.
pub const BLOCK: u32 = 512;

/// Maximum number of runs for which run-length encoding is smaller than plain cells and just as fast.
const PACKED_MAX: usize = 64;

/// A run of equal cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    len: u16,
    cell: Cell,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Cells {
    Plain(Arc<[Cell]>),
    Packed(Arc<[Run]>),
}

/// The states of up to 512 consecutive tasks of a job. Block `n` starts at task `n * 512`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    #[doc(hidden)]
    pub cells: Cells,
    /// Sequence number of the next batch of results of this block.
    pub(crate) results: u32,
}

/// The stored, run-length encoded form of a block.
#[derive(Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct StoredBlock {
    pub results: u32,
    pub runs: Vec<Run>,
}

impl Block {
    /// Creates a block, run-length encoded if all its tasks have finished and it has few enough runs.
    #[doc(hidden)]
    pub fn new(cells: &[Cell], results: u32) -> Self {
        let finished = cells.iter().all(|c| c.state.is_final());
        let packed = finished.then(|| encode_runs(cells, PACKED_MAX)).flatten();
        Self {
            cells: packed.map_or_else(
                || Cells::Plain(cells.into()),
                |runs| Cells::Packed(runs.into()),
            ),
            results,
        }
    }

    /// Number of tasks in the block.
    pub fn len(&self) -> usize {
        match &self.cells {
            Cells::Plain(cells) => cells.len(),
            Cells::Packed(runs) => runs.iter().map(|r| usize::from(r.len)).sum(),
        }
    }

    /// Whether the block has no tasks. Never true for a stored block.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The cell at `offset`.
    pub fn get(&self, offset: usize) -> Option<Cell> {
        match &self.cells {
            Cells::Plain(cells) => cells.get(offset).copied(),
            Cells::Packed(runs) => {
                let mut left = offset;
                runs.iter().find_map(|run| {
                    let len = usize::from(run.len);
                    if left < len {
                        return Some(run.cell);
                    }
                    left -= len;
                    None
                })
            }
        }
    }

    /// Every cell, in order.
    pub fn to_vec(&self) -> Vec<Cell> {
        match &self.cells {
            Cells::Plain(cells) => cells.to_vec(),
            Cells::Packed(runs) => decode_runs(runs),
        }
    }

    #[doc(hidden)]
    pub fn to_stored(&self) -> StoredBlock {
        let runs = match &self.cells {
            Cells::Packed(runs) => runs.to_vec(),
            Cells::Plain(cells) => encode_runs(cells, usize::MAX).unwrap_or_default(),
        };
        StoredBlock {
            results: self.results,
            runs,
        }
    }

    #[doc(hidden)]
    pub fn from_stored(stored: &StoredBlock) -> Self {
        Self::new(&decode_runs(&stored.runs), stored.results)
    }
}

impl StoredBlock {
    /// Number of cells after decoding. Check it before decoding, because stored bytes may be corrupt.
    pub(crate) fn count(&self) -> u64 {
        self.runs.iter().map(|r| u64::from(r.len)).sum()
    }
}

fn decode_runs(runs: &[Run]) -> Vec<Cell> {
    let mut cells = Vec::with_capacity(BLOCK as usize);
    for run in runs {
        cells.resize(cells.len() + usize::from(run.len), run.cell);
    }
    cells
}

/// The cells as runs, or `None` if there are more than `max`.
fn encode_runs(cells: &[Cell], max: usize) -> Option<Vec<Run>> {
    let mut runs: Vec<Run> = Vec::new();
    for cell in cells {
        let full = runs.len() == max;
        match runs.last_mut() {
            Some(run) if run.cell == *cell => run.len += 1,
            _ if full => return None,
            _ => runs.push(Run {
                len: 1,
                cell: *cell,
            }),
        }
    }
    Some(runs)
}
