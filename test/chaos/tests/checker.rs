//! Tests that the checker accepts exactly the valid register histories, using fixed cases and a brute-force search.

use prism_chaos::linear::{Model, Span, Verdict, check};
use prism_chaos::register::{Answer, Call, Operation, Register};
use prism_e2e::chaos::Random;
use prism_test_kit::long;

const SEARCH_STEPS_MAX: u64 = 1_000_000;

fn span(operation: Operation, outcome: Answer, from: u64, to: u64) -> Span<Call> {
    Span {
        call: Call { operation, outcome },
        from,
        to: Some(to),
    }
}

fn unanswered(operation: Operation, from: u64) -> Span<Call> {
    Span {
        call: Call {
            operation,
            outcome: Answer::Unknown,
        },
        from,
        to: None,
    }
}

fn put(v: u32, from: u64, to: u64) -> Span<Call> {
    span(Operation::Put(v), Answer::Done, from, to)
}

fn read(v: u32, from: u64, to: u64) -> Span<Call> {
    span(Operation::Get, Answer::Value(v), from, to)
}

fn read_absent(from: u64, to: u64) -> Span<Call> {
    span(Operation::Get, Answer::Rejected, from, to)
}

#[track_caller]
fn assert_linearizable(history: &[Span<Call>]) {
    assert_eq!(
        check(&Register, history, SEARCH_STEPS_MAX),
        Verdict::Linearizable
    );
}

#[track_caller]
fn assert_violation_at(history: &[Span<Call>], stuck: usize) {
    let verdict = check(&Register, history, SEARCH_STEPS_MAX);
    assert!(
        matches!(verdict, Verdict::NotLinearizable { stuck: at, .. } if at == stuck),
        "{verdict:?}"
    );
}

#[test]
fn valid_histories_are_accepted() {
    assert_linearizable(&[]);
    assert_linearizable(&[read_absent(0, 1), put(1, 2, 3), read(1, 4, 5)]);
    // During a write, reads may return either value, but never the old one after the new one.
    assert_linearizable(&[put(1, 0, 1), put(2, 2, 9), read(1, 3, 4), read(2, 5, 6)]);
    // Concurrent writes may take effect in either order.
    assert_linearizable(&[put(1, 0, 5), put(2, 0, 5), read(1, 6, 7)]);
    assert_linearizable(&[put(1, 0, 5), put(2, 0, 5), read(2, 6, 7)]);
    // The write that started later may take effect first.
    assert_linearizable(&[put(1, 0, 9), put(2, 1, 8), read(2, 2, 3), read(1, 4, 5)]);
}

#[test]
fn a_stale_read_is_found() {
    assert_violation_at(&[put(1, 0, 1), put(2, 2, 3), read(1, 4, 5)], 2);
    // A read returns the old value after an earlier read returned the new one.
    assert_violation_at(
        &[put(1, 0, 1), put(2, 2, 9), read(2, 3, 4), read(1, 5, 6)],
        3,
    );
}

#[test]
fn a_lost_write_is_found() {
    assert_violation_at(&[put(1, 0, 1), read_absent(2, 3)], 1);
    assert_violation_at(
        &[
            put(1, 0, 1),
            span(Operation::Remove, Answer::Rejected, 2, 3),
        ],
        1,
    );
    assert_violation_at(
        &[put(1, 0, 1), span(Operation::Create(2), Answer::Done, 2, 3)],
        1,
    );
    // A value that nobody has written.
    assert_violation_at(&[put(1, 0, 1), read(7, 2, 3)], 1);
}

#[test]
fn an_unanswered_write_applies_at_most_once() {
    assert_linearizable(&[
        put(1, 0, 1),
        unanswered(Operation::Put(2), 2),
        read(1, 3, 4),
    ]);
    assert_linearizable(&[
        put(1, 0, 1),
        unanswered(Operation::Put(2), 2),
        read(1, 3, 4),
        read(2, 9, 10),
        read(2, 11, 12),
    ]);
    // The write cannot take effect before it was sent, or twice.
    assert_violation_at(
        &[
            put(1, 0, 1),
            read(2, 2, 3),
            unanswered(Operation::Put(2), 4),
        ],
        1,
    );
    assert_violation_at(
        &[
            unanswered(Operation::Put(2), 0),
            read(2, 1, 2),
            put(3, 3, 4),
            read(3, 5, 6),
            read(2, 7, 8),
        ],
        4,
    );
    // A second removal must be rejected unless the register was recreated in between.
    let removed = |from, to| span(Operation::Remove, Answer::Done, from, to);
    assert_violation_at(&[put(1, 0, 1), removed(2, 3), removed(4, 5)], 2);
    assert_linearizable(&[
        put(1, 0, 1),
        removed(2, 3),
        unanswered(Operation::Create(4), 0),
        removed(4, 5),
    ]);
}

#[test]
fn a_put_is_never_refused() {
    assert_violation_at(&[span(Operation::Put(1), Answer::Rejected, 0, 1)], 0);
}

#[test]
fn exceeding_the_step_limit_is_undecided() {
    let history: Vec<_> = (0..20)
        .map(|v| put(v, 0, 100))
        .chain([read(99, 101, 102)])
        .collect();
    assert_eq!(check(&Register, &history, 1_000), Verdict::Undecided);
}

