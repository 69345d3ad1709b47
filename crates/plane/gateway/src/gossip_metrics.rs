//! Gossip metrics for `/metrics`: members, keys and traffic.

use std::sync::Arc;

use crate::app::App;
use crate::gossip_keys::{Gossip, GossipStats, HintState, KeyName, key_text};
use crate::metrics::MetricsText;

/// All states, with their names.
const STATES: [(HintState, &str); 4] = [
    (HintState::Alive, "alive"),
    (HintState::Suspect, "suspect"),
    (HintState::Failed, "failed"),
    (HintState::Left, "left"),
];

/// Nothing, on a server that has no gossip.
pub(crate) async fn write(app: &Arc<App>, text: &mut MetricsText) {
    let Some(gossip) = app.config.gossip.clone() else {
        return;
    };
    let Some(traffic) = gossip.traffic().await else {
        return;
    };
    members(&*gossip, text).await;
    keys(&traffic.keys, text);
    datagrams(&traffic, text);
}

async fn members(gossip: &dyn Gossip, text: &mut MetricsText) {
    let hints = gossip.hints().await;
    let name = "prism_gossip_members";
    text.head(
        name,
        "gauge",
        "Servers known to gossip, including this one, by state.",
    );
    for (state, word) in STATES {
        let count = hints.iter().filter(|h| h.state == state).count();
        text.sample(name, &format!("state=\"{word}\""), count);
    }
}

fn keys(keys: &[KeyName], text: &mut MetricsText) {
    let name = "prism_gossip_key";
    text.head(
        name,
        "gauge",
        "Gossip keys on this server, by name; 1 marks the primary key.",
    );
    for (at, key) in keys.iter().enumerate() {
        let labels = format!("key=\"{}\"", key_text(key));
        text.sample(name, &labels, u8::from(at == 0));
    }
}

fn datagrams(traffic: &GossipStats, text: &mut MetricsText) {
    let (sent, received) = (traffic.sent, traffic.received);
    for (name, help, out, into) in [
        (
            "prism_gossip_datagrams_total",
            "Gossip datagrams sent and received, including rejected ones.",
            sent.0,
            received.0,
        ),
        (
            "prism_gossip_bytes_total",
            "Gossip bytes sent and received.",
            sent.1,
            received.1,
        ),
    ] {
        text.head(name, "counter", help);
        text.sample(name, "direction=\"out\"", out);
        text.sample(name, "direction=\"in\"", into);
    }
    let name = "prism_gossip_refused_total";
    text.head(name, "counter", "Incoming datagrams rejected, by reason.");
    for (reason, count) in &traffic.refused {
        text.sample(name, &format!("reason=\"{reason}\""), count);
    }
    for (name, help, value) in [
        (
            "prism_gossip_unsent_total",
            "Datagrams that could not be sent.",
            traffic.unsent,
        ),
        (
            "prism_gossip_held_up_total",
            "Times this server stalled and skipped failure detection.",
            traffic.held_up,
        ),
        (
            "prism_gossip_refuted_total",
            "Times this server refuted a report that it was down.",
            traffic.refuted,
        ),
    ] {
        text.single(name, "counter", help, value);
    }
}
