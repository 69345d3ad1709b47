//! Registry certificates, redirects, rate limits and the image size limit.

use prism_test_kit::needs;

use super::bash;

#[test]
#[needs(openssl)]
fn a_self_signed_registry_works_once_trusted() {
    bash(
        r#"openssl req -x509 -newkey ed25519 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.1 -keyout ~/registry.key -out ~/registry.crt
registry; fails certificate prismctl image pull $at/one
SSL_CERT_FILE=~/registry.crt prismctl image pull $at/one"#,
    );
}

#[test]
fn a_redirect_target_gets_only_its_own_login() {
    bash(
        r#"registry; target=localhost:${at#*:}; mkdir ~/.docker
login() { echo "{\"auths\": {\"$1\": {\"auth\": \"$(printf me:word | base64)\"}}}" > ~/.docker/config.json; }
login $at; fails "redirected to $target" prismctl image pull $at/moved
login $target; prismctl image pull $at/moved
grep 'token?scope=repository.*private' ~/asked"#,
    );
}

#[test]
fn a_pull_waits_only_for_a_briefly_busy_registry() {
    bash(
        r#"registry; prismctl image pull $at/busy
fails '3600 s' prismctl image pull $at/exhausted"#,
    );
}

#[test]
fn an_oversized_image_is_refused_before_its_download() {
    bash(
        r#"registry; server --max-image-size 1Ki
fails --max-image-size prismctl image pull $at/one
same "$(grep /blobs/ ~/asked)" ''"#,
    );
}

#[test]
fn the_size_limit_applies_to_the_unpacked_image() {
    bash(
        r#"registry; size=$(( $(find ~/image -type f -exec cat {} + | wc -c) / 1024 ))
PRISM_MAX_IMAGE_SIZE=$((size - 1))Ki fails 'unpacks to more than' prismctl image pull $at/one
PRISM_MAX_IMAGE_SIZE=$((size + 1))Ki prismctl image pull $at/one"#,
    );
}
