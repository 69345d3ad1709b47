//! Tests many small sandboxes on one node.

use prism_test_kit::every_test;

use super::with_box;

every_test!(long);

#[test]
fn idle_sandboxes_reserve_no_cpu() {
    with_box(
        r#"
for n in $(seq $(nproc)); do sb create --memory 16Mi; done
timeout 60 prismctl job submit --cpu 1 --wait -- true
"#,
    );
}

#[test]
fn concurrent_starts_from_one_snapshot_tolerate_removals() {
    with_box(
        r#"
inside 'head -c 50000000 /dev/urandom > f; sha1sum f > sum'; sb snapshot box --name base
fails 'less than the snapshot' sb create --snapshot base --disk 20Mi
for n in $(seq 12); do sb create --name b$n --snapshot base --memory 32Mi || true & done
for n in 3 6 9 12; do soon sb rm b$n; done; wait
for n in 1 2 4 5 7 8 10 11; do sb exec b$n -- sha1sum -c sum; sb rm b$n; done
# The unpacked layer is cached while its snapshot exists.
sb snapshot --rm base; sb rm box
soon bash -c '[ $(find .. -path "*/upper/work/sum" | wc -l) = 0 ]'
"#,
    );
}
