//! Stored records with forks and fork points stay readable. Never change a line of `forks.golden`.

use prism_types::named;

use super::*;

fn golden() -> AgentTable {
    let records = include_str!("forks.golden").lines().map(|line| {
        let (key, hex) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes = Vec::from_iter((0..hex.len()).step_by(2).map(byte));
        let record: Record = named::decode(&bytes).unwrap();
        assert_eq!(record.key().to_string(), key);
        record
    });
    AgentTable::load(records)
}

#[test]
fn a_stored_fork_keeps_its_origin_and_ledger() {
    let (table, id) = (golden(), |number| AgentId(Id(number)));
    let fork = table.agent(id(2)).unwrap();
    let origin = ForkOrigin {
        agent: id(1),
        name: name("a"),
        turn: 3,
        family: id(1),
        first_name: None,
        last_message: 9,
        keeps_triggers: true,
    };
    assert_eq!(fork.fork.as_deref(), Some(&origin));
    let version = PendingUpgrade {
        program: Digest::default(),
        grace: GRACE,
        methods: None,
    };
    let ledger = ForkLedger {
        past_programs: vec![PastProgram {
            last_turn: 4,
            version,
        }],
        unmeasured_bytes: 5,
        settled_child: Some(id(3)),
        forked_turn: 7,
        fork_count: 2,
        adoption: Some(ForkAdoption {
            fork: id(4),
            state: true,
            overwrites_files: false,
        }),
        ..ForkLedger::default()
    };
    assert_eq!(fork.turns.as_ref().unwrap().forks.as_deref(), Some(&ledger));
    assert!(fork.run.as_ref().unwrap().outdated);
}

#[test]
fn stored_points_keep_their_content() {
    let (table, id) = (golden(), AgentId(Id(2)));
    assert_eq!(table.oldest_fork_point(id), Some(4));
    assert_eq!(table.fork_point_bytes(id), 100);
    let points = Vec::from_iter(table.recent_fork_points(id));
    let whole = points[0];
    assert_eq!((whole.turn, whole.hides_steps), (5, true));
    assert_eq!(whole.stashes[0].state, Payload::of("5"));
    assert_eq!(whole.steps[0].kind, StepKind::Fork);
    assert_eq!(whole.timers, [(Text::from("poll"), GRACE)]);
    assert_eq!(whole.topics, [Text::from("news")]);
    let sizes = (whole.directory_bytes, whole.own_bytes);
    assert_eq!((whole.directory.unwrap().size, sizes), (1, (2, 3)));
    let obstacle = ForkObstacle::OpenStep("nap".into());
    assert_eq!(points[1].obstacle, Some(obstacle));
}
