//! Sends the messages of agent types' schedules. A message commits with the next due time, so a new
//! leader neither repeats nor loses it.

use std::sync::Arc;

use prism_types::{AgentId, Reason, TimeMs};

use super::{Draft, Result, reject};
use crate::{AgentName, AgentType, Payload, ScheduleFiring, Text};

const SUBJECT: &str = "schedule";

/// Formats a time as `2027-01-03T09:00:00Z`, which is also a valid key.
fn timestamp(time: TimeMs) -> String {
    time.utc().replace(' ', "T")
}

impl Draft<'_> {
    pub fn fire_schedule(&mut self, firing: &ScheduleFiring) {
        let Some(record) = self.agent_type(&firing.namespace, &firing.name) else {
            return;
        };
        let mut record = Arc::unwrap_or_clone(record);
        let prefix = record.prefix();
        let Some(schedule) = &mut record.schedule else {
            return;
        };
        schedule.next_due = firing.next;
        schedule.last_due = Some(firing.due);
        schedule.error = None;
        if schedule.key.as_deref() == Some("*") {
            // Restarting a broadcast that is still under way would starve the last agents.
            schedule.cursor.get_or_insert(prefix);
        } else {
            let own = timestamp(firing.due);
            let name = format!("{prefix}{}", schedule.key.as_deref().unwrap_or(&own));
            let sent = self.send_to_key(firing, &name);
            schedule.error = sent.err().map(|error| error.message.into());
        }
        self.put_type(record);
    }

    fn send_to_key(&mut self, firing: &ScheduleFiring, name: &str) -> Result<()> {
        let (namespace, name) = (&firing.namespace, name.parse::<AgentName>()?);
        if !firing.may_create && self.table.named(namespace, &name).is_none() {
            return reject(
                Reason::LimitReached,
                format!("the agent quota of namespace {namespace} does not allow {name}"),
            );
        }
        let id = self.find_or_create(namespace, &name)?;
        self.send_due(id, firing.due)
    }

    pub fn continue_broadcasts(&mut self) {
        for stored in self.table.ready_broadcasts() {
            if self.is_full() {
                return;
            }
            if let Some(record) = self.agent_type(&stored.namespace, &stored.name) {
                let mut record = Arc::unwrap_or_clone(record);
                self.continue_broadcast(&mut record);
                self.put_type(record);
            }
        }
    }

    fn continue_broadcast(&mut self, record: &mut AgentType) {
        let Some(mut schedule) = record.schedule.clone() else {
            return;
        };
        let (Some(after), Some(due)) = (schedule.cursor.take(), schedule.last_due) else {
            return;
        };
        schedule.cursor = self.visit_members(record, &after, &mut |draft, id| {
            if draft.agent(id).gets_broadcasts()
                && let Err(error) = draft.send_due(id, due)
            {
                schedule.error = Some(error.message.into());
            }
        });
        record.schedule = Some(schedule);
    }

    /// Skips an agent that has not read the previous message.
    fn send_due(&mut self, id: AgentId, due: TimeMs) -> Result<()> {
        let subject = Text::from(SUBJECT);
        if self.oldest_message(id, Some(&subject)).is_none() {
            let body = Payload::of(&format!(r#"{{"due":"{}"}}"#, timestamp(due)));
            self.post(id, None, Some(&subject), &body, None)?;
        }
        Ok(())
    }
}
