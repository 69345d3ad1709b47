//! Sends messages to cold agents: one at a time for the latency, and many at once to wake them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};

use super::StateSize;
use super::cluster::LargeCluster;
use crate::stats::{per_s, percentile_ms, round};

const LATENCY_SAMPLES: u64 = 200;
const RESIDENT_AGENT: &str = "in-memory";
const CALLS_AT_ONCE: usize = 256;
const WAITS_AT_ONCE: usize = 32;
/// Time limit for all agents to answer.
const WAKE_TIMEOUT: Duration = Duration::from_secs(600);
const PROGRESS_EVERY: usize = 1_000;

/// Times the acknowledgement of a message, in turns to a new agent and to agents that are cold. No
/// recipient waits for the subject, so no process starts.
pub async fn compare_latency(cluster: &LargeCluster) -> Result<Value> {
    let (client, population) = (cluster.leader_client().await?, cluster.population);
    let spec = json!({"agent": RESIDENT_AGENT, "external": true});
    let create = routes::AgentPut.at(RESIDENT_AGENT).any_json(&spec);
    client.request(create).await?;
    let (mut cold, mut resident) = (Vec::new(), Vec::new());
    for number in population.spread(LATENCY_SAMPLES.min(population.records / 2)) {
        // The agents that `wake` selects must stay cold.
        cold.push(time_message(&client, &StateSize::agent_name(number + 1)).await?);
        resident.push(time_message(&client, RESIDENT_AGENT).await?);
    }
    let mut figures = json!({"samples": cold.len()});
    for (name, share) in [("p50", 0.5), ("p99", 0.99)] {
        let cold = percentile_ms(&mut cold, share);
        let resident = percentile_ms(&mut resident, share);
        figures[format!("cold_{name}_ms")] = json!(cold);
        figures[format!("resident_{name}_ms")] = json!(resident);
        figures[format!("added_{name}_ms")] = json!(round(cold - resident));
    }
    Ok(figures)
}

async fn time_message(client: &Client, agent: &str) -> Result<Duration> {
    let message = json!({"subject": "note", "body": "hello"});
    let began = Instant::now();
    let request = routes::AgentSend.at(agent).any_json(&message);
    client.request(request).await?;
    Ok(began.elapsed())
}

/// Calls `count` agents without waiting, and then waits until each has answered from its saved file.
pub async fn wake(cluster: &LargeCluster, count: u64) -> Result<Value> {
    let (client, population) = (&cluster.leader_client().await?, cluster.population);
    let began = Instant::now();
    let calls: Vec<(u64, String)> = stream::iter(population.spread(count))
        .map(|number| async move {
            let call = send_call(client, &StateSize::agent_name(number)).await?;
            anyhow::Ok((number, call))
        })
        .buffer_unordered(CALLS_AT_ONCE)
        .try_collect()
        .await?;
    let sent_s = round(began.elapsed().as_secs_f64());
    eprintln!("{count} calls acknowledged after {sent_s} s");
    let mut answers = stream::iter(calls)
        .map(|(number, call)| async move {
            let name = StateSize::agent_name(number);
            let answer = wait_for_answer(client, &name, &call, began + WAKE_TIMEOUT).await?;
            let writer = StateSize::agent_name(population.sample_of(number));
            ensure!(
                answer["notes"] == format!("{writer} in run 1") && answer["fence"] != 1,
                "agent {name} did not start from the file that {writer} saved: {answer}"
            );
            Ok(())
        })
        .buffer_unordered(WAITS_AT_ONCE);
    let mut answered = 0_usize;
    while let Some(result) = answers.next().await {
        result.with_context(|| format!("after {answered} of {count} answers"))?;
        answered += 1;
        if answered.is_multiple_of(PROGRESS_EVERY) {
            eprintln!("{answered} answers after {} s", began.elapsed().as_secs());
        }
    }
    Ok(json!({
        "agents": count,
        "answered": answered,
        "sent_s": sent_s,
        "answered_s": round(began.elapsed().as_secs_f64()),
        "per_s": per_s(count, began.elapsed()),
    }))
}

/// Returns the ID of the call.
pub async fn send_call(client: &Client, agent: &str) -> Result<String> {
    let request = routes::AgentCallCreate.at(agent);
    let call = client.request(request.any_json(&json!({"method": "wake"})));
    let call = call.await?;
    let id = call["id"].as_str().context("the call has no ID")?;
    Ok(id.to_owned())
}

pub async fn wait_for_answer(
    client: &Client,
    agent: &str,
    call: &str,
    deadline: Instant,
) -> Result<Value> {
    loop {
        let request = routes::AgentCallGet.at(agent).at(call);
        let request = request.flag("until_blocked", true);
        let mut view = (client.request(request.waiting(Duration::from_secs(20)))).await?;
        if view["state"] == "COMPLETED" {
            return Ok(view["result"].take());
        }
        ensure!(
            view["state"] == "WAITING" && view["blocked"].is_null() && Instant::now() < deadline,
            "agent {agent} did not answer: {view}"
        );
    }
}
