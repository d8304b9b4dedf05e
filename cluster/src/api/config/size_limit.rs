//! Keeps responses within the message size that the client accepts, and reports what was omitted.

use bridge_model::topology::{Change, Difference};
use bridge_model::types::Revision;
use prost::Message as _;
use proto::failure::BadField;
use proto::field::bad;
use proto::limits::{ANSWER_BYTES, ANSWER_BYTES_HEADER, LARGEST_ANSWER_BYTES};
use proto::v1;
use tonic::Request;

/// Encoding overhead of a list element: its field tag and length.
pub(super) const ELEMENT_BYTES: usize = 6;
/// Bytes reserved for an [`v1::OmittedDifferences`].
pub(super) const OMITTED_BYTES: usize = 80;
/// Bytes reserved for page tokens and for the notes about omissions.
const RESERVE_BYTES: usize = 1024;
/// The smallest response limit that a client may request.
const SMALLEST_ANSWER_BYTES: usize = 16 << 10;

const TOKEN_PREFIX: &str = "differences:";

/// The bytes that remain available in a response.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct SizeBudget(usize);

impl SizeBudget {
    /// The budget for REST, whose clients have no message size limit. It is passed as an extension of the request.
    pub(in crate::api) const UNLIMITED: Self = Self(usize::MAX);

    /// Returns the budget for the response size that the sender of `request` accepts.
    pub(in crate::api) fn of<T>(request: &Request<T>) -> Result<Self, BadField> {
        if let Some(budget) = request.extensions().get() {
            return Ok(*budget);
        }
        let bytes = match request.metadata().get(ANSWER_BYTES_HEADER) {
            None => ANSWER_BYTES,
            Some(value) => {
                let bytes = value.to_str().ok().and_then(|text| text.parse().ok());
                bytes.ok_or_else(|| bad(ANSWER_BYTES_HEADER, &"expected a number of bytes"))?
            }
        };
        Ok(Self(bytes.clamp(SMALLEST_ANSWER_BYTES, LARGEST_ANSWER_BYTES) - RESERVE_BYTES))
    }

    /// Deducts bytes that are sent in any case.
    pub(super) const fn spend(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes);
    }

    /// Deducts a list element of this size if it fits, and returns whether it did.
    pub(in crate::api) const fn try_spend(&mut self, bytes: usize) -> bool {
        let fits = bytes + ELEMENT_BYTES <= self.0;
        if fits {
            self.spend(bytes + ELEMENT_BYTES);
        }
        fits
    }

    /// Returns the leading `differences` that fit. `start` is their position in the history, if they are recorded
    /// there.
    pub(super) fn list(&mut self, differences: &[Difference], start: Option<Offset>) -> Listed {
        let converted = differences.iter().map(v1::Difference::from);
        let listed = converted.take_while(|next| self.try_spend(next.encoded_len())).collect();
        Listed::new(listed, differences, start)
    }

    /// Builds the response to a restore, with the `differences` that fit.
    pub(in crate::api) fn restore_response(
        mut self,
        revision: Revision,
        differences: &[Difference],
        notes: Vec<String>,
    ) -> v1::RestoreResponse {
        let mut notes = self.notes(notes);
        let listed = self.list(differences, None);
        notes.extend(listed.note());
        v1::RestoreResponse {
            revision: revision.0,
            differences: u32::try_from(differences.len()).unwrap_or(u32::MAX),
            notes,
            changes: listed.differences,
            omitted: listed.omitted,
            ..Default::default()
        }
    }

    /// Returns the effects that fit into half of the budget. The worst stays in any case.
    pub(in crate::api) fn traffic(&mut self, mut traffic: v1::TrafficImpact) -> v1::TrafficImpact {
        let mut share = Self(self.0 / 2);
        let fitting =
            traffic.effects.iter().take_while(|it| share.try_spend(it.encoded_len())).count();
        traffic.effects.truncate(fitting.max(1));
        self.spend(traffic.encoded_len() + ELEMENT_BYTES);
        traffic
    }

    /// Returns the leading `notes` that fit into a quarter of the budget, plus a final note that counts the rest.
    pub(super) fn notes(&mut self, mut notes: Vec<String>) -> Vec<String> {
        let mut share = Self(self.0 / 4);
        let fitting = notes.iter().take_while(|note| share.try_spend(note.len())).count();
        self.spend(self.0 / 4 - share.0);
        let omitted = notes.len() - fitting;
        if omitted > 0 {
            notes.truncate(fitting);
            notes.push(format!("{omitted} more notes do not fit into this answer"));
        }
        notes
    }
}

/// The differences that fit into a response, and a count of the omitted ones.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) differences: Vec<v1::Difference>,
    pub(super) omitted: Option<v1::OmittedDifferences>,
}

impl Listed {
    /// Creates a list of `differences`, which must be a prefix of `all`, and counts the rest of `all` as omitted.
    pub(super) fn new(
        differences: Vec<v1::Difference>,
        all: &[Difference],
        start: Option<Offset>,
    ) -> Self {
        let rest = all.get(differences.len()..).unwrap_or_default();
        let count = |kind| {
            let count = rest.iter().filter(|difference| difference.kind == kind).count();
            u32::try_from(count).unwrap_or(u32::MAX)
        };
        let next = start.map(|start| Offset { index: start.index + differences.len(), ..start });
        let omitted = (!rest.is_empty()).then(|| v1::OmittedDifferences {
            added: count(Change::Added),
            changed: count(Change::Changed),
            removed: count(Change::Removed),
            page_token: next.map_or_default(Offset::token),
        });
        Self { differences, omitted }
    }

    /// Describes the omission in a note, for people and for clients that do not know the `omitted` field.
    pub(super) fn note(&self) -> Option<String> {
        let v1::OmittedDifferences { added, changed, removed, .. } = self.omitted.as_ref()?;
        Some(format!(
            "the list is too long for one answer: it omits {added} objects to add, {changed} to \
             change and {removed} to remove"
        ))
    }
}

/// A position among the differences of a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offset {
    pub(super) revision: Revision,
    pub(super) index: usize,
}

impl Offset {
    pub(super) const fn first(revision: Revision) -> Self {
        Self { revision, index: 0 }
    }

    fn token(self) -> String {
        format!("{TOKEN_PREFIX}{}:{}", self.revision, self.index)
    }

    /// Parses a page token for differences. Returns `None` for any other token.
    pub(super) fn from_token(token: &str) -> Option<Self> {
        let (revision, index) = token.strip_prefix(TOKEN_PREFIX)?.split_once(':')?;
        Some(Self { revision: Revision(revision.parse().ok()?), index: index.parse().ok()? })
    }
}
