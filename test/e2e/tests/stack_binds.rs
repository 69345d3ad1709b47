//! Tests that deploys keep the data in relative binds, and leave other projects alone.

use prism_driver_kit::docker::DockerEngine;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER};
use crate::services::run_as;
use crate::stacks::{TINY_IMAGE, run_with_docker};

every_test!(group(stacks), needs(namespaces, tun));

const POSTGRES: &str = include_str!("stacks/postgres-bind.sh");

fn run(lines: &str) {
    run_as(AS_ROOT, &[TINY_IMAGE, lines].concat());
}

#[test]
fn a_bind_is_the_first_directory_until_the_user_moves_it() {
    run(r#"project one; project two
stack one up; inside sh -c 'echo row > /data/db'; same "$(cat one/app/data/db)" row
fails 'may belong' stack two down --volumes
says 'stays at' stack two up; same "$(inside cat /data/db)" row
stack two down; stack two up; same "$(inside cat /data/db)" row
fails accept-data-loss stack two up --binds host
stack two up --binds host --accept-data-loss; inside touch /data/new
stack two down --volumes; test -f one/app/data/db; test -f two/app/data/new"#);
}

#[test]
#[long]
#[needs(root)]
fn a_cluster_backup_and_its_restore_report_a_mounted_directory() {
    run(
        r#"project one; stack one up; inside sh -c 'echo row > /data/db'
echo 'a passphrase' > key; prismctl repository add main "$PWD/repository" --passphrase-file key
prismctl backup --repository main 2> warnings; says 'stack app .* mounts files from' cat warnings
power_off s1; rm -rf s1; start_server
restore() { prismctl restore --repository "$PWD/repository" --passphrase-file key; }
fails 'not restored: stack app' restore
stack one up --accept-data-loss; same "$(inside cat /data/db)" row; restore"#,
    );
}

#[test]
fn emptying_the_source_of_a_copy_deletes_nothing() {
    run(
        r#"project one; data=one/app/data; mkdir -p $data/empty; echo row > $data/db
chmod 640 $data/db; [ $UID != 0 ] || chown $user:$group $data/db; touch -d @1000 $data/db
says 'is a copy' stack one up --binds copy
touch $data/db; says unchanged stack one up
rm -r $data/*; says 'not applied' stack one up
same "$(inside stat -c '%a %u:%g %Y' /data/db)" "640 $user:$group 1000"; inside test -d /data/empty"#,
    );
}

#[test]
fn a_client_with_another_directory_at_the_same_path_gets_a_copy() {
    run(
        r#"project one; project two; mkdir two/app/data; echo client > two/app/data/db
[ $UID = 0 ] || user_namespace='--map-current-user --keep-caps'
unshare ${user_namespace:-} -m sh -ec 'mount --bind two one; cd one/app; prismctl stack up'
same "$(inside cat /data/db)" client; test ! -e one/app/data"#,
    );
}

#[test]
fn another_project_with_the_same_directory_name_is_refused() {
    run(r#"project one; project two other; stack one up
fails 'another project' stack two up; fails 'another project' stack two down
stack two up -p second; inside true"#);
}

#[test]
#[long]
#[needs(root, stack_example, uidmap)]
fn postgres_keeps_its_bind_on_prisms_engine() {
    let subordinate_ids = "echo nobody:200000:65536 > ids; mount --bind ids /etc/subuid; mount --bind ids /etc/subgid\n";
    for account in [AS_ROOT.to_owned(), [subordinate_ids, AS_USER].concat()] {
        run_as(
            &account,
            &["engine=prism; start_server\n", POSTGRES].concat(),
        );
    }
}

#[test]
#[long]
#[needs(docker, stack_example)]
fn postgres_keeps_its_bind_on_docker() {
    let prepare = "engine=docker; cp -r \"$repo/examples/stack\" .\n";
    run_with_docker(&DockerEngine::start(), &[prepare, POSTGRES].concat());
}

#[test]
fn a_start_refuses_a_bind_that_has_become_a_link() {
    run(r#"project one; stack one up; prismctl workload stop app-web
mv one/app/data elsewhere; ln -s "$PWD/elsewhere" one/app/data
prismctl workload start app-web --detach; soon says 'symbolic link' prismctl workload get app-web -o json"#);
}

#[test]
fn up_follows_a_project_that_was_moved() {
    run(
        r#"project one; stack one up; inside sh -c 'echo row > /data/db'
mv one two; stack two up; same "$(inside cat /data/db)" row"#,
    );
}
