//! Tests pulling and caching images from registries.

use prism_test_kit::long;

use super::bash;

#[test]
fn a_short_name_is_pulled_once_for_this_platform_through_a_mirror() {
    bash(
        r#"registry; export PRISM_REGISTRY_MIRROR=http://$at
same "$(prismctl run --image turbine -- sh -c 'echo $WHICH')" 'turbine True'
grep /v2/library/turbine/manifests/latest ~/asked; kill $!
same "$(prismctl run --image turbine:latest -- sh -c 'echo $WHICH')" 'turbine True'"#,
    );
}

#[test]
#[long]
fn pulls_use_docker_credentials() {
    bash(
        r#"registry
fails 'docker login' prismctl image pull $at/private
mkdir ~/.docker; echo "{\"auths\": {\"$at\": {\"auth\": \"$(printf me:word | base64)\"}}}" > ~/.docker/config.json
prismctl run --image $at/private -- sh -c 'test -e /private'"#,
    );
}

#[test]
#[long]
fn invalid_registry_responses_leave_no_image() {
    bash(
        r#"registry; server
fails 'does not match that digest' prismctl image pull $at/digest
fails 'bytes' prismctl image pull $at/size
fails redirected prismctl image pull $at/circle
fails escaped prismctl image pull $at/trick
fails s390x prismctl job submit --image $at/foreign -- sh
fails 404 prismctl job submit --image $at/absent -- sh
fails 'does not match that digest' prismctl run --image $at/digest -- sh
same "$(prismctl image ls | grep $at; find $XDG_DATA_HOME -name escaped -o -path '*/images/*' -name sh)" """#,
    );
}

#[test]
#[long]
fn a_node_tries_its_peers_before_the_registry() {
    bash(
        r#"registry; server; prismctl image pull $at/one; rm ~/asked
worker far; prismctl node cordon first
sb create --name box --image $at/one
same "$(sb exec box -- sh -c 'echo $WHICH')" 'one True'; test ! -e ~/asked"#,
    );
}

#[test]
#[long]
fn a_full_cache_evicts_unused_images() {
    bash(
        r#"registry; server --image-cache 1Mi
sb create --name box --image $at/one
prismctl image pull $at/two; prismctl image pull $at/three
kept() { same "$(prismctl image ls | grep -o '/[a-z]*:' | xargs)" '/one: /three:'; }; soon kept
fails 'is in use by' prismctl image rm $at/one
touch ~/rebuilt; prismctl run --image $at/two -- sh -c 'test -e /two' "#,
    );
}

#[test]
#[long]
fn a_snapshot_pins_its_image_and_a_rejected_removal_keeps_the_tag() {
    bash(
        r#"server --image-cache 1Mi; registry
sb create --name box --image $at/one; sb snapshot box --name saved; sb rm box
prismctl image pull $at/two; fails 'in use by a sandbox or snapshot' prismctl image rm $at/one; kill $!
sb create --snapshot saved; prismctl run --image $at/one -- sh -c :"#,
    );
}

#[test]
#[long]
fn registry_credentials_on_the_server_suffice_for_a_worker() {
    bash(
        r#"registry; mkdir login; echo "{\"auths\": {\"$at\": {\"auth\": \"$(printf me:word | base64)\"}}}" > login/config.json
DOCKER_CONFIG=$PWD/login server; worker far; prismctl node cordon first
prismctl run --image $at/private -- sh -c :
soon prismctl image rm $at/private; prismctl image pull $at/private"#,
    );
}

#[test]
#[long]
fn a_sweep_is_not_extended_after_its_image_changes() {
    bash(
        r#"registry; it() { echo "{sweep: it, image: '$at/one', command: 'echo \$WHICH', space: {x: $1}}" > it.yaml; prismctl run it.yaml; }
it [1]; it [1,2] 2>&1 | grep kept
touch ~/rebuilt; prismctl image pull $at/one; it [1,2,3]
same "$(prismctl job logs it --all | uniq)" 'rebuilt True'"#,
    );
}
