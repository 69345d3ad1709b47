//! Records which numbered writes were acknowledged, and checks the stored data against them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The writes to one table or directory. A number is never retried, so a failed write may be stored or missing.
#[derive(Debug, Default)]
pub struct Ledger {
    attempts: AtomicU64,
    acknowledged: Mutex<Vec<u64>>,
}

impl Ledger {
    /// Calls `store` with a new number and its content, and records the write if it succeeds.
    ///
    /// # Errors
    /// Returns the error of `store`.
    pub fn write<E>(&self, store: impl FnOnce(u64, &str) -> Result<(), E>) -> Result<(), E> {
        let number = self.attempts.fetch_add(1, Ordering::Relaxed);
        store(number, &content(number))?;
        self.acknowledged.lock().push(number);
        Ok(())
    }

    /// Returns the acknowledged numbers. While writes continue, call this before reading the stored data.
    pub fn acknowledged(&self) -> Vec<u64> {
        self.acknowledged.lock().clone()
    }

    /// Counts the acknowledged writes.
    pub fn count(&self) -> usize {
        self.acknowledged.lock().len()
    }
}

fn content(number: u64) -> String {
    format!("{:016x}", (!number).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// A difference between the acknowledged writes and the stored data.
#[derive(Debug, PartialEq, Eq)]
pub enum DataViolation {
    /// These acknowledged writes are missing.
    Lost(Vec<u64>),
    /// This acknowledged write has the wrong content.
    Corrupted(u64),
    /// This write is stored more than once.
    Duplicated(u64),
}

impl fmt::Display for DataViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost(numbers) => {
                let first = &numbers[..numbers.len().min(10)];
                write!(
                    f,
                    "{} acknowledged writes are lost, starting with {first:?}",
                    numbers.len()
                )
            }
            Self::Corrupted(number) => write!(f, "write {number} has the wrong content"),
            Self::Duplicated(number) => write!(f, "write {number} is stored twice"),
        }
    }
}

impl std::error::Error for DataViolation {}

/// Checks that each acknowledged write is stored once and intact.
///
/// # Errors
/// Returns the first violation.
pub fn check(acknowledged: &[u64], stored: &[(u64, String)]) -> Result<(), DataViolation> {
    let mut by_number = BTreeMap::new();
    for (number, text) in stored {
        if by_number.insert(*number, text).is_some() {
            return Err(DataViolation::Duplicated(*number));
        }
    }
    let mut lost = Vec::new();
    for &number in acknowledged {
        match by_number.get(&number) {
            None => lost.push(number),
            Some(text) if **text != content(number) => {
                return Err(DataViolation::Corrupted(number));
            }
            Some(_) => {}
        }
    }
    match lost.is_empty() {
        true => Ok(()),
        false => Err(DataViolation::Lost(lost)),
    }
}
