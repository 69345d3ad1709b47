//! Feeds the trend check with series that level off and series that leak.

use prism_chaos::trend::GrowthTrend;

fn levels_off(noise: u64, value: impl Fn(u64) -> u64) -> Option<bool> {
    let samples: Vec<u64> = (0..120).map(value).collect();
    GrowthTrend::of(&samples).map(|trend| trend.levels_off(noise))
}

#[test]
fn a_warm_up_a_sawtooth_and_a_burst_level_off() {
    assert_eq!(levels_off(0, |n| n.min(40) * 100), Some(true));
    assert_eq!(levels_off(0, |n| 100 + n % 25 * 100), Some(true));
    assert_eq!(
        levels_off(0, |n| if n > 110 { 900 } else { 100 }),
        Some(true)
    );
}

#[test]
fn a_leak_is_reported_even_if_a_late_restart_frees_it() {
    assert_eq!(levels_off(0, |n| 500 + n * 10), Some(false));
    assert_eq!(levels_off(0, |n| 500 + n % 112 * 20), Some(false));
}

#[test]
fn growth_within_the_noise_passes() {
    assert_eq!(levels_off(30, |n| n), Some(true));
    assert_eq!(levels_off(10, |n| n), Some(false));
}

#[test]
fn a_short_series_has_no_verdict() {
    assert_eq!(GrowthTrend::of(&[1; 29]), None);
}
