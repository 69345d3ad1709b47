//! A sandbox that takes numbered files, and meets the faults while running, paused or stopped.

use anyhow::{Context, Result};

use crate::ledger::{self, Ledger};
use crate::operator::{Operator, eventually};

/// The state in which a sandbox waits for the next fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SandboxState {
    Running,
    Paused,
    Stopped,
}

impl SandboxState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
        }
    }
}

#[derive(Debug)]
pub struct TestSandbox {
    pub id: String,
    pub state: SandboxState,
    pub ledger: Ledger,
}

impl TestSandbox {
    pub fn create(operator: &Operator, node: &str, state: SandboxState) -> Result<Self> {
        let constraint = format!("--constraint=node.name={node}");
        let id = operator.run(&["sandbox", "create", "--name", state.name(), &constraint])?;
        Ok(Self {
            id: id.trim().to_owned(),
            state,
            ledger: Ledger::default(),
        })
    }

    /// Writes the next file, by an upload and by a command in turn.
    pub fn write(&self, operator: &Operator) -> Result<()> {
        self.ledger.write(|number, content| {
            if number.is_multiple_of(2) {
                let source = operator
                    .place
                    .write(&format!("{}/{number}", self.id), content);
                let destination = format!("{}:{number}", self.id);
                operator.run(&["sandbox", "cp", &source, &destination])?;
            } else {
                self.shell(operator, &format!("printf {content} >{number}"))?;
            }
            Ok(())
        })
    }

    /// Starts or resumes the sandbox if necessary, and checks that it has every acknowledged file.
    pub fn check(&self, operator: &Operator) -> Result<()> {
        let name = self.state.name();
        let acknowledged = self.ledger.acknowledged();
        let listing = eventually(&format!("the files of the {name} sandbox"), || {
            self.wake(operator)?;
            // Status 1 means that there are no files.
            self.shell(operator, "grep -r '' || [ $? = 1 ]")
        })?;
        let parse = |line: &str| {
            let (number, content) = line.split_once(':')?;
            Some((number.parse().ok()?, content.to_owned()))
        };
        let stored: Vec<(u64, String)> = listing.lines().filter_map(parse).collect();
        ledger::check(&acknowledged, &stored).with_context(|| format!("in the {name} sandbox"))
    }

    /// Adds a file and puts the sandbox into its state.
    pub fn prepare(&self, operator: &Operator) -> Result<()> {
        eventually(
            &format!("a write to the {} sandbox", self.state.name()),
            || {
                self.wake(operator)?;
                self.write(operator)?;
                match self.state {
                    SandboxState::Running => Ok(()),
                    SandboxState::Paused => operator.run(&["sandbox", "pause", &self.id]).map(drop),
                    SandboxState::Stopped => operator.run(&["sandbox", "stop", &self.id]).map(drop),
                }
            },
        )
    }

    fn wake(&self, operator: &Operator) -> Result<()> {
        let view = operator.get("sandbox", &self.id)?;
        if view["status"] != "RUNNING" {
            operator.run(&["sandbox", "start", &self.id])?;
        } else if view["paused"] == true {
            operator.run(&["sandbox", "resume", &self.id])?;
        }
        Ok(())
    }

    fn shell(&self, operator: &Operator, script: &str) -> Result<String> {
        operator.run(&["sandbox", "exec", &self.id, "--", "sh", "-c", script])
    }
}
