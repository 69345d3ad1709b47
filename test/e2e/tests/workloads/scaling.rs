//! Tests autoscaling and preemption.

use prism_test_kit::long;

use super::{in_cluster, on_one_node};

#[test]
#[long]
fn replicas_follow_cpu_use() {
    on_one_node(
        r#"mkdir -m 755 flags; touch flags/busy
cpu=100m apply "command: 'while [ -e /flags/busy ]; do :; done; exec $nap', volumes: ['flags:/flags:ro'],
    scale: {min: 1, max: 2, cpu: 20, cooldown: 1s}"
soon has ready 2; rm flags/busy; soon has replicas 1; wl rm web"#,
    );
}

#[test]
fn a_preempted_task_runs_again_without_a_retry() {
    in_cluster(
        r#"cpu=$(prismctl node info s1 -o json | field capacity.cpu)
prismctl job submit --name batch --cpu $cpu --memory 32Mi --retries 0 -- $nap; soon naps
apply 'command: exec sleep 600, priority: 10, preempt: true'
ends 1 naps; says task.preempted prismctl events
wl rm web; soon naps; prismctl job cancel batch"#,
    );
}
