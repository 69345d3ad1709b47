//! Tests system suspend and clock corrections.

use prism_test_kit::every_test;

use super::with_clock;

every_test!(long);

#[test]
fn nodes_recover_after_three_months_suspended_or_powered_off() {
    with_clock(
        r#"ahead 0; start s1 --bootstrap --name=s1 --api=https://127.0.0.1:0 --serf="$(address)"
worker s1 w1; on s1 node cordon s1; halt w1
ahead 2200; soon on s1 info
start w1; works s1"#,
    );
}

#[test]
fn a_cluster_bootstrapped_with_a_wrong_clock_follows_corrections() {
    with_clock(
        r#"ahead 30; start s1 --bootstrap --name=s1 --api=https://127.0.0.1:0 --serf="$(address)"
on s1 sandbox create --name box --lifetime 20m
shows() {
    submit s1 --name same --wait -- echo "at $1" && says "at $1" on s1 job logs same &&
        began=$(on s1 job get same -o json | sed -n 's/.*"started": \([0-9]*\).*/\1/p') &&
        off=$((began / 1000 - EPOCHSECONDS - $1 * 3600)) && [ ${off#-} -lt 60 ]
}
for hours in 30 -6 0; do ahead $hours; soon shows $hours; done
halt s1; start s1 --api=https://127.0.0.1:0; shows 0
on s1 sandbox exec box -- true; worker s1 w1
on s1 sandbox create --name brief --lifetime 5s; halt s1; ahead -6; start s1 --api=https://127.0.0.1:0
soon lacks 'brief.*RUNNING' on s1 sandbox ls"#,
    );
}
