//! Tests the pause of idle sandboxes.

use super::with_box;

#[test]
fn an_idle_sandbox_pauses_and_wakes_with_its_processes() {
    with_box(
        r#"
sb rm box; sb create --name box --memory 200Mi --pause-idle 2s
is_paused() { sb get box | grep PAUSED; }
inside 'sleep 600 & echo $! > pid'
# The command would never finish in a paused sandbox.
inside 'sleep 3'; soon is_paused
inside 'kill -0 $(cat pid)'
"#,
    );
}
