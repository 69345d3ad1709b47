//! Reports tasks that completed without a result, which are easy to miss in a long list.

use serde_json::Value;

use crate::output::{CliOutput, Format, human};

/// So many are named.
const NAMED: usize = 5;

/// Counts them while results pass by.
#[derive(Debug, Default)]
pub struct MissingResults {
    with: u64,
    without: u64,
    first: Vec<String>,
}

impl MissingResults {
    /// Takes a line of a job's results.
    pub fn see(&mut self, task: &Value) {
        if task["status"] != "COMPLETED" {
            return;
        }
        if !task["result"].is_null() {
            self.with += 1;
            return;
        }
        self.without += 1;
        if self.first.len() < NAMED {
            self.first.push(task["index"].to_string());
        }
    }

    /// Says so, if there are any.
    pub fn tell(&self, job: &str, out: &CliOutput) {
        // A table has their last lines.
        if self.with == 0 && self.without > 0 && out.format != Format::Table {
            out.note(&format!("no task has a result (a JSON object on standard output); see their output with: prismctl job logs {job} --all"));
        }
        if let (1.., Some(first)) = (self.with, self.first.first()) {
            let more = if self.without > NAMED as u64 {
                " and more"
            } else {
                ""
            };
            out.note(&format!(
                "{} completed without a result ({}{more}); see why: prismctl explain {job}.{first}",
                human::plural(self.without, "task"),
                self.first.join(", ")
            ));
        }
    }
}
