//! API calls for backing up and restoring the cluster state.

use std::time::Duration;

use bytes::Bytes;
use prism_api::RestoreView;

use crate::stream::ByteStream;
use crate::transport::Call;
use crate::url::Target;
use crate::{Client, Result};

/// Extra time for a backup or restore, on top of the client's timeout.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(3600);

impl Client {
    /// Streams a backup. The backup format lets the reader verify that it is complete.
    pub async fn backup(&self) -> Result<ByteStream> {
        let call = Call::post(Target::new("/api/v1/cluster/backup")).extra_timeout(BACKUP_TIMEOUT);
        let response = self.send(call).await?;
        Ok(ByteStream::new(self.clone(), response))
    }

    /// Uploads the chunk of a backup that starts at byte `offset`. The last chunk, with `more`
    /// false, triggers the restore.
    pub async fn restore(&self, offset: u64, chunk: Bytes, more: bool) -> Result<RestoreView> {
        let target = Target::new("/api/v1/cluster/restore")
            .query("offset", offset)
            .query("more", more);
        let mut call = Call::post(target)
            .raw(chunk, "application/octet-stream")
            .extra_timeout(BACKUP_TIMEOUT);
        // Never retry the last chunk: if its response is lost, the restore may already have run.
        call.idempotent = more;
        self.fetch(call).await
    }
}
