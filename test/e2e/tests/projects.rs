//! Tests that a project runs unmodified with its environment, data, images and secrets, and that its output files are returned.

mod bucket;
mod choosing;
mod folders;
mod images;
mod outputs;
mod python;
mod registries;
mod secrets;
mod volumes;

fn bash(lines: &str) {
    let place = prism_e2e::TestEnv::new();
    place.write("../home/registry.py", include_str!("projects/registry.py"));
    place.bash(&[include_str!("projects/words.sh"), lines].concat());
}
