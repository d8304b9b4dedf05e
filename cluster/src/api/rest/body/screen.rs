//! Checks a JSON body for size, nesting depth and duplicate keys before it is parsed into memory.

use std::collections::BTreeSet;
use std::fmt;

use bridge_model::text::Quoted;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::{OBJECTS_MAX, too_many_objects};

/// Maximum nesting depth, the same as for a site document.
const DEPTH_MAX: usize = 64;
/// Maximum number of JSON values of any type. Each takes at least 32 bytes of memory, for as little as two bytes of
/// text.
const VALUES_MAX: usize = 2_000_000;

/// Counts the objects in a JSON text. A duplicate key is an error, because only one of its values would take effect.
pub(super) fn count_objects(text: &str) -> serde_json::Result<usize> {
    let (mut objects, mut values) = (0, 0);
    Screen { objects: &mut objects, values: &mut values, depth: 0 }
        .deserialize(&mut serde_json::Deserializer::from_str(text))?;
    Ok(objects)
}

struct Screen<'a> {
    objects: &'a mut usize,
    values: &'a mut usize,
    /// Number of arrays and objects that enclose this value.
    depth: usize,
}

impl Screen<'_> {
    fn inner(&mut self) -> Screen<'_> {
        Screen { objects: self.objects, values: self.values, depth: self.depth + 1 }
    }

    fn check_depth<E: Error>(&self) -> Result<(), E> {
        if self.depth == DEPTH_MAX {
            return Err(E::custom(format!(
                "lists and objects are nested more than {DEPTH_MAX} deep"
            )));
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Screen<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        *self.values += 1;
        if *self.values > VALUES_MAX {
            return Err(Error::custom(format!(
                "a body has at most {VALUES_MAX} JSON values: send several requests"
            )));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Screen<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<(), A::Error> {
        self.check_depth()?;
        *self.objects += 1;
        if *self.objects > OBJECTS_MAX {
            return Err(Error::custom(too_many_objects()));
        }
        let mut keys = BTreeSet::new();
        while let Some(key) = entries.next_key::<String>()? {
            if let Some(key) = keys.replace(key) {
                return Err(Error::custom(format!("key {} is given twice", Quoted(&key))));
            }
            entries.next_value_seed(self.inner())?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        self.check_depth()?;
        while items.next_element_seed(self.inner())?.is_some() {}
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }
}
