//! Certificates and tokens of every kind, each shown at the real listener: nobody is let in who should not be, each is counted by its
//! reason, and the good ones among them get in, so that a listener that refuses all cannot pass.
#![allow(clippy::too_many_lines, reason = "tables of cases")]

use crate::kit;

mod certificates;
mod forge;
mod tokens;
