//! Writes an enum value of a newer release as its number, as proto3 JSON specifies. pbjson would fail instead, so
//! `build.rs` makes its serializers call [`OrNumber`].

use prost::UnknownEnumValue;
use serde::{Serialize, Serializer};

pub(crate) struct OpenEnum<T>(Result<T, UnknownEnumValue>);

impl<T: Serialize> Serialize for OpenEnum<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Ok(known) => known.serialize(serializer),
            Err(UnknownEnumValue(number)) => serializer.serialize_i32(*number),
        }
    }
}

pub(crate) trait OrNumber<T> {
    /// Never fails. The generated code expects a `Result`.
    fn or_number<E>(self) -> Result<OpenEnum<T>, E>;
}

impl<T> OrNumber<T> for Result<T, UnknownEnumValue> {
    fn or_number<E>(self) -> Result<OpenEnum<T>, E> {
        Ok(OpenEnum(self))
    }
}
