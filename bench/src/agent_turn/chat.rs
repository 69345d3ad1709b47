//! Talks to one `chat_agent.py`, and counts its turns and text.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_api::routes;
use serde_json::json;

use crate::agent_step::prism::AgentNode;

const MESSAGE_BYTES: usize = 200;
/// The process outlasts the pauses between warm turns, and exits soon after the last.
const FLAGS: &str = "--python none --memory 512Mi --idle-after 2s --keep-warm 0s";

/// A conversation with one agent.
pub struct ChatSession<'a> {
    node: &'a AgentNode,
    name: &'static str,
    words: RandomWords,
    turns: u64,
    /// The bytes of all messages and replies.
    pub text_bytes: usize,
}

/// One turn, from the call to the reply.
pub struct TimedTurn {
    pub took: Duration,
    /// Whether the call started a process.
    pub is_cold: bool,
}

impl<'a> ChatSession<'a> {
    /// Starts an agent and gives it a history of `turns` turns.
    pub async fn start(node: &'a AgentNode, name: &'static str, turns: u64) -> Result<Self> {
        node.start_program(name, include_str!("chat_agent.py"), FLAGS)?;
        let mut chat = Self {
            node,
            name,
            words: RandomWords(turns),
            turns: 0,
            text_bytes: 0,
        };
        for _ in 0..turns {
            chat.turn().await?;
        }
        Ok(chat)
    }

    pub async fn wait_without_process(&self) -> Result<()> {
        self.node.wait_without_process(self.name, "WAITING").await
    }

    pub async fn timed_turn(&mut self) -> Result<TimedTurn> {
        let run = self.run_number().await?;
        let took = self.turn().await?;
        let is_cold = self.run_number().await? != run;
        Ok(TimedTurn { took, is_cold })
    }

    async fn run_number(&self) -> Result<u64> {
        let request = routes::AgentGet.at(self.name);
        let agent = self.node.client.request(request).await?;
        agent["fence"].as_u64().context("the agent has no fence")
    }

    async fn turn(&mut self) -> Result<Duration> {
        let message = self.words.text(MESSAGE_BYTES);
        let began = Instant::now();
        let answer = self.node.call(self.name, "chat", json!(message)).await?;
        let took = began.elapsed();
        self.turns += 1;
        // An agent that lost its history would be fast and small.
        ensure!(
            answer["messages"] == 2 * self.turns,
            "agent {} has {} messages after {} turns",
            self.name,
            answer["messages"],
            self.turns
        );
        let reply = answer["reply"].as_str().context("the reply has no text")?;
        self.text_bytes += message.len() + reply.len();
        Ok(took)
    }
}

/// A linear congruential generator of words. Random letters compress worse than prose.
struct RandomWords(u64);

impl RandomWords {
    fn below(&mut self, bound: u8) -> u8 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((self.0 >> 33) % u64::from(bound)) as u8
    }

    fn text(&mut self, bytes: usize) -> String {
        let mut text = String::new();
        while text.len() < bytes {
            for _ in 0..2 + self.below(8) {
                text.push(char::from(b'a' + self.below(26)));
            }
            text.push(' ');
        }
        text
    }
}
