//! Traits that released messages had, and that prost no longer derives because the messages have gained fields.

use std::hash::{Hash, Hasher};

use crate::v1::{CheckOnHostResponse, RestoreResponse};

impl Eq for CheckOnHostResponse {}

impl Hash for CheckOnHostResponse {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.notes, &self.refusal).hash(state);
    }
}

impl Eq for RestoreResponse {}

impl Hash for RestoreResponse {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.revision, self.differences, &self.notes).hash(state);
    }
}
