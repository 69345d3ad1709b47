//! `Debug` for types that hold secrets, or fields that cannot be printed.

/// Implements `Debug` with only the listed fields: `opaque_debug!(Login, user)` prints
/// `Login { user: "ann", .. }`.
#[macro_export]
macro_rules! opaque_debug {
    ($name:ident $(<$lifetime:lifetime>)? $(, $field:ident)*) => {
        impl ::std::fmt::Debug for $name $(<$lifetime>)? {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}
