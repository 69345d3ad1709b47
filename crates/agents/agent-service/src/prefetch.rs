//! Gives a run's host pages of recorded steps, so that a replay needs no call for each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use prism_agents::{BlobRef, Payload, StepRecord};
use prism_protocol::{HostReply, RecordedStep};
use prism_types::Name;

use crate::payloads::{result_json, text_in};
use crate::{AgentService, CallContext, Result, views};

/// The results of one page, including the rest of the blobs that contain them.
const PAGE_BYTES: u64 = 1 << 20;
/// A larger result is read when it is requested, since its bytes cost more than the call.
const RESULT_BYTES_MAX: u64 = BlobRef::MAX_PART as u64;
const CONCURRENT_READS: usize = 16;

fn payload_of(step: &StepRecord) -> Option<&Payload> {
    step.result.as_ref()?.payload()
}

impl AgentService {
    /// Answers [`prism_protocol::HostCall::Prefetch`].
    pub(crate) async fn prefetch(
        &self,
        context: &CallContext,
        names: &[String],
    ) -> Result<HostReply> {
        let mut steps = self.prefetchable_steps(context.caller, names).await?;
        let blobs = cut_to_page(&mut steps);
        let contents = self.read_blobs(&context.namespace, blobs).await;
        let page = steps.iter().map(|step| recorded(step.as_ref()?, &contents));
        Ok(HostReply::Prefetched(page.collect()))
    }

    /// Leaves out the unreadable blobs. The request for such a step then reports the error.
    async fn read_blobs(
        &self,
        namespace: &Name,
        blobs: BTreeSet<BlobRef>,
    ) -> BTreeMap<BlobRef, Bytes> {
        let store = &self.control.blobs();
        stream::iter(blobs)
            .map(|blob| async move { Some((blob, store.get(namespace, blob).await.ok()?)) })
            .buffer_unordered(CONCURRENT_READS)
            .filter_map(std::future::ready)
            .collect()
            .await
    }
}

/// Keeps the steps that fit in a page, and returns the blobs of their results.
fn cut_to_page(steps: &mut Vec<Option<Arc<StepRecord>>>) -> BTreeSet<BlobRef> {
    let (mut blobs, mut bytes) = (BTreeSet::new(), 0);
    steps.retain_mut(|step| {
        if bytes >= PAGE_BYTES {
            return false;
        }
        step.take_if(|step| payload_of(step).is_some_and(|it| it.size() > RESULT_BYTES_MAX));
        if let Some(step) = step {
            let payload = payload_of(step);
            let blob = payload
                .and_then(Payload::blob)
                .filter(|it| blobs.insert(*it));
            bytes += blob.map_or(payload.map_or(0, Payload::size), |blob| blob.size);
            bytes += step.error.as_ref().map_or(0, |it| it.message.len() as u64);
        }
        true
    });
    blobs
}

fn recorded(step: &StepRecord, contents: &BTreeMap<BlobRef, Bytes>) -> Option<RecordedStep> {
    let text = match payload_of(step) {
        None => None,
        Some(payload) => Some(match payload.blob() {
            Some(blob) => text_in(payload, contents.get(&blob)?.clone()).ok()?,
            None => payload.inline()?.to_owned(),
        }),
    };
    let result = step.result.as_ref().map(|it| result_json(it, text));
    Some(RecordedStep {
        input: step.input?,
        stash: step.stash,
        view: views::step(step, result.transpose().ok()?),
    })
}
