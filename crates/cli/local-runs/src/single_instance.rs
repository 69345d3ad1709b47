//! Enforces `single_instance` across local runs, each of which has its own node. Runs with the same name
//! start in arrival order.

use std::fs::File;
use std::time::Duration;

use prism_spec::JobSpec;

use crate::LocalError;
use crate::backend;
use crate::directory::RunDir;

/// File with a line for each queue that a run has joined: its ticket number and the queue's name.
pub(crate) const TICKET_FILE: &str = "ticket";
/// Interval between checks for earlier runs finishing.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A run's position in the queue for its name. A run without `single_instance` has no predecessors.
#[derive(Debug, Default)]
pub struct RunTicket {
    /// The earlier runs, each with its queue and number.
    ahead: Vec<(String, u64, RunDir)>,
    /// Held until the job has an ID. Fencing tokens derive from IDs and must follow queue order.
    queue_lock: Option<File>,
}

impl RunTicket {
    /// Whether all earlier runs have finished.
    pub fn is_first(&mut self) -> bool {
        // A killed run's tasks continue until their lease expires. A restarted run gets a later number.
        self.ahead.retain(|(queue, number, other)| {
            other.ticket_number(queue) == Some(*number)
                && (other.is_running() || backend::has_running_work(&other.data()))
        });
        self.ahead.is_empty()
    }

    /// Releases the queue lock so that later runs can enqueue.
    pub fn unlock_queue(&mut self) {
        self.queue_lock = None;
    }

    /// Waits until all earlier runs have finished.
    pub async fn wait(&mut self, report: impl Fn(&str)) {
        self.unlock_queue();
        if !self.is_first() {
            report("waiting for an earlier run with the same name (single_instance)");
        }
        while !self.is_first() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl RunDir {
    /// Joins the end of the queue for the name of each job that sets `single_instance`. A pipeline
    /// joins all its queues at once, so that two pipelines cannot wait for each other.
    ///
    /// # Errors
    /// Fails if the ticket cannot be written.
    pub fn enqueue<'a>(
        &self,
        specs: impl Iterator<Item = &'a JobSpec>,
    ) -> Result<RunTicket, LocalError> {
        let single = specs.filter(|spec| spec.single_instance);
        let queues = Vec::from_iter(single.map(|spec| format!("{}/{}", spec.namespace, spec.name)));
        if queues.is_empty() {
            return Ok(RunTicket::default());
        }
        let fail = |e| self.fail("mark", &e);
        let queue_lock = File::create(self.root.join("ticket.lock")).map_err(fail)?;
        queue_lock.lock().map_err(fail)?;
        let mut others = Self::all();
        others.retain(|run_dir| run_dir.dir != self.dir);
        let (mut ahead, mut lines) = (Vec::new(), Vec::new());
        for queue in queues {
            let mut next_number = 0;
            for other in &others {
                if let Some(number) = other.ticket_number(&queue) {
                    next_number = next_number.max(number + 1);
                    ahead.push((queue.clone(), number, other.clone()));
                }
            }
            lines.push(format!("{next_number} {queue}"));
        }
        std::fs::write(self.dir.join(TICKET_FILE), lines.join("\n")).map_err(fail)?;
        Ok(RunTicket {
            ahead,
            queue_lock: Some(queue_lock),
        })
    }

    fn ticket_number(&self, queue: &str) -> Option<u64> {
        let text = std::fs::read_to_string(self.dir.join(TICKET_FILE)).ok()?;
        let mut tickets = text.lines().filter_map(|line| line.split_once(' '));
        tickets.find(|(_, name)| *name == queue)?.0.parse().ok()
    }
}
