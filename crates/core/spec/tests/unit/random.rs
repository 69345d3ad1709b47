//! Tests of the `random` module.

use prism_spec::internals::{Random, exp, ln, shuffled};

#[test]
fn a_seeded_stream_is_stable_across_versions() {
    let mut random = Random::new(7, 0);
    let first: Vec<u64> = (0..3).map(|_| random.next_u64()).collect();
    assert_eq!(first, GOLDEN_STREAM);
    assert_ne!(Random::new(7, 1).next_u64(), first[0]);
    assert_ne!(Random::new(8, 0).next_u64(), first[0]);
}

const GOLDEN_STREAM: [u64; 3] = [
    6_518_265_341_098_969_982,
    2_946_477_934_030_207_231,
    11_122_591_023_857_803_805,
];

#[test]
fn a_shuffle_is_a_permutation() {
    for n in [1, 2, 3, 9, 100, 1000] {
        let mut seen: Vec<u64> = (0..n).map(|i| shuffled(i, n, 5)).collect();
        seen.sort_unstable();
        assert_eq!(seen, (0..n).collect::<Vec<_>>());
    }
    assert_ne!(shuffled(0, 1000, 1), shuffled(0, 1000, 2));
    assert!(shuffled(3, u64::MAX, 1) < u64::MAX);
}

#[test]
fn logarithm_and_power_agree_with_the_system_to_twelve_digits() {
    for x in [1e-300, 1e-5, 0.1, 0.999, 1.0, 1.5, 2.0, 3.7, 1e9, 1e300] {
        assert!(
            (ln(x) - x.ln()).abs() <= 1e-12 * x.ln().abs().max(1e-3),
            "{x}"
        );
        assert!((exp(ln(x)) / x - 1.0).abs() < 1e-11, "{x}");
    }
}

#[test]
fn a_unit_draw_is_from_0_to_1() {
    let mut random = Random::new(1, 1);
    let draws: Vec<f64> = (0..1000).map(|_| random.unit()).collect();
    assert!(draws.iter().all(|d| (0.0..1.0).contains(d)));
    let mean = draws.iter().sum::<f64>() / 1000.0;
    assert!((0.45..0.55).contains(&mean), "{mean}");
}
