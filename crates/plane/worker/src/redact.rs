//! Replaces secrets in task output with one asterisk per byte: on read while the task runs, and on
//! disk once it finishes.

use std::io;
use std::path::Path;

use prism_agent_host::SecretMask;
use prism_protocol::{Chunk, Stream};
use prism_types::{Id, JobId};

use crate::{Config, logs};

/// Shorter texts are in any output by chance.
const SHORTEST: usize = 6;

/// What is hidden of one job: each line of its secrets.
#[derive(Debug, Default)]
pub struct Redactor(pub SecretMask);

/// As JSON has a text, also in ASCII only, as Python shows it, and in a URL.
fn escaped(text: &str) -> [String; 7] {
    let quoted = serde_json::Value::from(text).to_string();
    let json = &quoted[1..quoted.len() - 1];
    let in_ascii = json.encode_utf16().map(|unit| match unit {
        0..128 => char::from(unit as u8).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    // Each library leaves other characters as they are.
    let in_url = |left: &[u8]| {
        String::from_iter(text.bytes().map(|byte| {
            match byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || left.contains(&byte) {
                true => char::from(byte).to_string(),
                false => format!("%{byte:02X}"),
            }
        }))
    };
    [
        json.to_owned(),
        in_ascii.collect(),
        text.replace('\\', "\\\\"),
        in_url(b""),
        in_url(b"/"),
        in_url(b"!'()*"),
        in_url(b" ").replace(' ', "+"),
    ]
}

impl Redactor {
    pub(crate) fn of(config: &Config, job: JobId) -> Self {
        Self::of_owner(config, job.0)
    }

    /// For a job or an instance.
    pub(crate) fn of_owner(config: &Config, owner: Id) -> Self {
        let values = crate::staging::secrets::values(config, owner);
        let lines = values.iter().flat_map(|value| {
            value
                .strip_prefix(b"\xef\xbb\xbf")
                .unwrap_or(value)
                .split(|byte| *byte == b'\n')
        });
        let mut all: Vec<Vec<u8>> = lines
            .map(<[u8]>::trim_ascii)
            .filter(|line| line.len() >= SHORTEST)
            .map(Vec::from)
            .collect();
        // The keys in a file of variables or of JSON are printed one by one.
        let parts = all
            .iter()
            .flat_map(|line| line.split(|byte| b"=\"' ".contains(byte)).skip(1));
        let keys =
            parts.filter(|part| part.len() >= 2 * SHORTEST && part.iter().any(u8::is_ascii_digit));
        all.extend(Vec::from_iter(keys.map(Vec::from)));
        let texts = all.iter().flat_map(|line| str::from_utf8(line));
        all.extend(Vec::from_iter(
            texts.flat_map(escaped).map(String::into_bytes),
        ));
        all.sort();
        all.dedup();
        Self(SecretMask::new(all))
    }

    /// [`logs::read`] of output that may grow: an end that could be the beginning of a secret is held back.
    pub fn read(&self, dir: &Path, stream: Stream, offset: u64, max: usize) -> io::Result<Chunk> {
        let margin = self.0.longest();
        if margin == 0 {
            return logs::read(dir, stream, offset, max);
        }
        let around = logs::read(
            dir,
            stream,
            offset.saturating_sub(margin as u64),
            max.saturating_add(2 * margin),
        )?;
        let mut data = around.data.to_vec();
        self.0.bytes(&mut data, usize::MAX);
        data.truncate(self.0.safe_length(&data));
        let data = data
            .into_iter()
            .skip(offset.saturating_sub(around.offset) as usize)
            .take(max)
            .collect();
        Ok(Chunk {
            offset: offset.max(around.offset),
            data,
            end: false,
        })
    }

    /// Hides them in the files of a task that is over.
    pub(crate) fn files(&self, dir: &Path) -> io::Result<()> {
        for stream in [Stream::Stdout, Stream::Stderr]
            .into_iter()
            .filter(|_| self.0.longest() > 0)
        {
            let segments = logs::segments(dir, stream)?;
            let parts = segments
                .iter()
                .map(|(_, path)| std::fs::read(path))
                .collect::<io::Result<Vec<_>>>()?;
            let (mut all, mut at) = (parts.concat(), 0);
            if self.0.bytes(&mut all, usize::MAX) {
                for ((_, path), part) in segments.iter().zip(&parts) {
                    io::Write::write_all(
                        &mut std::fs::File::options().write(true).open(path)?,
                        &all[at..at + part.len()],
                    )?;
                    at += part.len();
                }
            }
        }
        Ok(())
    }
}
