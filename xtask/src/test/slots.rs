//! A first-come, first-served limit on the number of tests that run at once.

use parking_lot::{Condvar, Mutex};

/// A fair counting semaphore.
pub struct TestSlots {
    /// How many tests may run at once.
    pub capacity: usize,
    tickets: Mutex<Tickets>,
    released: Condvar,
}

#[derive(Default)]
struct Tickets {
    issued: usize,
    returned: usize,
}

impl TestSlots {
    /// Sizes the limit for this machine. Most tests wait more than they compute, so it exceeds the CPU count.
    pub fn for_host() -> Self {
        Self::new((Self::per_cpu().capacity + 3).min(16))
    }

    /// One slot for each CPU.
    pub fn per_cpu() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, usize::from))
    }

    fn new(capacity: usize) -> Self {
        Self {
            capacity,
            tickets: Mutex::default(),
            released: Condvar::new(),
        }
    }

    /// Waits for a free slot and holds it while `work` runs.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let lock = || self.tickets.lock();
        let mut tickets = lock();
        tickets.issued += 1;
        let ticket = tickets.issued;
        self.released
            .wait_while(&mut tickets, |t| ticket > t.returned + self.capacity);
        drop(tickets);
        let result = work();
        lock().returned += 1;
        self.released.notify_all();
        result
    }
}
