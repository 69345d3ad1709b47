//! Tests that Prism's engine and Docker treat images alike.

use prism_test_kit::{long, needs};

use super::DockerNode;

const KINDS: [&str; 2] = ["container", "docker"];

/// `docker import` cannot set every instruction, so this uses `docker build`.
const BUILD_APP: &str = r#"cat > main <<'END'
trap 'echo stopped >> /data/log; exit' USR1
echo "$* as $(id -u):$(id -g) in $PWD"
touch /tmp/ready
while :; do sleep 1 & wait; done
END
cat > Dockerfile <<END
FROM $busybox
COPY main /main
RUN chmod 644 /main && mkdir -m 750 /data && echo seeded > /data/log && chown -R app:app /data
WORKDIR /etc
USER app
VOLUME /data
STOPSIGNAL SIGUSR1
HEALTHCHECK --interval=1s --start-period=60s CMD test -e /tmp/ready
ENTRYPOINT ["/bin/sh", "/main"]
CMD ["default"]
END
DOCKER_BUILDKIT=0 docker build -q --network none -t $registry/app .
docker push $registry/app; docker rmi $registry/app"#;

#[test]
fn the_settings_of_an_image_take_effect() {
    let node = DockerNode::start();
    node.bash("docker", BUILD_APP);
    for kind in KINDS {
        node.bash(
            kind,
            r#"grace=30s; apply "image: '$registry/app'"
has instances.0.health healthy; soon says '^default as 1000:1001 in /etc$' logs
same "$(in_web 'stat -c %u:%g:%a /data')" 1000:1001:750
apply "image: '$registry/app', command: [custom]"; soon says '^custom as ' logs
same "$(in_web 'cat /data/log' | xargs)" 'seeded stopped'
says web-0- prismctl volume ls; wl rm web --volumes; soon lacks web-0- prismctl volume ls
lacks . docker volume ls -q"#,
        );
    }
}

#[test]
#[long]
fn only_apply_follows_a_tag_that_was_pushed_again() {
    let node = DockerNode::start();
    for kind in KINDS {
        let run = |lines: &str| {
            let helpers = r#"up() { apply "image: '$registry/app:latest', command: [sleep, '600']"; }
runs() { same "$(in_web 'cat /version')" $1; }
"#;
            node.bash(kind, &[helpers, lines].concat());
        };
        node.engine
            .push_image("app:latest", "echo one > version", &[]);
        run("up; says unchanged up");
        node.engine
            .push_image("app:latest", "echo two > version", &[]);
        run("wl restart web; runs one; up; runs two; wl rollback web; runs one; wl rm web");
    }
}

#[test]
#[needs(curl)]
fn a_failed_pull_stops_nothing() {
    let node = DockerNode::start();
    node.engine
        .push_image("broken", "echo broken > version", &[]);
    // The manifest still resolves, so the failure comes while the layer is downloaded.
    let storage = node
        .engine
        .directory()
        .join("registry/docker/registry/v2/repositories/broken");
    node.bash("docker", &format!(r#"layer=$(curl -fsS -H 'Accept: application/vnd.docker.distribution.manifest.v2+json' \
    -H 'Accept: application/vnd.oci.image.manifest.v1+json' $registry/v2/broken/manifests/latest | field layers.0.digest)
rm '{}'/_layers/sha256/${{layer#*:}}/link"#, storage.display()));
    for kind in KINDS {
        node.bash(kind, r#"up() { apply "image: '$1', command: 'cat /proc/sys/kernel/random/uuid > /tmp/run; exec sleep 600', update: {order: stop-first}"; }
up $busybox; before=$(in_web 'cat /tmp/run')
fails absent up $registry/absent; fails broken up $registry/broken
has revision 1; same "$(in_web 'cat /tmp/run')" "$before"; wl rm web"#);
    }
}

#[test]
#[long]
fn the_user_of_a_container_reads_its_files_and_secrets() {
    let node = DockerNode::start();
    for kind in KINDS {
        node.bash(kind, r#"echo hello > settings; echo open-sesame | prismctl secret set key
apply "image: '$busybox', user: app, command: [sleep, '600'], files: [settings], secrets: [key, {name: key, file: /run/key}]"
in_web 'test "$(id -u) $(cat settings) $KEY $(cat /run/key)" = "1000 hello open-sesame open-sesame"'
wl rm web"#);
    }
}

#[test]
#[long]
fn a_private_image_is_pulled_with_the_accounts_docker_login() {
    DockerNode::start().bash("docker", r#"private=127.0.0.1:5001
echo 'me:$2b$04$t8aRoo2sCNLWOmtYuSCS/.elD2ypY8lb63vtVKc.mRR3o4YCwtHeO' > users
echo "{version: 0.1, http: {addr: '$private'}, storage: {inmemory: {}}, auth: {htpasswd: {realm: test, path: users}}}" > registry.yml
docker-registry serve registry.yml &> registry.log &
login() { echo word | docker login -u me --password-stdin $private; }
soon login; docker pull $busybox; docker tag $busybox $private/app; docker push $private/app; docker rmi $busybox $private/app
up() { apply "image: '$private/app', command: [sleep, '600']"; }
for kind in container docker; do docker logout $private; fails $private up; login; up; wl rm web; done"#);
}

#[test]
fn the_user_owns_the_uploaded_project_but_not_the_files_of_the_image() {
    let node = DockerNode::start();
    node.engine
        .push_image("app", "mkdir -p work; touch work/image", &[]);
    for kind in KINDS {
        node.bash(
            kind,
            r#"mkdir -p site/log; echo old > site/log/old
apply "image: '$registry/app', user: app, command: [sleep, '600'], project: site"
in_web 'cd /work; echo >> log/old; touch log/new; test $(stat -c %u image) = 0'; wl rm web"#,
        );
    }
}

#[test]
fn only_sandboxes_and_jobs_add_host_defaults_to_an_image() {
    DockerNode::start().bash(
        "container",
        r#"cpu=0.1 apply "image: '$busybox', command: [sleep, '600']"
lacks '^(LANG|PYTHONUNBUFFERED|GOMAXPROCS)=' in_web env; wl rm web
sb create --name box --image $busybox; says LANG=C.UTF-8 sb exec box -- env; sb rm box
says LANG=C.UTF-8 prismctl run --image $busybox -- env"#,
    );
}

#[test]
fn a_volume_is_mounted_at_the_target_of_a_link_in_the_image() {
    let node = DockerNode::start();
    let files = "mkdir -p srv/db; echo seeded > srv/db/log; ln -s /srv/db link";
    node.engine.push_image("app", files, &[]);
    for kind in KINDS {
        node.bash(kind, r#"apply "image: '$registry/app', command: [sleep, '600'], volumes: [{name: db, at: /link, size: 10Mi, keep: true}]"
in_web 'test -L /link; echo kept >> /srv/db/log'; wl restart web
same "$(in_web 'cat /link/log' | xargs)" 'seeded kept'; wl rm web --volumes"#);
    }
}

#[test]
fn a_damaged_loaded_image_is_not_replaced_from_a_registry() {
    let node = DockerNode::start();
    let lines = r#"docker pull $busybox; docker save -o image.tar $busybox; prismctl image load image.tar
find "$data" -path '*/images/layers/*' -prune -exec rm -r {} +
fails 'layer is missing' apply "image: '$busybox', command: [sleep, '600']""#;
    node.bash(
        "container",
        &format!("data='{}'\n{lines}", node.server.place.data().display()),
    );
}
