//! Streams new events to a client.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::EventView;
use prism_state::RemovedEvents;
use prism_types::{Reason, TimeMs};

use super::{EventSelector, RANGE_ITEMS, named, read};
use crate::accept::{EVENTS, JSON};
use crate::api_request::ApiRequest;
use crate::app::App;
use crate::sse;
use crate::stream::{self, Sink};

/// About what an event takes, bytes.
const EVENT_BYTES: usize = 512;
/// A follower whose filter has passed over so many is told where it is: it would else go on from what is removed by then.
const PASSED_MAX: u64 = 500;

pub(crate) fn follows(request: &ApiRequest) -> bool {
    request
        .query
        .given("follow")
        .unwrap_or_else(|| request.prefers(&[JSON, EVENTS]) == EVENTS)
}

/// What was removed, if any of it is from this number on.
pub(crate) async fn gap(app: &App, wanted: &EventSelector, from: u64) -> Option<RemovedEvents> {
    let removed = app
        .control
        .read(|s| s.removed_events(&wanted.visibility))
        .await;
    removed.filter(|removed| removed.last >= from)
}

/// Stands in for the events up to `last` that are gone, whatever kinds are wanted.
pub(crate) fn removed_event(seq: u64, last: u64, at: TimeMs) -> EventView {
    EventView {
        seq,
        at,
        kind: "events.removed".to_owned(),
        subject: "cluster".to_owned(),
        message: format!(
            "some events up to number {last} are no longer available; fetch the current state of the resources you are watching"
        ),
        reason: Some(Reason::Expired),
        namespace: None,
        audit: None,
    }
}

pub(super) async fn answer(
    app: &Arc<App>,
    request: &ApiRequest,
    wanted: EventSelector,
    from: u64,
) -> Response<Body> {
    let client = sse::Client::of(&request.headers);
    let names = request
        .query
        .text("names")
        .unwrap_or(if client == sse::Client::EventSource {
            "both"
        } else {
            "kind"
        });
    let follower = EventFollower {
        app: app.clone(),
        owes_position: wanted.name.is_some()
            && request.last_event_id().is_none()
            && request.query.text("since").is_some(),
        wanted,
        client,
        has_positions: client == sse::Client::EventSource || request.query.text("names").is_some(),
        named: names != "none",
        unnamed: names != "kind",
    };
    // With an id from the start, a client that has had no event yet goes on from the right place too.
    let has_place = request.last_event_id().is_some() || request.query.text("since").is_some();
    let position = if has_place {
        "\n".into()
    } else {
        follower.position(named::position(app, &follower.wanted, from.saturating_sub(1)).await)
    };
    let hello = [b": events follow\n", &*position].concat();
    stream::answer(app, EVENTS, move |sink| follower.send(hello, from, sink))
}

struct EventFollower {
    app: Arc<App>,
    wanted: EventSelector,
    client: sse::Client,
    has_positions: bool,
    /// `since` does not say what a name has meant; an id does.
    owes_position: bool,
    named: bool,
    unnamed: bool,
}

impl EventFollower {
    /// Released programs take all data for an event of the log.
    fn position(&self, seq: u64) -> bytes::Bytes {
        match self.client {
            _ if self.has_positions => sse::position(&seq.to_string()),
            sse::Client::Httpx => bytes::Bytes::new(),
            _ => format!("id: {seq}\n\n").into(),
        }
    }

    async fn send(mut self, mut text: Vec<u8>, mut from: u64, sink: Sink) {
        let app = &self.app;
        let mut changed = app.control.changed();
        let mut told = from.saturating_sub(1);
        let mut whole_from = 0;
        loop {
            changed.mark_unchanged();
            let most = (sink.piece() / EVENT_BYTES).clamp(8, RANGE_ITEMS);
            let mut events = match read(app, &self.wanted, from, most).await {
                Ok(events) => events,
                Err(refusal) => return sink.break_off(&refusal.rejection.message).await,
            };
            if let Some(removed) = gap(app, &self.wanted, from.max(whole_from)).await {
                whole_from = removed.last + 1;
                // Who begins at the beginning asks for what is kept.
                events.wanted.splice(
                    ..0,
                    (from > 1).then(|| removed_event(from - 1, removed.last, removed.at)),
                );
            }
            from = events.next;
            for event in &events.wanted {
                (told, self.owes_position) = (event.seq, false);
                let names = self
                    .named
                    .then_some(&*event.kind)
                    .into_iter()
                    .chain(self.unnamed.then_some(""));
                text.extend(names.flat_map(|name| sse::event(&told.to_string(), name, event)));
            }
            if from > told.saturating_add(PASSED_MAX) {
                told = from - 1;
                if named::holds_at(app, &self.wanted, told).await {
                    text.extend(self.position(told));
                }
            }
            if !events.is_full && std::mem::take(&mut self.owes_position) {
                text.extend(
                    self.position(named::position(app, &self.wanted, from.saturating_sub(1)).await),
                );
            }
            if !text.is_empty() && sink.send(std::mem::take(&mut text).into()).await.is_err() {
                return;
            }
            if events.is_full {
                continue;
            }
            tokio::select! {
                () = sink.gone() => return,
                () = app.stop.cancelled() => return,
                changed = changed.changed() => if changed.is_err() { return },
            }
        }
    }
}
