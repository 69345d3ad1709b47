//! Tests of the `frame` module.

use prism_transport::internals::{Assembler, BODY_MAX, FrameHeader, FrameKind, HEAD, Limits};
use proptest::prelude::*;

const SMALL: Limits = Limits {
    message: 100,
    all: 150,
    count: 3,
};

fn head(number: u64, last: bool, length: usize) -> FrameHeader {
    FrameHeader {
        kind: FrameKind::Call,
        last,
        number,
        length,
    }
}

proptest! {
    #[test]
    fn heads_come_back(number: u64, last: bool, length in 0..=BODY_MAX) {
        let head = head(number, last, length);
        prop_assert_eq!(FrameHeader::decode(head.encode()).unwrap(), head);
    }

    #[test]
    fn no_head_breaks_the_reader(bytes: [u8; HEAD]) {
        if let Ok(head) = FrameHeader::decode(bytes) {
            prop_assert_eq!(head.encode(), bytes);
        }
    }

    #[test]
    fn no_more_is_held_than_allowed(frames in prop::collection::vec((0u64..6, any::<bool>(), 0usize..80), 1..60)) {
        let mut all = Assembler::new(SMALL);
        for (number, last, length) in frames {
            if all.take(head(number, last, length), vec![7; length]).is_err() {
                break;
            }
            prop_assert!(all.held <= SMALL.all && all.parts.len() <= SMALL.count);
            prop_assert_eq!(all.held, all.parts.values().map(Vec::len).sum::<usize>());
        }
    }
}

#[test]
fn parts_of_several_messages_take_turns() {
    let mut all = Assembler::new(SMALL);
    let mut take = |number, last, text: &str| {
        let whole = all.take(head(number, last, text.len()), text.into());
        whole
            .unwrap()
            .map(|whole| String::from_utf8(whole).unwrap())
    };
    assert_eq!(take(1, false, "one "), None);
    assert_eq!(take(2, false, "two "), None);
    assert_eq!(take(3, true, "three"), Some("three".into()));
    assert_eq!(take(2, true, "more"), Some("two more".into()));
    assert_eq!(take(1, false, "and "), None);
    assert_eq!(take(1, true, ""), Some("one and ".into()));
    assert!(all.parts.is_empty() && all.held == 0);
}

#[test]
fn what_is_too_much_ends_it() {
    let overlong = vec![head(1, false, 60), head(1, true, 41)];
    let together = (1..=3).map(|n| head(n, false, 51)).collect();
    let many = (1..=4).map(|n| head(n, false, 1)).collect();
    let empty = vec![head(1, false, 0)];
    for frames in [overlong, together, many, empty] {
        let mut all = Assembler::new(SMALL);
        let refused = |head: FrameHeader| all.take(head, vec![0; head.length]).is_err();
        let verdicts: Vec<bool> = frames.into_iter().map(refused).collect();
        let (last, others) = verdicts.split_last().unwrap();
        assert!(last & others.iter().all(|refused| !refused), "{verdicts:?}");
    }
}

#[test]
fn bad_heads_are_refused() {
    let good = head(7, true, 5).encode();
    for (at, byte) in [
        (3, 1),
        (1, 0x81),
        (4, 0),
        (4, 7),
        (4, 255),
        (5, 2),
        (6, 1),
        (7, 255),
        (4, 5),
    ] {
        let mut bad = good;
        bad[at] = byte;
        assert!(FrameHeader::decode(bad).is_err(), "byte {at} is {byte}");
    }
    let sign = FrameHeader {
        kind: FrameKind::Ping,
        ..head(7, true, 0)
    };
    assert!(FrameHeader::decode(sign.encode()).is_ok());
    let cut = FrameHeader {
        last: false,
        ..sign
    };
    assert!(FrameHeader::decode(cut.encode()).is_err());
}
