//! Promise: a project runs as it is, with its environment, data, images and secrets, and its files come back.

#[path = "projects/choosing.rs"]
mod choosing;
#[path = "projects/folders.rs"]
mod folders;
#[path = "projects/images.rs"]
mod images;
#[path = "projects/outputs.rs"]
mod outputs;
#[path = "projects/secrets.rs"]
mod secrets;
#[path = "projects/volumes.rs"]
mod volumes;

fn bash(lines: &str) {
    let place = prism_e2e::Place::new();
    place.write("../home/registry.py", include_str!("projects/registry.py"));
    place.bash(&[include_str!("projects/words.sh"), lines].concat());
}
