//! The macro that declares each validation error of a site once.
//!
//! The enum, its messages, the locations in a site file and `sluice explain` follow from the declaration.

/// Declares an error enum. Every variant has the field `object`, a stable code, and these entries:
///
/// * `meaning`: the violated rule, which `sluice explain` prints.
/// * `message`, `help`: the error and the suggested fix, as arguments of `format!`.
/// * `spot`: the `FieldPath` of the faulty value.
/// * `other`: the conflicting or referenced object, if any.
///
/// All entries but `meaning` see the variant's fields by reference. `wrapping` adds a variant that delegates to another
/// enum of this macro.
macro_rules! site_errors {
    (
        $(#[$about:meta])*
        pub enum $name:ident $(, wrapping $wrapper:ident($inner:ty))?;
        $(
            $(#[$note:meta])*
            $variant:ident { $($(#[$doc:meta])* $key:ident: $type:ty),+ $(,)? } = $code:literal,
                meaning: $meaning:literal,
                message: ($($message:tt)+),
                help: ($($help:tt)+),
                spot: $spot:expr, other: $other:expr;
        )+
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = $meaning] $(#[$note])* $variant { $($(#[$doc])* $key: $type),+ },)+
            $($wrapper($inner),)?
        }

        #[allow(unused_variables, reason = "an entry uses only some fields of its variant")]
        impl $name {
            /// The code and the meaning of each error, without those of a wrapped enum.
            pub const MEANINGS: &'static [(&'static str, &'static str)] = &[$(($code, $meaning)),+];

            /// A stable name for the kind of error.
            pub const fn code(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $code,)+
                    $(Self::$wrapper(error) => error.code(),)?
                }
            }

            /// The object at fault.
            pub const fn object(&self) -> &$crate::topology::ObjectRef {
                match self {
                    $(Self::$variant { object, .. } => object,)+
                    $(Self::$wrapper(error) => error.object(),)?
                }
            }

            /// The conflicting or referenced object, if any.
            pub fn other(&self) -> Option<&$crate::topology::ObjectRef> {
                match self {
                    $(Self::$variant { $($key),+ } => $other,)+
                    $(Self::$wrapper(error) => error.other(),)?
                }
            }

            /// The location of the faulty value within the object.
            pub const fn spot(&self) -> $crate::topology::FieldPath {
                match self {
                    $(Self::$variant { $($key),+ } => $spot,)+
                    $(Self::$wrapper(error) => error.spot(),)?
                }
            }

            /// The suggested fix.
            pub fn help(&self) -> String {
                match self {
                    $(Self::$variant { $($key),+ } => format!($($help)+),)+
                    $(Self::$wrapper(error) => error.help(),)?
                }
            }
        }

        #[allow(unused_variables, reason = "a message uses only some fields of its variant")]
        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$variant { $($key),+ } => write!(f, $($message)+),)+
                    $(Self::$wrapper(error) => std::fmt::Display::fmt(error, f),)?
                }
            }
        }

        impl std::error::Error for $name {}

        $(impl From<$inner> for $name {
            fn from(error: $inner) -> Self {
                Self::$wrapper(error)
            }
        })?
    };
}

pub(super) use site_errors;
