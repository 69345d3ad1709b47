//! Fuzz targets for the messages that reconcile state when a session resumes.

use prism_protocol::TaskPhase;
use prism_protocol::resume::{
    BUCKETS_MAX, HashSum, InventoryDiff, ReportedInventory, Summary, SummaryMatch, SyncItem,
    SyncPhase, WorkerInventory, compare,
};
use prism_types::{InstanceId, JobId, TaskRef, TimeMs};

use super::{Feed, Parser};

fn task(index: u32) -> TaskRef {
    TaskRef {
        job: JobId::new(1, 2),
        index,
        attempt: 1,
    }
}

fn told() -> ReportedInventory {
    let tasks = (0..300).map(|n| (task(n), TaskPhase::Running(TimeMs(5))));
    let holdings = WorkerInventory {
        tasks: tasks.collect(),
        instances: vec![(InstanceId::new(1, 3), None)],
        jobs: vec![(JobId::new(1, 2), 4)],
    };
    ReportedInventory::new([7; 16], holdings)
}

/// What the leader sees instead.
fn own() -> Vec<SyncItem> {
    let tasks = (10..310).map(|n| SyncItem::Task(task(n), SyncPhase::Running));
    tasks.chain([SyncItem::Job(JobId::new(1, 2), 4)]).collect()
}

/// The whole exchange as it is in truth; then one end after the other is lied to.
fn seeds() -> Vec<Vec<u8>> {
    let told = told();
    let SummaryMatch::Differs(comparison) = compare(told.summary(), own()) else {
        return Vec::new();
    };
    let sums = comparison.sums();
    let answer = told.answer(&sums).unwrap_or_default();
    let all = [
        postcard::to_stdvec(&(0_u8, told.summary(), &answer)),
        postcard::to_stdvec(&(1_u8, &sums)),
        postcard::to_stdvec(&(1_u8, vec![[0_u8; 16]; 2_000])),
    ];
    all.into_iter().flatten().collect()
}

fn fed() -> Feed {
    let (told, own) = (told(), own());
    Box::new(move |input| match input {
        [0, rest @ ..] => match postcard::from_bytes::<(Summary, InventoryDiff)>(rest) {
            Ok((summary, answer)) => lead(summary, &answer, &own),
            Err(why) => why.to_string(),
        },
        [_, rest @ ..] => match postcard::from_bytes::<Vec<HashSum>>(rest) {
            Ok(sums) => match told.answer(&sums) {
                Ok(answer) => {
                    assert!(answer.holdings.items().count() <= 302, "more than is held");
                    format!("{} buckets differ", answer.buckets.len().min(3))
                }
                Err(why) => why.to_string(),
            },
            Err(why) => why.to_string(),
        },
        [] => "nothing".to_owned(),
    })
}

/// A leader that a worker says this to knows the truth as the worker summed it up, or refuses it.
fn lead(summary: Summary, answer: &InventoryDiff, own: &[SyncItem]) -> String {
    let comparison = match compare(summary, own.iter().copied()) {
        SummaryMatch::Known(items) => return format!("known, {}", items.len().min(2)),
        SummaryMatch::Differs(comparison) => comparison,
    };
    let sums = comparison.sums().len();
    assert!((1..=BUCKETS_MAX).contains(&sums), "{sums} buckets");
    match comparison.settle(answer) {
        Ok(items) => {
            assert_eq!(items.len(), summary.count as usize);
            let most = own.len() + answer.holdings.items().count();
            assert!(items.len() <= most, "more than both ends have");
            "settled".to_owned()
        }
        Err(why) => why.to_string(),
    }
}

pub(super) const RESUME: Parser = Parser {
    name: "session-resume",
    seeds,
    make: fed,
    quick: 2_000,
};
