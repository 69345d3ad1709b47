//! Tests that a project runs unmodified with its environment, data, images and secrets, and that its output files are returned.

mod bucket;
mod bytecode;
mod choosing;
mod folders;
mod images;
mod job_inputs;
mod outputs;
mod python;
mod registries;
mod secrets;
mod volumes;

use prism_test_kit::every_test;

use crate::host_image::HOST_IMAGE;

every_test!(also_as_user);

fn bash(lines: &str) {
    let place = prism_e2e::TestEnv::new();
    place.write("../home/registry.py", include_str!("projects/registry.py"));
    place.write("../home/host_image.sh", HOST_IMAGE);
    place.bash(&[include_str!("projects/words.sh"), lines].concat());
}
