//! `RUN`, and the command forms that it shares with `CMD` and `ENTRYPOINT`.

use std::collections::BTreeMap;

use super::{ITEM_BYTES, StageEvaluator, file_name, non_empty};
use crate::error::{Result, invalid, unsupported};
use crate::options::is_proxy_arg;
use crate::syntax::{ParsedInstruction, json_array};
use crate::{RunMount, RunStep};

impl StageEvaluator<'_> {
    pub(super) fn run(&mut self, instruction: &ParsedInstruction) -> Result<RunStep> {
        check_privileges(instruction)?;
        let mut mounts: Vec<RunMount> = Vec::new();
        for text in instruction.flag_values("mount") {
            mounts.extend(self.mount(text)?);
        }
        let command = match instruction.heredocs.as_slice() {
            [] => self.command(&instruction.arguments)?,
            [heredoc] if instruction.words.is_empty() => {
                let contents = heredoc.contents();
                if contents.starts_with("#!") {
                    let target = format!("/dev/pipes/{}", file_name(&heredoc.name)?);
                    mounts.push(RunMount::Script {
                        target: target.clone(),
                        contents,
                    });
                    vec![target]
                } else {
                    self.in_shell(&contents)?
                }
            }
            _ => self.in_shell(&instruction.with_heredocs(&instruction.arguments))?,
        };
        if command.is_empty() {
            return Err(invalid("RUN needs a command"));
        }
        let env: Vec<(String, String)> = self.scope.values.clone().into_iter().collect();
        let proxy_env = self.proxy_env();
        for (name, value) in env.iter().chain(&proxy_env) {
            self.scope.charge(name.len() + value.len() + ITEM_BYTES)?;
        }
        Ok(RunStep {
            command,
            env,
            proxy_env,
            user: non_empty(&self.config.user),
            workdir: self.absolute(".")?,
            mounts,
            network: instruction.flag("network") != Some("none"),
        })
    }

    /// Reads the exec form or the shell form. Variables are left to the shell.
    pub(super) fn command(&mut self, text: &str) -> Result<Vec<String>> {
        match json_array(text)? {
            Some(command) => Ok(command),
            None if text.is_empty() => Ok(Vec::new()),
            None => self.in_shell(text),
        }
    }

    fn in_shell(&mut self, script: &str) -> Result<Vec<String>> {
        let mut command = match self.config.shell.as_slice() {
            [] => vec!["/bin/sh".to_owned(), "-c".to_owned()],
            shell => shell.to_vec(),
        };
        self.scope
            .charge(command.iter().map(|word| word.len() + ITEM_BYTES).sum())?;
        command.push(script.to_owned());
        Ok(command)
    }

    /// Programs disagree on the case of proxy variables, so each is set in both.
    pub(super) fn proxy_env(&self) -> Vec<(String, String)> {
        let mut env: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in &self.options.args {
            if is_proxy_arg(name) {
                env.insert(name.to_ascii_uppercase(), value.clone());
                env.insert(name.to_ascii_lowercase(), value.clone());
            }
        }
        env.retain(|name, _| !self.scope.values.contains_key(name));
        env.into_iter().collect()
    }
}

fn check_privileges(instruction: &ParsedInstruction) -> Result<()> {
    for flag in ["network", "security", "device"] {
        let Some(value) = instruction.flag(flag) else {
            continue;
        };
        match (flag, value) {
            ("network", "default" | "none") | ("security", "sandbox") => {}
            ("network", "host") | ("security", "insecure") | ("device", _) => {
                return Err(unsupported(format!(
                    "RUN --{flag}={value} is not supported, because steps run in a sandbox; remove the flag"
                )));
            }
            _ => {
                return Err(invalid(format!(
                    "`{value}` is not a valid value for --{flag}"
                )));
            }
        }
    }
    Ok(())
}
