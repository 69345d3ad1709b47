//! Test harness that runs scheduling rounds, applies each plan and finishes tasks.

use std::collections::BTreeMap;

use prism_scheduler::*;
use prism_state::*;
use prism_types::*;
use proptest::prelude::*;

use crate::common::*;

pub type Views = BTreeMap<NodeId, NodeView>;

pub fn views(nodes: u32, credits: u32) -> Views {
    let view = NodeView {
        credits,
        ..NodeView::default()
    };
    (0..nodes).map(|n| (node_id(n), view)).collect()
}

/// Plans and carries out; every part of a fresh plan is accepted.
#[track_caller]
pub fn round(w: &mut World, views: &Views) -> (u32, Plan) {
    let plan = plan(&w.state, views, &Config::default());
    let reply = w.ok(Command::Assign(plan.clone()));
    match reply {
        Reply::Assigned { accepted, dropped } => {
            assert_eq!(dropped, 0, "{plan:?}");
            for p in &plan.placements {
                let job = w.job(p.job);
                let no = w.state.node(p.node).unwrap().record().no;
                assert_eq!(job.lanes_on(no), p.lanes, "{p:?}");
            }
            for (job, node) in &plan.recalls {
                call_back(w, *job, *node);
            }
            w.check();
            (accepted, plan)
        }
        other => panic!("{other:?}"),
    }
}

/// The node returns what of the job has not begun there.
pub fn call_back(w: &mut World, job: JobId, node: NodeId) {
    let jobs = w.state.desired_for(node).jobs.into_iter();
    let held = jobs.filter(|held| held.job == job);
    let tasks = held.flat_map(|held| {
        let waiting = held.tasks.into_iter().skip(held.lanes as usize);
        waiting.map(move |t| TaskRef {
            job,
            index: t.index,
            attempt: t.attempt,
        })
    });
    let tasks = tasks.collect();
    w.ok(Command::Recalled { node, tasks });
}

/// Every lane of every node ends one task.
pub fn end_one_per_lane(w: &mut World, nodes: u32, report: &RunReport) {
    for n in 0..nodes {
        end_one_per_lane_on(w, n, report);
    }
}

pub fn end_one_per_lane_on(w: &mut World, n: u32, report: &RunReport) {
    let mut results = Vec::new();
    for job in w.state.desired_for(node_id(n)).jobs {
        for t in job.tasks.iter().take(job.lanes as usize) {
            let task = TaskRef {
                job: job.job,
                index: t.index,
                attempt: t.attempt,
            };
            results.push(result(task, report.clone(), None));
        }
    }
    w.ok(Command::Finished {
        node: node_id(n),
        results,
    });
}

pub fn lanes(w: &World, job: JobId) -> u32 {
    w.job(job).lanes_total()
}

pub fn plan_is_empty(w: &World, views: &Views) -> bool {
    plan(&w.state, views, &Config::default()).is_empty()
}

/// A job of the random pool: tasks, cores in halves, priority, concurrency, retries.
pub type Wish = (u32, u32, i32, Option<u32>, u32);

pub fn wish() -> impl Strategy<Value = Wish> {
    let limit = prop::option::of(1u32..6);
    (1u32..60, 1u32..5, -1i32..2, limit, 0u32..3)
}
