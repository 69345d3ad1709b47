//! `dashboard`: page times and sizes in a large cluster, and the cost of open change streams.
//!
//! The server is a separate `prismd`. Simulated workers hold the tasks without starting them. Times
//! are measured by the client over loopback, so they are upper bounds of the server's.

mod streams;
mod visitor;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use prism_api::routes;
use serde_json::{Map, Value, json};

use crate::servers::{Server, token_of};
use crate::simulated_workers::{JOIN_CONCURRENCY, SimulatedWorkers, wait_for_workers};
use crate::stats::{block_on, percentile_ms, round};
use crate::{Scale, procs};
use visitor::Visitor;

/// Bounds the waits for nodes and placement.
const TIME_LIMIT: Duration = Duration::from_secs(600);
const SERVER: &str = "server";
const WORKER: &str = "w0";
/// Enough to fill a page of the job list.
const SMALL_JOBS: u32 = 60;
const REQUESTS_PER_PAGE: usize = 11;

pub fn run(scale: Scale) -> Result<Value> {
    procs::raise_open_file_limit()?;
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().join(SERVER);
    block_on(async {
        let mut server = Server::bootstrap(&dir).await?;
        let token = token_of(&dir).context("prismd wrote no token")?;
        let measured = tokio::time::timeout(TIME_LIMIT, measure(&server, &token, scale)).await;
        server.stop()?;
        measured.with_context(|| format!("the time limit of {TIME_LIMIT:?} was exceeded"))?
    })
}

async fn measure(server: &Server, token: &str, scale: Scale) -> Result<Value> {
    let (nodes, tasks): (usize, u32) = scale.pick((5_000, 100_000), (60, 1_000));
    let began = Instant::now();
    let visitor = Visitor::log_in(&server.api, token).await?;
    // The server's own worker would really run its tasks.
    wait_for_workers(server, 0).await?;
    server.client.call(routes::NodeCordon.at(SERVER)).await?;
    let mut workers = SimulatedWorkers::new(server).await?;
    workers.grow(nodes, JOIN_CONCURRENCY).await?;
    wait_for_workers(server, nodes).await?;
    eprintln!("{nodes} nodes joined after {:.1?}", began.elapsed());
    for number in 0..SMALL_JOBS {
        submit(server, &format!("small-{number}"), 1).await?;
    }
    let job = submit(server, "large", tasks).await?;
    while server.client.call(routes::ClusterGet).await?.tasks.queued > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    eprintln!("{tasks} tasks placed after {:.1?}", began.elapsed());
    let mut metrics = measure_pages(&visitor, &job).await?;
    streams::measure(server, &visitor, scale, &mut metrics).await?;
    metrics.insert("nodes".to_owned(), json!(nodes));
    metrics.insert("tasks".to_owned(), json!(tasks));
    metrics.insert("quick".to_owned(), json!(scale.quick));
    Ok(Value::Object(metrics))
}

async fn submit(server: &Server, name: &str, tasks: u32) -> Result<String> {
    let spec = json!({
        "job": name, "command": ["/bin/true"], "array": tasks,
        "resources": {"cpu": "250m", "memory": "64Mi"},
    });
    let job = server
        .client
        .call(routes::JobSubmit.bytes(spec.to_string().into()))
        .await?;
    Ok(job.id.to_string())
}

/// `page_ms` is the highest median of any page, and `page_kib` the largest size.
async fn measure_pages(visitor: &Visitor, job: &str) -> Result<Map<String, Value>> {
    let paths = [
        ("overview", "/".to_owned()),
        ("nodes", "/ui/nodes".to_owned()),
        ("nodes_sorted", "/ui/nodes?sort=tasks&order=desc".to_owned()),
        ("node", format!("/ui/nodes/{WORKER}")),
        ("jobs", "/ui/jobs".to_owned()),
        ("tasks", format!("/ui/jobs/{job}")),
        ("tasks_filtered", format!("/ui/jobs/{job}?state=FAILED")),
        ("events", "/ui/events".to_owned()),
    ];
    let (mut pages, mut slowest, mut largest) = (Map::new(), 0.0_f64, 0.0_f64);
    for (name, path) in paths {
        let (mut times, mut bytes) = (Vec::new(), 0_usize);
        for _ in 0..REQUESTS_PER_PAGE {
            let began = Instant::now();
            bytes = bytes.max(visitor.page(&path).await?);
            times.push(began.elapsed());
        }
        let (median, max) = (
            percentile_ms(&mut times, 0.5),
            percentile_ms(&mut times, 1.0),
        );
        let kib = round(bytes as f64 / 1024.0);
        eprintln!("{name}: {median} ms, {kib} KiB");
        (slowest, largest) = (slowest.max(median), largest.max(kib));
        pages.insert(
            name.to_owned(),
            json!({"p50_ms": median, "max_ms": max, "kib": kib}),
        );
    }
    Ok(Map::from_iter([
        ("page_ms".to_owned(), json!(slowest)),
        ("page_kib".to_owned(), json!(largest)),
        ("pages".to_owned(), Value::Object(pages)),
    ]))
}
