//! The macro and types that declare the keys of the site file.
//!
//! [`site_keys!`] declares a struct and its keys together. The parser, the writer, diffs, `sluice set`,
//! `sluice explain` and the tables of `docs/reference/site-file.md` derive from it.

use super::node::Node;
use super::object::Object;
use super::values::{Errors, Read};
use crate::topology::Value;

/// Declares a struct whose fields are keys of the site file, in the order in which they are written:
///
/// ```text
/// /// What the key means, for operators: `sluice explain` prints this.
/// field: Type = default => Key::new("key", FORMAT);
/// ```
///
/// A key without a default is required. A field that stands for several keys takes a [`Group`]. The
/// signature of a constructor may follow the struct; it takes the fields that have no default.
macro_rules! site_keys {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $($(#[doc = $meaning:literal])+ $field:ident: $type:ty $(= $default:expr)? => $keys:expr;)+
        }
    ) => {
        $(#[$attribute])*
        #[allow(clippy::doc_markdown, reason = "the comments are printed on terminals too")]
        $visibility struct $name {
            $($(#[doc = $meaning])+ $visibility $field: $type,)+
        }

        impl $crate::site::keys::Mapping for $name {
            fn read(object: &mut $crate::site::object::Object<'_, '_>) -> Option<Self> {
                // Read every key before failing on a missing one, so that all errors are found.
                $(let $field = $keys $(.with_default($default))?.read(object);)+
                Some(Self { $($field: $field?),+ })
            }

            fn fields(&self) -> Vec<$crate::site::keys::Field> {
                let mut fields = Vec::new();
                $($keys $(.with_default($default))?.write(&self.$field, &mut fields);)+
                fields
            }

            fn keys() -> Vec<$crate::site::KeyInfo> {
                let mut keys = Vec::new();
                $($keys $(.with_default($default))?.describe(concat!($($meaning),+), &mut keys);)+
                keys
            }
        }
    };
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $($(#[doc = $meaning:literal])+ $field:ident: $type:ty $(= $default:expr)? => $keys:expr;)+
        }
        $new_visibility:vis fn $new:ident($($argument:ident: $argument_type:ty),*);
    ) => {
        site_keys! {
            $(#[$attribute])*
            $visibility struct $name { $($(#[doc = $meaning])+ $field: $type $(= $default)? => $keys;)+ }
        }

        impl $name {
            /// Creates the object with every other key at its default.
            $new_visibility fn $new($($argument: $argument_type),*) -> Self {
                $($(let $field: $type = $default;)?)+
                Self { $($field),+ }
            }
        }
    };
}
pub(crate) use site_keys;

/// A struct that the site file holds as a mapping. [`site_keys!`] implements it.
pub(crate) trait Mapping: Sized {
    /// Reads the struct's keys. An unreadable value is reported, then treated as omitted.
    fn read(object: &mut Object<'_, '_>) -> Option<Self>;

    /// The struct's keys with their values, defaults included.
    fn fields(&self) -> Vec<Field>;

    /// Describes the struct's keys for the site-file reference.
    fn keys() -> Vec<KeyInfo>;

    /// Reads the struct as the value of another key. Messages call it a `noun`.
    fn read_nested(errors: &mut Errors, node: &Node, noun: &'static str) -> Option<Self> {
        let mut object = Object::open(errors, node, noun)?;
        let read = Self::read(&mut object).filter(|_| object.is_readable());
        object.close();
        read
    }

    /// Writes the struct as the value of another key.
    fn to_value(&self) -> Value {
        let set = self.fields().into_iter().filter(|field| field.value != Value::Absent);
        Value::Map(set.map(|field| (field.key, field.value)).collect())
    }
}

/// One key of an object, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    pub(crate) key: &'static str,
    pub(crate) value: Value,
    /// Whether the key is part of the object's name, and so is the same in every version of the object.
    pub(crate) identity: bool,
    /// Whether the value is the default, so that the key can be omitted.
    pub(crate) is_default: bool,
}

/// The description of one site-file key, for the reference documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyInfo {
    pub name: &'static str,
    /// A description of the accepted values.
    pub holds: &'static str,
    /// The default, or `None` if the key is required.
    pub default: Option<String>,
    /// The description shown by `sluice explain`.
    pub meaning: &'static str,
    /// Extra Markdown for the reference page.
    pub note: Option<&'static str>,
    /// The JSON names of the API fields that hold the key. `None` means the field of the same name.
    pub api_fields: Option<&'static [&'static str]>,
    /// The keys nested in the value.
    pub keys: Vec<KeyInfo>,
}

/// The reader and writer for one type of value.
pub(crate) struct Format<V> {
    /// A description of the accepted values, for the reference.
    pub(super) holds: &'static str,
    pub(super) read: Read<V>,
    pub(super) write: fn(&V) -> Value,
}

/// A site-file key that maps to a field of type `T`. The key's values are of type `V`, and `T` is `V` or `Option<V>`.
pub(crate) struct Key<T, V> {
    info: KeyInfo,
    format: Format<V>,
    to_field: fn(V) -> T,
    to_value: fn(&T) -> Option<&V>,
    default: Option<T>,
    default_text: Option<&'static str>,
    nested: fn() -> Vec<KeyInfo>,
    is_identity: bool,
    is_always_required: bool,
}

impl<Plain> Key<Plain, Plain> {
    /// A key whose field always has a value.
    pub(crate) fn new(name: &'static str, format: Format<Plain>) -> Self {
        Self::converting(name, format, |value| value, |field| Some(field))
    }
}

impl<V> Key<Option<V>, V> {
    /// A key whose field may have no value.
    pub(crate) fn optional(name: &'static str, format: Format<V>) -> Self {
        Self::converting(name, format, Some, Option::as_ref)
    }
}

impl<T, V> Key<T, V> {
    fn converting(
        name: &'static str,
        format: Format<V>,
        to_field: fn(V) -> T,
        to_value: fn(&T) -> Option<&V>,
    ) -> Self {
        Self {
            info: KeyInfo { name, holds: format.holds, ..KeyInfo::default() },
            format,
            to_field,
            to_value,
            default: None,
            default_text: None,
            nested: Vec::new,
            is_identity: false,
            is_always_required: false,
        }
    }

    /// Marks the key as part of the object's name.
    pub(crate) fn identity(self) -> Self {
        Self { is_identity: true, ..self }
    }

    /// Marks the key as required. Its default is used only after an error, so that checking can continue.
    pub(crate) fn required(self) -> Self {
        Self { is_always_required: true, ..self }
    }

    /// Sets the text that the reference shows instead of the default value.
    pub(crate) fn unset(self, text: &'static str) -> Self {
        Self { default_text: Some(text), ..self }
    }

    /// Sets the nested keys, for the reference.
    pub(crate) fn nested(self, nested: fn() -> Vec<KeyInfo>) -> Self {
        Self { nested, ..self }
    }

    /// Sets [`KeyInfo::note`].
    pub(crate) fn note(mut self, note: &'static str) -> Self {
        self.info.note = Some(note);
        self
    }

    /// Sets [`KeyInfo::api_fields`].
    pub(crate) fn api(mut self, fields: &'static [&'static str]) -> Self {
        self.info.api_fields = Some(fields);
        self
    }

    pub(crate) fn with_default(self, default: T) -> Self {
        Self { default: Some(default), ..self }
    }

    /// The value to use if the key is omitted, or `None` if the key is required.
    fn if_left_out(&self) -> Option<&T> {
        self.default.as_ref().filter(|_| !self.is_always_required)
    }

    fn value(&self, field: &T) -> Value {
        (self.to_value)(field).map_or(Value::Absent, self.format.write)
    }

    pub(crate) fn read(self, object: &mut Object<'_, '_>) -> Option<T> {
        let may_be_absent = self.if_left_out().is_some_and(|it| (self.to_value)(it).is_none());
        if may_be_absent && object.says_none(self.info.name, self.format.read) {
            return self.default;
        }
        let value = match self.if_left_out() {
            Some(_) => object.optional(self.info.name, self.format.read),
            None => object.required(self.info.name, self.format.read),
        };
        value.map(self.to_field).or(self.default)
    }

    pub(crate) fn write(self, field: &T, fields: &mut Vec<Field>)
    where
        T: PartialEq,
    {
        let value = self.value(field);
        let is_default = value == Value::Absent || self.if_left_out() == Some(field);
        fields.push(Field { key: self.info.name, value, identity: self.is_identity, is_default });
    }

    pub(crate) fn describe(self, meaning: &'static str, keys: &mut Vec<KeyInfo>) {
        let default =
            self.if_left_out().map(|field| match (self.default_text, self.value(field)) {
                (Some(text), _) => text.to_owned(),
                (None, Value::Absent) => "none".to_owned(),
                (None, Value::List(items)) if items.is_empty() => "empty".to_owned(),
                (None, Value::Text(text)) => text,
                (None, other) => other.to_string(),
            });
        keys.push(KeyInfo { default, meaning: meaning.trim(), keys: (self.nested)(), ..self.info });
    }
}

/// The keys of `K`, combined into one field of type `T`. They appear among the object's other keys, with their own
/// defaults and descriptions.
pub(crate) struct Group<K, T> {
    /// Combines the keys into the field, and may report invalid combinations.
    pub(super) join: fn(K, &mut Object<'_, '_>) -> T,
    pub(super) split: fn(&T) -> K,
}

impl<Inner: Clone> Group<Inner, Inner> {
    /// A group for a field that is itself a mapping.
    pub(crate) fn inline() -> Self {
        Self { join: |keys, _| keys, split: Inner::clone }
    }
}

#[expect(clippy::unused_self, reason = "`site_keys!` calls the same methods as on a key")]
impl<K: Mapping, T> Group<K, T> {
    pub(crate) fn with_default(self, _: T) -> Self {
        self
    }

    pub(crate) fn read(self, object: &mut Object<'_, '_>) -> Option<T> {
        K::read(object).map(|keys| (self.join)(keys, object))
    }

    pub(crate) fn write(self, field: &T, fields: &mut Vec<Field>) {
        fields.extend((self.split)(field).fields());
    }

    pub(crate) fn describe(self, _: &'static str, keys: &mut Vec<KeyInfo>) {
        keys.extend(K::keys());
    }
}
