//! Instructions that change only the configuration.

use super::{ITEM_BYTES, StageEvaluator};
use crate::error::{Result, invalid};
use crate::syntax::{ParsedInstruction, first_word, json_array};
use crate::{HOST_BASE_LABEL, ImageConfig};

const SIGNALS: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR \
    QUIT RTMAX RTMIN SEGV STKFLT STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH \
    XCPU XFSZ";

pub(crate) fn set_label(config: &mut ImageConfig, name: &str, value: &str) -> Result<()> {
    if name.is_empty() {
        return Err(invalid("a label needs a name"));
    }
    if name == HOST_BASE_LABEL {
        return Err(invalid(format!(
            "the label {name} is reserved; FROM host sets it"
        )));
    }
    config.labels.insert(name.to_owned(), value.to_owned());
    Ok(())
}

impl StageEvaluator<'_> {
    /// Reads `NAME=VALUE ...` or `NAME VALUE`. No value sees the others of its instruction.
    pub(super) fn pairs(
        &mut self,
        instruction: &ParsedInstruction,
    ) -> Result<Vec<(String, String)>> {
        if let [first, _, ..] = instruction.words.as_slice()
            && !first.contains('=')
        {
            let (name, value) = first_word(&instruction.arguments);
            return Ok(vec![(self.expand(name)?, self.expand(value)?)]);
        }
        let mut written = Vec::new();
        for word in &instruction.words {
            written.push(word.split_once('=').ok_or_else(|| {
                invalid(format!(
                    "expected NAME=VALUE, not `{word}`; quote values that contain spaces"
                ))
            })?);
        }
        let mut pairs = Vec::new();
        for (name, value) in written {
            pairs.push((self.expand(name)?, self.expand(value)?));
        }
        Ok(pairs)
    }

    pub(super) fn set_env(&mut self, name: &str, value: &str) -> Result<()> {
        self.scope.set(name, value)?;
        self.scope.charge(self.config.env.len())?;
        let prefix = format!("{name}=");
        let entry = format!("{prefix}{value}");
        match self
            .config
            .env
            .iter()
            .rposition(|old| old.starts_with(&prefix))
        {
            Some(index) => self.config.env[index] = entry,
            None => self.config.env.push(entry),
        }
        Ok(())
    }

    pub(super) fn expose(&mut self, arguments: &str) -> Result<()> {
        for word in self
            .expand(arguments)?
            .to_ascii_lowercase()
            .split_whitespace()
        {
            let (low, high, protocol) = port_range(word).ok_or_else(|| {
                invalid(format!(
                    "`{word}` is not a port such as 80, 53/udp or 8000-8010"
                ))
            })?;
            for port in low..=high {
                self.scope.charge(ITEM_BYTES)?;
                self.config
                    .exposed_ports
                    .insert(format!("{port}/{protocol}"));
            }
        }
        Ok(())
    }

    pub(super) fn shell(&mut self, arguments: &str) -> Result<()> {
        let shell = json_array(arguments)?.filter(|shell| !shell.is_empty());
        self.config.shell = shell
            .ok_or_else(|| invalid(r#"SHELL needs a JSON array such as ["/bin/bash", "-c"]"#))?;
        Ok(())
    }

    pub(super) fn stop_signal(&mut self, arguments: &str) -> Result<()> {
        let signal = self.expand(arguments)?;
        let upper = signal.to_ascii_uppercase();
        let name = upper.strip_prefix("SIG").unwrap_or(&upper);
        let number = name
            .strip_prefix("RTMIN+")
            .or(name.strip_prefix("RTMAX-"))
            .unwrap_or(&upper);
        if !matches!(number.parse::<u8>(), Ok(1..=64))
            && !SIGNALS.split(' ').any(|known| known == name)
        {
            return Err(invalid(format!(
                "`{signal}` is not a signal such as SIGTERM or 15"
            )));
        }
        self.config.stop_signal = signal;
        Ok(())
    }

    pub(super) fn volumes(&mut self, instruction: &ParsedInstruction) -> Result<()> {
        for written in instruction.list()? {
            let path = self.expand(written.trim())?;
            if path.is_empty() {
                return Err(invalid("VOLUME has an empty path"));
            }
            self.config.volumes.insert(path);
        }
        Ok(())
    }
}

fn port_range(word: &str) -> Option<(u16, u16, &str)> {
    let (ports, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
    // Docker accepts and ignores a host port.
    let ports = ports.rsplit(':').next()?;
    let (low, high) = ports.split_once('-').unwrap_or((ports, ports));
    let (low, high) = (low.parse::<u16>().ok()?, high.parse::<u16>().ok()?);
    (low <= high && matches!(protocol, "tcp" | "udp" | "sctp")).then_some((low, high, protocol))
}
