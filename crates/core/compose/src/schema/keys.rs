//! Top-level keys, and the shapes that many keys share.

use super::ValueShape::{self, *};
use super::service::SERVICE;
use crate::syntax;

pub(super) const TEXTS: ValueShape = List(&Text);
pub(super) const SET: ValueShape = Unique(|item| item.text().to_owned(), &Text);
pub(super) const ONE_OR_SET: ValueShape = Short(syntax::one_or_list, &SET);
pub(super) const LABELS: ValueShape = Short(syntax::labels, &Dict(&Text));

pub(crate) const PROJECT: ValueShape = Record(&[
    ("version name", Text),
    ("include", List(&Wrapped("path", &INCLUDE))),
    ("services", Named(&SERVICE)),
    ("networks", Named(&Nullable(&NETWORK))),
    ("volumes", Named(&Nullable(&VOLUME))),
    ("secrets", Named(&SECRET)),
    ("configs", Named(&CONFIG)),
    ("models", Named(&MODEL)),
]);

const INCLUDE: ValueShape = Record(&[("path env_file", ONE_OR_SET), ("project_directory", Text)]);

const EXTERNAL: ValueShape = Either(&Flag, &Record(&[("name", Text)]));

const NETWORK: ValueShape = Record(&[
    ("name driver", Text),
    ("driver_opts labels", LABELS),
    ("external", EXTERNAL),
    ("internal attachable", Flag),
    ("enable_ipv4 enable_ipv6", Kept(&Flag)),
    ("ipam", IPAM),
]);

const IPAM: ValueShape = Record(&[
    ("driver", Text),
    ("options", LABELS),
    ("config", List(&POOL)),
]);

const POOL: ValueShape = Record(&[("subnet ip_range gateway", Text), ("aux_addresses", LABELS)]);

const VOLUME: ValueShape = Record(&[
    ("name driver", Text),
    ("driver_opts labels", LABELS),
    ("external", EXTERNAL),
]);

const SECRET: ValueShape = Record(&[
    ("name environment file driver template_driver", Text),
    ("driver_opts labels", LABELS),
    ("external", EXTERNAL),
]);

const CONFIG: ValueShape = Record(&[
    ("name environment file template_driver", Text),
    ("content", Kept(&Text)),
    ("labels", LABELS),
    ("external", EXTERNAL),
]);

const MODEL: ValueShape = Record(&[
    ("name", Text),
    ("model", Required(&Text)),
    ("context_size", Count),
    ("runtime_flags", TEXTS),
]);
