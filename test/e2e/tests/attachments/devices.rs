//! Tests access to GPUs and other devices, using mock device files that read as zeros.

use prism_test_kit::{every_test, long, needs};

use super::{AS_USER, on_machine, on_machine_as};

every_test!(needs(root));

const NVIDIA: &str =
    "for name in nvidia{0,1,ctl,-uvm} ttyUSB0; do mknod -m 666 /dev/$name c 1 5; done";
const AMD: &str = include_str!("amd.sh");

#[test]
#[long]
fn a_gpu_is_exclusive_unless_shared() {
    on_machine(
        NVIDIA,
        r#"server
box() { sb create --name $1 --cpu 100m --gpu $2 >&2; sb exec $1 -- sh -c 'head -qc1 /dev/nvidia* > /dev/null && echo /dev/nvidia? $CUDA_VISIBLE_DEVICES'; }
same "$(box a 1)" '/dev/nvidia0 0'
same "$(prismctl run --local --gpu 1 -- 'echo /dev/nvidia?')" /dev/nvidia1
same "$(box b 0.5)" '/dev/nvidia1 0'
kill -9 $!; wait; server
same "$(box c 0.5)" '/dev/nvidia1 0'
prismctl job submit --name waits --array 3 --gpu 1 -- 'echo /dev/nvidia?'
same "$(prismctl run -- 'echo /dev/nvidia*')" '/dev/nvidia*'
prismctl explain waits | grep -i gpu
sb rm a; prismctl job wait waits
same "$(prismctl job logs waits --all | uniq)" /dev/nvidia0
box d 0.5; sb rm b; prismctl job submit --name whole --gpu 1 -- true
why() { prismctl explain whole | grep 'available to one task'; }; soon why
sb rm c; prismctl job wait whole
prismctl run --gpu 1 -- 'echo cuda > /proc/$$/task/$$/comm'; fails Read-only prismctl run --gpu 1 -- 'echo a > /proc/sys/kernel/hostname' "#,
    );
}

#[test]
fn work_gets_a_gpu_of_the_model_and_size_that_it_asks_for() {
    on_machine_as(
        super::AS_ROOT,
        NVIDIA,
        r#"mkdir tools; printf '#!/bin/sh\necho "0, GPU-a, 81920, NVIDIA A100-SXM4-80GB"; echo "1, GPU-b, [N/A], Tesla T4"\n' > tools/nvidia-smi
chmod +x tools/nvidia-smi; PATH=$PWD/tools:$PATH
server --gpu-memory 1=15Gi
listed() { prismctl node ls | grep '1 x NVIDIA A100-SXM4-80GB 80Gi, 1 x Tesla T4 15Gi'; }; soon listed
gets() { prismctl run --gpu 1 "$@" -- 'echo /dev/nvidia?'; }
same "$(gets --constraint node.gpu.min_memory=40G)" /dev/nvidia0
same "$(gets --constraint node.gpu.model=t4)" /dev/nvidia1
same "$(gets)" /dev/nvidia1
fails 'has no GPU with node.gpu.model=A10' gets --constraint node.gpu.model=A10"#,
    );
}

#[test]
fn amd_gpus_are_detected_among_other_graphics_devices() {
    on_machine(
        AMD,
        r#"same "$(prismctl run --gpu 1 -- 'echo /dev/kfd* /dev/dri/* $ROCR_VISIBLE_DEVICES')" '/dev/kfd /dev/dri/renderD129 0'"#,
    );
}

#[test]
#[long]
fn a_device_is_visible_only_to_tasks_that_request_it() {
    on_machine(
        NVIDIA,
        r#"server --device scope=/dev/ttyUSB0
same "$(prismctl run --device scope -- 'head -c3 /dev/ttyUSB0 | wc -c')" 3
ends 1 prismctl run -- test -e /dev/ttyUSB0"#,
    );
}

#[test]
#[long]
fn a_local_run_waits_for_gpus_held_by_a_stopped_server() {
    on_machine(
        NVIDIA,
        r#"server; sb create --name box --gpu 2; kill $!; wait
prismctl run --local --name own --gpu 1 -- true 2> said & own=$!
soon grep 'another `prismctl run` or prismd' said
server; sb rm box; wait $own"#,
    );
}

#[test]
#[long]
fn only_work_with_an_nvidia_gpu_sees_the_drivers_modules() {
    let modules = "mount -t tmpfs -o mode=755 none /sys/module
for name in nvidia nvidia_uvm other; do mkdir /sys/module/$name; echo live > $_/initstate; done";
    on_machine(
        &format!("{NVIDIA}\n{modules}"),
        r#"same "$(prismctl run --gpu 1 -- 'cd /sys/module; echo * $(cat */initstate)')" 'nvidia nvidia_uvm live live'
fails Read-only prismctl run --gpu 1 -- mkdir /sys/module/new
ends 1 prismctl run -- test -e /sys/module/nvidia"#,
    );
}

#[test]
#[long]
#[needs(uidmap)]
fn exec_keeps_the_group_that_may_open_the_gpu() {
    // The kernel lets an account drop its groups only if it has subordinate IDs.
    let restricted = "chgrp 4242 /dev/kfd /dev/dri/*; chmod 660 /dev/kfd /dev/dri/*
echo nobody:300000:65536 > ranges; for file in /etc/sub{u,g}id; do mount --bind ranges $file; done";
    on_machine_as(
        &AS_USER.replace("--clear-groups", "--groups 4242"),
        &format!("{AMD}\n{restricted}"),
        r#"server; sb create --name box --gpu 1
same "$(inside 'cat /proc/self/setgroups')" allow
same "$(inside 'head -qc1 /dev/kfd /dev/dri/* | wc -c')" 2"#,
    );
}
