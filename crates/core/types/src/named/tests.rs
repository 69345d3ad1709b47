//! Tests of the named encoding, including a comparison with `rmp-serde`.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::Deserialize;

use super::error::CodecProblem;
use super::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Before {
    count: u32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct After {
    #[serde(default, with = "only")]
    added: u32,
    count: u32,
}

#[test]
fn a_missing_field_takes_its_default() {
    let bytes = append(&Before { count: 7 }, Vec::new()).unwrap();
    let after: After = decode(&bytes).unwrap();
    assert_eq!(after, After { added: 0, count: 7 });
}

#[test]
fn an_unknown_field_is_skipped() {
    let bytes = append(&After { added: 1, count: 7 }, Vec::new()).unwrap();
    assert_eq!(decode::<Before>(&bytes).unwrap(), Before { count: 7 });
}

#[test]
fn trailing_bytes_are_an_error() {
    assert!(decode::<u32>(&[1, 2]).is_err());
}

#[test]
fn deep_nesting_is_an_error() {
    let arrays = vec![0x91; 100_000];
    let error = decode::<serde::de::IgnoredAny>(&arrays).unwrap_err();
    assert_eq!(error, CodecProblem::TooDeep.into());
}

#[test]
fn surplus_items_are_not_read_as_the_next_value() {
    // Without the check, [[1, 2, 3], <missing>] would decode as ((1, 2), 3).
    let error = decode::<((u8, u8), u8)>(&[0x92, 0x93, 1, 2, 3]).unwrap_err();
    assert_eq!(error, CodecProblem::UnreadItems(1).into());
}

#[test]
fn binary_decodes_as_a_list_of_numbers() {
    let decoded = decode::<(Vec<u8>, u8)>(&[0x92, 0xc4, 2, 0xc0, 0xff, 7]);
    assert_eq!(decoded, Ok((vec![0xc0, 0xff], 7)));
}

#[test]
fn a_length_beyond_the_input_is_an_error() {
    for marker in [0xc6, 0xdb, 0xdd, 0xdf] {
        let error = decode::<serde_json::Value>(&[marker, 0xff, 0xff, 0xff, 0xff]).unwrap_err();
        assert_eq!(error, CodecProblem::Truncated.into());
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct UnitStruct;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct NewtypeStruct(char);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct TupleStruct(bool, (), UnitStruct, NewtypeStruct);

/// Every shape of serde's data model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Unsigned(u8, u16, u32, u64, u128),
    Signed((i8, i16, i32, i64, i128)),
    Floats {
        single: f32,
        double: f64,
    },
    Text(Option<String>),
    Binary(std::ffi::CString),
    Structs(TupleStruct),
    List(Vec<Shape>),
    UnsizedList(#[serde(serialize_with = "without_length")] Vec<Shape>),
    Map(BTreeMap<u32, Shape>),
    UnsizedMap {
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    },
}

fn without_length<S: serde::Serializer>(items: &[Shape], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(items.iter().filter(|_| true))
}

fn integers(n: i128) -> Shape {
    Shape::List(vec![
        Shape::Unsigned(n as u8, n as u16, n as u32, n as u64, n as u128),
        Shape::Signed((n as i8, n as i16, n as i32, n as i64, n)),
    ])
}

fn shapes() -> impl Strategy<Value = Shape> {
    let leaf = prop_oneof![
        Just(Shape::Unit),
        (any::<i128>(), 0..128).prop_map(|(n, shift)| integers(n >> shift)),
        any::<(f32, f64)>().prop_map(|(single, double)| Shape::Floats { single, double }),
        any::<Option<String>>().prop_map(Shape::Text),
        any::<(bool, char)>().prop_map(|(b, c)| Shape::Structs(TupleStruct(
            b,
            (),
            UnitStruct,
            NewtypeStruct(c)
        ))),
        btree_map("[a-z]{1,4}", any::<u8>(), 0..20).prop_map(|rest| Shape::UnsizedMap { rest }),
    ];
    let tree = leaf.prop_recursive(3, 30, 5, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..5).prop_map(Shape::UnsizedList),
            btree_map(any::<u32>(), inner, 0..5).prop_map(Shape::Map),
        ]
    });
    vec(tree, 4).prop_map(Shape::List)
}

fn assert_same_as_rmp_serde(shape: &Shape) {
    let mut expected = vec![9];
    let serializer = rmp_serde::Serializer::new(&mut expected).with_struct_map();
    shape
        .serialize(&mut serializer.with_human_readable())
        .unwrap();
    assert_eq!(append(shape, vec![9]).unwrap(), expected);
    assert_eq!(&decode::<Shape>(&expected[1..]).unwrap(), shape);
}

#[test]
fn every_integer_width_matches_rmp_serde() {
    for power in (0..127).map(|bits| 1_i128 << bits) {
        for n in [power - 1, power, -power, -power - 1] {
            assert_same_as_rmp_serde(&integers(n));
        }
    }
}

#[test]
fn every_header_width_matches_rmp_serde() {
    for length in [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        assert_same_as_rmp_serde(&Shape::List(vec![
            Shape::Text(Some("a".repeat(length))),
            Shape::Binary(std::ffi::CString::new(vec![1; length]).unwrap()),
            Shape::UnsizedList(vec![Shape::Unit; length]),
            Shape::Map((0..length as u32).map(|key| (key, Shape::Unit)).collect()),
        ]));
    }
}

proptest! {
    #[test]
    fn nested_values_match_rmp_serde(shape in shapes()) {
        assert_same_as_rmp_serde(&shape);
    }

    #[test]
    fn truncated_input_is_an_error(shape in shapes(), cut: prop::sample::Index) {
        let bytes = append(&shape, Vec::new()).unwrap();
        prop_assert!(decode::<Shape>(&bytes[..cut.index(bytes.len())]).is_err());
    }

    #[test]
    fn damaged_input_is_refused_or_read_as_rmp_serde_reads_it(
        shape in shapes(),
        edits in vec(any::<(prop::sample::Index, u8)>(), 50),
    ) {
        for (at, byte) in edits {
            let mut bytes = append(&shape, Vec::new()).unwrap();
            *at.get_mut(&mut bytes) = byte;
            if let Ok(ours) = decode::<Shape>(&bytes) {
                let theirs: Shape = rmp_serde::from_slice(&bytes).unwrap();
                // Compared as text because damage can produce NaN.
                prop_assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
            }
        }
    }
}
