//! Tests an image's `ENTRYPOINT`, `CMD`, `WORKDIR` and `USER` in jobs and sandboxes.

use prism_e2e::TestEnv;
use prism_test_kit::needs;

use crate::host_image::HOST_IMAGE;

fn with_image(lines: &str) {
    TestEnv::new().bash(
        &[
            include_str!("projects/words.sh"),
            HOST_IMAGE,
            include_str!("image_settings.sh"),
            lines,
        ]
        .concat(),
    );
}

#[test]
#[needs(root)]
fn a_job_uses_the_images_settings_on_request_or_without_a_command() {
    with_image(
        r#"same "$(run -- /opt/report own)" 'own 0 /work /work'
fails /bin/prepare run -- report own
fails WORKDIR run -- cat missing
same "$(run)" 'default 70 /srv /home/app'
same "$(run --image-settings -- report own)" 'own 70 /srv /home/app'
same "$(echo input | run --stdin --image-settings -- 'report $(cat)')" 'input 70 /srv /home/app'
echo one > private; chmod 600 private
same "$(run --user app --workdir /srv --file private -- 'echo two >> /work/private; cat /work/private' | xargs)" 'one two'"#,
    );
}

#[test]
#[needs(root)]
fn a_sandbox_uses_the_images_settings_on_request() {
    with_image(
        r#"sb create --name bare --image app; fails /bin/prepare sb exec bare -- report own
sb create --name box --image app --image-settings
same "$(sb exec box -- report own)" 'own 70 /srv /home/app'
same "$(sb exec box --user 0 -- id -u)" 0"#,
    );
}

#[test]
fn job_get_shows_the_digest() {
    with_image(
        "prismctl job submit --name it --image app -- id; prismctl job get it | grep -i 'digest.*sha256:'",
    );
}
