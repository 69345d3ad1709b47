//! Tests of the `queue` module.

use prism_protocol::AssignedTask;
use prism_types::{JobId, Millis, TaskRef};
use prism_worker::internals::{MayStart, Queue, TARGET_MIN};

fn task(index: u32) -> AssignedTask {
    AssignedTask {
        index,
        attempt: 1,
        input: None,
    }
}

#[test]
fn no_more_than_the_lanes_run() {
    let (mut q, job) = (Queue::default(), JobId::new(1, 1));
    q.assign(job, 2, (0..5).map(task).collect());
    assert_eq!(q.starts(10, |_| MayStart::GiveAhead).len(), 2);
    assert_eq!(q.starts(10, |_| MayStart::GiveAhead).len(), 0);
    assert!(q.over(TaskRef {
        job,
        index: 0,
        attempt: 1
    }));
    assert!(
        !q.over(TaskRef {
            job,
            index: 0,
            attempt: 1
        }),
        "over is over"
    );
    let next = q.starts(10, |_| MayStart::GiveAhead);
    assert_eq!(next.len(), 1);
    assert_eq!(
        (next[0].1.index, next[0].2),
        (2, 2),
        "first come, first served"
    );
    assert_eq!(q.counts(), (2, 2));
}

#[test]
fn a_waiting_task_can_be_withdrawn_and_a_running_one_cannot() {
    let (mut q, job) = (Queue::default(), JobId::new(1, 1));
    q.assign(job, 1, vec![task(0), task(1)]);
    q.starts(10, |_| MayStart::GiveAhead);
    assert!(!q.withdraw(TaskRef {
        job,
        index: 0,
        attempt: 1
    }));
    assert!(q.withdraw(TaskRef {
        job,
        index: 1,
        attempt: 1
    }));
    q.over(TaskRef {
        job,
        index: 0,
        attempt: 1,
    });
    assert!(!q.holds(job));
    assert_eq!(q.counts(), (0, 0));
}

#[test]
fn the_buffer_grows_with_the_rate_and_shrinks_slowly() {
    let (mut q, job) = (Queue::default(), JobId::new(1, 1));
    assert_eq!(q.target(), TARGET_MIN);
    q.assign(job, 1000, (0..1000).map(task).collect());
    q.starts(1000, |_| MayStart::GiveAhead);
    for i in 0..1000 {
        q.over(TaskRef {
            job,
            index: i,
            attempt: 1,
        });
    }
    q.measure(0.1);
    assert_eq!(q.target(), 5000);
    q.measure(0.1);
    assert_eq!(q.target(), 4000);
}

#[test]
fn short_tasks_are_given_ahead_and_only_while_there_are_lanes() {
    let (mut q, job) = (Queue::default(), JobId::new(1, 1));
    q.assign(job, 2, (0..1000).map(task).collect());
    for _ in 0..100 {
        for (_, t, _) in q.starts(2, |_| MayStart::GiveAhead) {
            q.took(job, Millis(12));
            q.over(TaskRef {
                job,
                index: t.index,
                attempt: t.attempt,
            });
        }
    }
    let given = q.starts(1000, |_| MayStart::GiveAhead).len();
    assert_eq!(given, 2 + 40, "two lanes, and what 250 ms take");
    assert_eq!(q.starts(1000, |_| MayStart::GiveAhead).len(), 0);
    q.assign(job, 0, Vec::new());
    for index in 200..242 {
        q.over(TaskRef {
            job,
            index,
            attempt: 1,
        });
    }
    assert_eq!(
        q.starts(1000, |_| MayStart::GiveAhead).len(),
        0,
        "no lane, no task"
    );
}

#[test]
fn one_short_task_among_long_ones_sends_little_ahead() {
    let (mut q, job) = (Queue::default(), JobId::new(1, 1));
    q.assign(job, 2, (0..100).map(task).collect());
    (0..50).for_each(|_| q.took(job, Millis(1)));
    q.took(job, Millis(5_000));
    assert_eq!(q.starts(100, |_| MayStart::GiveAhead).len(), 2);
    q.took(job, Millis(1));
    assert_eq!(q.starts(100, |_| MayStart::GiveAhead).len(), 1);
}

#[test]
fn a_job_that_may_not_begin_waits_and_holds_up_no_other() {
    let (mut q, job, other) = (Queue::default(), JobId::new(1, 1), JobId::new(1, 2));
    q.assign(job, 1, vec![task(0)]);
    q.assign(other, 1, vec![task(0)]);
    let begun = q.starts(10, |j| {
        if *j == job {
            MayStart::Nothing
        } else {
            MayStart::GiveAhead
        }
    });
    assert_eq!(begun.len(), 1);
    assert_eq!(begun[0].0, other);
    assert_eq!(q.counts(), (1, 1));
    assert_eq!(q.starts(10, |_| MayStart::GiveAhead).len(), 1);
}
