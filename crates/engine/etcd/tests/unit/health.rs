//! Tests of the `health` module.

use prism_etcd::internals::{faults, usable};

#[test]
fn bad_versions_are_named_and_good_ones_are_not() {
    let count = |version| faults(version).len();
    assert_eq!(count("3.4.19"), 0);
    assert_eq!(count("3.4.23"), 1);
    assert_eq!(count("3.4.42"), 0);
    assert_eq!(count("3.5.1"), 2);
    assert_eq!(count("3.5.28"), 0);
    assert_eq!(count("3.6.8"), 1);
    assert_eq!(count("3.6.9"), 0);
    assert_eq!(count("3.7.0-alpha.0"), 0);
    assert!(faults("odd")[0].contains("unrecognized version"));
    assert!(usable("3.3.25").is_err() && usable("3.4.0").is_ok());
}
