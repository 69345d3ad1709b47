//! Serves the calls that read the node's model meters and their records.

use prism_protocol::{NodeError, NodeFuture};
use prism_types::model::{CallList, CallQuery, MeterSnapshot};

use super::{Service, disk_error};

impl Service {
    pub(super) async fn read_model_meters(&self) -> Result<Vec<MeterSnapshot>, NodeError> {
        Ok(self.shared.meter_hub.snapshots().await)
    }

    pub(super) fn list_model_calls(&self, query: Box<CallQuery>) -> NodeFuture<'_, CallList> {
        self.blocking(move |shared| {
            let calls = shared.meter_hub.records().list(&query);
            calls.map_err(|e| disk_error("read its model calls", &e))
        })
    }
}