/// Decides linearizability by trying every order of all completed calls and any subset of the unanswered ones.
fn brute_force(history: &[Span<Call>], state: Option<u32>, used: u32) -> bool {
    let is_unused = |at: &usize| used & (1 << at) == 0;
    if (0..history.len())
        .filter(is_unused)
        .all(|at| history[at].to.is_none())
    {
        return true;
    }
    (0..history.len()).filter(is_unused).any(|at| {
        let first = (0..history.len())
            .filter(is_unused)
            .all(|other| history[other].to.is_none_or(|to| to >= history[at].from));
        let next = Register.step(&state, &history[at].call);
        first && next.is_some_and(|next| brute_force(history, next, used | (1 << at)))
    })
}

/// Generates calls with random times and outcomes. Many such histories are almost valid.
fn random_history(random: &mut Random) -> Vec<Span<Call>> {
    let count = 2 + random.below(6);
    let calls = (0..count).map(|_| {
        let v = random.below(3) as u32;
        let operation = *random.choose(&[
            Operation::Put(v),
            Operation::Create(v),
            Operation::Set(v),
            Operation::Remove,
            Operation::Get,
            Operation::Get,
        ]);
        let outcome = match (operation, random.below(8)) {
            (Operation::Get, 0..6) => Answer::Value(random.below(3) as u32),
            (_, 0) => Answer::Unknown,
            (_, 1..6) => Answer::Done,
            _ => Answer::Rejected,
        };
        let from = random.below(20);
        let to = (outcome != Answer::Unknown).then(|| from + random.below(10));
        Span {
            call: Call { operation, outcome },
            from,
            to,
        }
    });
    calls.collect()
}

#[test]
fn checker_agrees_with_brute_force() {
    let mut random = Random::new("checker");
    let mut counts = [0, 0];
    for _ in 0..15_000 {
        let history = random_history(&mut random);
        let expected = brute_force(&history, None, 0);
        let verdict = check(&Register, &history, SEARCH_STEPS_MAX);
        assert_eq!(
            verdict == Verdict::Linearizable,
            expected,
            "{verdict:?} of {history:#?}"
        );
        counts[usize::from(expected)] += 1;
    }
    // Both verdicts must have been exercised.
    assert!(counts.iter().all(|n| *n > 700), "{counts:?}");
}

/// Simulates concurrent clients of a correct register. Each call takes effect between its start and
/// end; an unanswered call may take effect later.
fn simulate_history(random: &mut Random, calls: u32) -> Vec<Span<Call>> {
    let mut timeline: Vec<(u64, Span<Call>)> = (0..calls)
        .map(|n| {
            let operation = match random.below(20) {
                0..6 => Operation::Put(n),
                6..8 => Operation::Create(n),
                8..10 => Operation::Set(n),
                10 => Operation::Remove,
                _ => Operation::Get,
            };
            let from = u64::from(n) * 10 + random.below(10);
            let took = random.below(60);
            // Only writes of a value go unanswered. An unanswered removal could take effect last
            // and hide an injected lost write.
            let is_unanswered =
                !matches!(operation, Operation::Get | Operation::Remove) && random.below(30) == 0;
            let applied_at = from
                + if is_unanswered {
                    random.below(400)
                } else {
                    random.below(took + 1)
                };
            let to = (!is_unanswered).then_some(from + took);
            let outcome = Answer::Unknown;
            (
                applied_at,
                Span {
                    call: Call { operation, outcome },
                    from,
                    to,
                },
            )
        })
        .collect();
    timeline.sort_by_key(|(applied_at, _)| *applied_at);
    let mut state = None;
    for (_, span) in &mut timeline {
        let before = state;
        state = Register
            .step(&before, &span.call)
            .expect("an unknown answer is always possible");
        if span.to.is_some() {
            let outcomes = match (span.call.operation, before) {
                (Operation::Get, Some(v)) => [Answer::Value(v), Answer::Rejected],
                _ => [Answer::Done, Answer::Rejected],
            };
            let possible = |outcome: &Answer| {
                let call = Call {
                    outcome: *outcome,
                    ..span.call
                };
                Register.step(&before, &call).is_some()
            };
            span.call.outcome = outcomes.into_iter().find(possible).expect("one of them is");
        }
    }
    timeline.into_iter().map(|(_, span)| span).collect()
}

#[test]
#[long]
fn injected_violations_are_found_in_long_histories() {
    // Use a fixed seed, because some random histories exceed the step limit.
    let mut random = Random::with_seed("planted", 1);
    for _ in 0..20 {
        let mut history = simulate_history(&mut random, 240);
        assert_eq!(check(&Register, &history, 3_000_000), Verdict::Linearizable);
        // Inject a stale read by repeating an early read at the end.
        let stale = history
            .iter()
            .find(|s| matches!(s.call.outcome, Answer::Value(_)));
        let stale = stale.expect("one read something").call;
        let mut with_stale = history.clone();
        with_stale.push(put(1_000_000, 10_000, 10_001));
        with_stale.push(Span {
            call: stale,
            from: 10_002,
            to: Some(10_003),
        });
        let verdict = check(&Register, &with_stale, 3_000_000);
        assert!(
            matches!(verdict, Verdict::NotLinearizable { .. }),
            "{verdict:?}"
        );
        // A lost write: acknowledged, and never seen.
        history.push(put(2_000_000, 10_000, 10_001));
        history.push(read_absent(10_002, 10_003));
        let verdict = check(&Register, &history, 3_000_000);
        assert!(
            matches!(verdict, Verdict::NotLinearizable { .. }),
            "{verdict:?}"
        );
    }
}
