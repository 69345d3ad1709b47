//! Replaces secrets in task output with one asterisk per byte: on read while the task runs, and on
//! disk once it finishes.

use std::io;
use std::path::Path;

use prism_api::agent::SecretMask;
use prism_protocol::{Chunk, Stream};
use prism_types::{Id, JobId, secret_patterns};

use crate::{Config, logs};

/// Masks each line of a job's or instance's secrets.
#[derive(Debug, Default)]
pub struct Redactor(pub SecretMask);

impl Redactor {
    pub(crate) fn for_job(config: &Config, job: JobId) -> Self {
        Self::for_owner(config, job.0)
    }

    /// Builds the redactor for a job or an instance.
    pub(crate) fn for_owner(config: &Config, owner: Id) -> Self {
        let values = crate::staging::secrets::values(config, owner);
        Self(SecretMask::new(secret_patterns(&values)))
    }

    /// Like [`logs::read`], but redacts output that may still grow. Withholds a suffix that could
    /// be the start of a secret.
    pub fn read(&self, dir: &Path, stream: Stream, offset: u64, max: usize) -> io::Result<Chunk> {
        let margin = self.0.longest();
        if margin == 0 {
            return logs::read(dir, stream, offset, max);
        }
        let window = logs::read(
            dir,
            stream,
            offset.saturating_sub(margin as u64),
            max.saturating_add(2 * margin),
        )?;
        let mut data = window.data.to_vec();
        self.0.bytes(&mut data, usize::MAX);
        data.truncate(self.0.safe_length(&data));
        let data = data
            .into_iter()
            .skip(offset.saturating_sub(window.offset) as usize)
            .take(max)
            .collect();
        Ok(Chunk {
            offset: offset.max(window.offset),
            data,
            end: false,
        })
    }

    /// Redacts the log files of a finished task in place.
    pub(crate) fn redact_files(&self, dir: &Path) -> io::Result<()> {
        for stream in [Stream::Stdout, Stream::Stderr]
            .into_iter()
            .filter(|_| self.0.longest() > 0)
        {
            let segments = logs::segments(dir, stream)?;
            let parts = segments
                .iter()
                .map(|(_, path)| std::fs::read(path))
                .collect::<io::Result<Vec<_>>>()?;
            let (mut content, mut offset) = (parts.concat(), 0);
            if self.0.bytes(&mut content, usize::MAX) {
                for ((_, path), part) in segments.iter().zip(&parts) {
                    io::Write::write_all(
                        &mut std::fs::File::options().write(true).open(path)?,
                        &content[offset..offset + part.len()],
                    )?;
                    offset += part.len();
                }
            }
        }
        Ok(())
    }
}
