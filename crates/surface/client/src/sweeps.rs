//! API calls for sweeps.

use bytes::Bytes;
use prism_api::{BeamView, Page, SweepAnalysis, SweepSummary, SweepView};

use crate::transport::Call;
use crate::url::Target;
use crate::{Client, ListQuery, Result};

const SWEEPS: &str = "/api/v1/sweeps";

/// The sweep API.
#[derive(Clone, Copy, Debug)]
pub struct Sweeps<'a>(&'a Client);

impl Client {
    /// Returns the sweep API.
    pub fn sweeps(&self) -> Sweeps<'_> {
        Sweeps(self)
    }
}

impl Sweeps<'_> {
    /// Submits a sweep, as the JSON that `prism-spec` produces from a sweep file. `key` is an
    /// idempotency key for repeating the call.
    pub async fn submit(&self, body: impl Into<Bytes>, key: Option<String>) -> Result<SweepView> {
        let call = Call::post(Target::new(SWEEPS))
            .raw(body.into(), "application/json")
            .with_key(key);
        self.0.fetch(call).await
    }

    /// Lists one page of sweeps, newest first.
    pub async fn list(&self, query: &ListQuery) -> Result<Page<SweepSummary>> {
        self.0.fetch(Call::get(query.target(SWEEPS))).await
    }

    /// Lists the sweeps on all pages.
    pub async fn all(&self, query: ListQuery) -> Result<Vec<SweepSummary>> {
        self.0.all_pages(query, async |q| self.list(q).await).await
    }

    /// Gets a sweep with all its beams (trials), by ID or as the newest sweep with a name.
    pub async fn get(&self, id: &str) -> Result<SweepView> {
        self.0.fetch(Call::get(Target::new(SWEEPS).push(id))).await
    }

    /// Gets chart data, downsampled to `samples` beams. Curves not read within `curve_wait` are partial.
    pub async fn analysis(
        &self,
        id: &str,
        samples: u32,
        curve_wait: std::time::Duration,
    ) -> Result<SweepAnalysis> {
        let target = Target::new(SWEEPS)
            .push(id)
            .push("analysis")
            .query("samples", samples)
            .query("curve_wait", format!("{}ms", curve_wait.as_millis()));
        self.0.fetch(Call::get(target)).await
    }

    /// Lists a sweep's finished beams.
    pub async fn results(&self, id: &str) -> Result<Vec<BeamView>> {
        let target = Target::new(SWEEPS).push(id).push("results");
        self.0.fetch(Call::get(target)).await
    }

    /// Returns a sweep's finished beams as CSV.
    pub async fn results_csv(&self, id: &str) -> Result<String> {
        let target = Target::new(SWEEPS)
            .push(id)
            .push("results")
            .query("format", "csv");
        let bytes = self.0.bytes(Call::get(target)).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn post_action(&self, id: &str, action: &str) -> Result<SweepView> {
        self.0
            .fetch(Call::post(Target::new(SWEEPS).push(id).push(action)))
            .await
    }

    /// Cancels a sweep.
    pub async fn cancel(&self, id: &str) -> Result<SweepView> {
        self.post_action(id, "cancel").await
    }

    /// Stops scheduling a sweep's beams.
    pub async fn pause(&self, id: &str) -> Result<SweepView> {
        self.post_action(id, "pause").await
    }

    /// Resumes a paused sweep.
    pub async fn resume(&self, id: &str) -> Result<SweepView> {
        self.post_action(id, "resume").await
    }
}
