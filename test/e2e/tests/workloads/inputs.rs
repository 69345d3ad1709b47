//! Tests that uploaded files and secret versions belong to a revision.

use super::on_one_node;

#[test]
fn a_rollback_restores_the_uploaded_project_and_files() {
    on_one_node(
        r#"mkdir app; echo code-1 > app/code; echo settings-1 > settings
up() { apply "project: app, python: none, files: [settings], command: exec $nap"; }
contents() { in_web 'cat code settings' | xargs; }
up; touch app/code settings; says unchanged up
echo code-two > app/code; echo settings-two > settings; up; same "$(contents)" 'code-two settings-two'
rm -r app settings; wl rollback web; same "$(contents)" 'code-1 settings-1'; wl rm web"#,
    );
}

#[test]
fn a_changed_secret_is_stale_until_the_next_apply() {
    on_one_node(
        r#"up() { apply "secrets: [key], command: 'echo \$KEY | rev; exec $nap'"; }
echo first-value | prismctl secret set key; up; before=$(naps)
echo second-value | prismctl secret set key; has stale_secrets '["key"]'; same "$(naps)" "$before"
up; has revision 2; has stale_secrets '[]'; soon says eulav-dnoces logs; wl rm web"#,
    );
}
