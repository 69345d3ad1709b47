//! `agent-turn`: what a long history adds to the cost of a chat's wake, its turns and its storage.
//!
//! Two agents on one server run the same actor, one with a short history and one with a long one. They are sampled
//! alternately. Each sample adds a turn, so the cold wakes come first.

mod chat;
pub mod storage;

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::agent_step::prism::AgentNode;
use crate::stats::{block_on, percentile_ms, ratio};
use chat::ChatSession;

const SHORT_TURNS: u64 = 5;
const TARGET_RATIO: f64 = 1.5;

/// The turn times of the short and the long chat.
type TurnTimes = [Vec<Duration>; 2];

pub fn run(scale: Scale) -> Result<Value> {
    let long_turns: u64 = scale.pick(5_000, 50);
    block_on(async {
        let node = AgentNode::start()?;
        eprintln!("running {long_turns} turns");
        let long = ChatSession::start(&node, "long", long_turns).await?;
        let short = ChatSession::start(&node, "short", SHORT_TURNS).await?;
        let mut chats = [short, long];
        eprintln!("timing cold wakes and warm turns");
        let cold = cold_wakes(&mut chats, scale.pick(15, 2)).await?;
        let warm = warm_turns(&mut chats, scale.pick(31, 5)).await?;
        eprintln!("measuring the blob store");
        // The store also holds the short chat, which adds about 1% at full scale.
        let store = node.data_dir().join("worker/agent-data");
        let storage = storage::measure(&store, chats[1].text_bytes, scale).await?;
        Ok(json!({
            "quick": scale.quick,
            "short_turns": SHORT_TURNS,
            "long_turns": long_turns,
            "cold_wake": summary(cold),
            "warm_turn": summary(warm),
            "storage": storage,
        }))
    })
}

/// Each side goes first in every other sample.
fn order(sample: usize) -> [usize; 2] {
    [sample % 2, 1 - sample % 2]
}

async fn cold_wakes(chats: &mut [ChatSession<'_>; 2], samples: usize) -> Result<TurnTimes> {
    let mut times = TurnTimes::default();
    for side in (0..samples).flat_map(order) {
        // The other agent's exit must not compete with this wake.
        for chat in chats.iter() {
            chat.wait_without_process().await?;
        }
        let turn = chats[side].timed_turn().await?;
        ensure!(turn.is_cold, "a cold wake did not start a process");
        times[side].push(turn.took);
    }
    Ok(times)
}

/// Discards the turns that started a process, such as the first.
async fn warm_turns(chats: &mut [ChatSession<'_>; 2], samples: usize) -> Result<TurnTimes> {
    let mut times = TurnTimes::default();
    for side in (0..=samples).flat_map(order) {
        let turn = chats[side].timed_turn().await?;
        if !turn.is_cold {
            times[side].push(turn.took);
        }
    }
    ensure!(
        times.iter().all(|side| side.len() > samples / 2),
        "most warm turns started a process; run the benchmark on an idle machine"
    );
    Ok(times)
}

fn summary([mut short, mut long]: TurnTimes) -> Value {
    let short_ms = percentile_ms(&mut short, 0.5);
    let long_ms = percentile_ms(&mut long, 0.5);
    let ratio = ratio(long_ms, short_ms);
    json!({
        "samples": short.len().min(long.len()),
        "short_p50_ms": short_ms,
        "long_p50_ms": long_ms,
        "ratio": ratio,
        "meets_target": ratio.is_some_and(|ratio| ratio <= TARGET_RATIO),
    })
}
