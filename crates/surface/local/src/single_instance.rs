//! Enforces `single_instance` across local runs, each of which has its own node. Runs with the same name
//! start in arrival order.

use std::fs::File;
use std::time::Duration;

use prism_spec::JobSpec;

use crate::LocalError;
use crate::directory::RunDir;

/// Has the number of a run in the queue, and whose queue that is.
pub(crate) const TICKET: &str = "ticket";
/// How often it is looked whether the earlier ones are over.
const LOOK: Duration = Duration::from_millis(200);

/// The place of a run among those of its name. One that may run beside others has nobody ahead.
#[derive(Debug, Default)]
pub struct RunTicket {
    queue: String,
    ahead: Vec<(u64, RunDir)>,
    /// Held until the job has its id: fences are made of ids, and have to be in the order of the queue.
    entrance: Option<File>,
}

impl RunTicket {
    /// Whether no earlier run goes on.
    pub fn has_come(&mut self) -> bool {
        // The tasks of one that was killed go on until their lease ends. One that begins again has a later number.
        self.ahead.retain(|(number, other)| {
            other.number_in(&self.queue) == Some(*number)
                && (other.is_running() || prism_daemon::still_runs(&other.data()))
        });
        self.ahead.is_empty()
    }

    /// Lets later runs into the queue.
    pub fn let_others_in(&mut self) {
        self.entrance = None;
    }

    /// Returns when it has come.
    pub async fn wait(&mut self, tell: impl Fn(&str)) {
        self.let_others_in();
        if !self.has_come() {
            tell("waiting for an earlier run with the same name (single_instance)");
        }
        while !self.has_come() {
            tokio::time::sleep(LOOK).await;
        }
    }
}

impl RunDir {
    /// Takes the last place in the queue of its name, if the job asks for that.
    ///
    /// # Errors
    /// When that cannot be written.
    pub fn enqueue(&self, spec: &JobSpec) -> Result<RunTicket, LocalError> {
        if !spec.single_instance {
            return Ok(RunTicket::default());
        }
        let fail = |e| self.fail("mark", &e);
        let entrance = File::create(self.root.join("ticket.lock")).map_err(fail)?;
        entrance.lock().map_err(fail)?;
        let queue = format!("{}/{}", spec.namespace, spec.name);
        let others = Self::all().into_iter().filter(|home| home.dir != self.dir);
        let ahead: Vec<(u64, Self)> = others
            .filter_map(|home| Some((home.number_in(&queue)?, home)))
            .collect();
        let own = ahead.iter().map(|(number, _)| number + 1).max();
        let text = format!("{} {queue}", own.unwrap_or(0));
        std::fs::write(self.dir.join(TICKET), text).map_err(fail)?;
        Ok(RunTicket {
            queue,
            ahead,
            entrance: Some(entrance),
        })
    }

    fn number_in(&self, queue: &str) -> Option<u64> {
        let text = std::fs::read_to_string(self.dir.join(TICKET)).ok()?;
        let (number, of) = text.split_once(' ')?;
        number.parse().ok().filter(|_| of == queue)
    }
}
