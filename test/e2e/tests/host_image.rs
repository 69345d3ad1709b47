//! Shell functions that build small test images from the host's own programs.

/// Defines `copy_programs` and `load_directory`.
pub(crate) const HOST_IMAGE: &str = include_str!("host_image.sh");
