//! Reads objects with their status, and the revision history.

use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;

use bridge_model::replicated::{
    Changes, Etag, HistoryTruncated, MemberRole, Record, Replicated, Stamp,
};
use bridge_model::topology::{Filter, ObjectRef};
use bridge_model::types::{Name, Revision};
use prost::Message as _;
use proto::failure::Failure;
use proto::field::{self, bad};
use proto::{replicated, resource, v1};

use super::super::conditions::{self, Conditions};
use super::super::page::{key_before, page, token_after};
use super::super::{Backend, LocalHost, wire};
use super::size_limit::{ELEMENT_BYTES, Listed, OMITTED_BYTES, Offset, SizeBudget};
use super::watch::compacted;

/// Default number of revisions per page.
const REVISIONS_DEFAULT: usize = 50;
/// Maximum number of revisions per page.
const REVISIONS_LIMIT: usize = 1000;
/// Maximum number of hosts in a brief status.
const BRIEF_HOSTS: usize = 3;
/// Maximum number of pages of matches for which a filter's index is used. Each page sorts all index matches, so with
/// more pages it is cheaper to scan all objects of the kind.
const INDEXED_PAGES: usize = 8;

/// How far a host has applied the site, as known to the local member.
struct Progress {
    host: String,
    applied: Revision,
    last_heard: Option<pbjson_types::Duration>,
    refusal: String,
}

/// The inputs for the status of objects, collected once per request.
pub(super) struct Statuses<'a> {
    state: &'a Replicated,
    host: &'a dyn LocalHost,
    applied: Revision,
    conditions: Conditions,
    hosts: Vec<Progress>,
    is_brief: bool,
    /// The readiness of VLAN links, by resource name.
    readiness: HashMap<String, v1::LinkReadiness>,
}

impl<'a> Statuses<'a> {
    pub(super) fn new(
        state: &'a Replicated,
        backend: &dyn Backend,
        host: &'a dyn LocalHost,
        conditions: Conditions,
    ) -> Self {
        let applied = host.applied();
        Self {
            state,
            host,
            applied,
            conditions,
            hosts: progress(state, backend, applied),
            is_brief: false,
            readiness: HashMap::new(),
        }
    }

    pub(super) fn with_readiness(self, links: Vec<v1::LinkReadiness>) -> Self {
        Self {
            readiness: links.into_iter().map(|link| (link.name.clone(), link)).collect(),
            ..self
        }
    }

    /// Limits each status to a few hosts that have not applied the object.
    pub(super) fn brief(mut self) -> Self {
        // Keep the hosts that are furthest behind: if any host has not applied an object, they have not either.
        self.hosts.sort_by_key(|host| host.applied);
        let (refusing, others): (Vec<_>, Vec<_>) =
            self.hosts.into_iter().partition(|host| !host.refusal.is_empty());
        let hosts =
            [refusing, others].into_iter().flat_map(|all| all.into_iter().take(BRIEF_HOSTS));
        Self { hosts: hosts.collect(), is_brief: true, ..self }
    }

    fn rows(&self, changed: Revision) -> Vec<v1::HostProgress> {
        if !self.is_brief {
            return self.hosts.iter().map(|host| host.of(changed)).collect();
        }
        let behind = self.hosts.iter().filter(|host| host.applied < changed).take(BRIEF_HOSTS);
        let mut rows: Vec<_> = behind.map(|host| host.of(changed)).collect();
        rows.sort_by(|a, b| a.host.cmp(&b.host));
        rows
    }

    /// Puts the status and the etag into a resource.
    pub(super) fn complete(&self, resource: &mut v1::Resource, stamp: Option<Stamp>) {
        let changed = stamp.map_or_default(|stamp| stamp.changed);
        let hosts = self.rows(changed);
        resource.etag = stamp.map_or_default(|stamp| resource::etag_text(Etag(stamp.changed)));
        resource.status = Some(v1::ResourceStatus {
            revision: self.state.revision.0,
            programmed: self.applied >= self.state.revision,
            conditions: self.conditions.get(&resource.name).cloned().unwrap_or_default(),
            effective_mtu: self.effective_mtu(&resource.name),
            reconciling: hosts.iter().any(|host| !host.programmed),
            hosts,
            create_revision: stamp.map_or_default(|stamp| stamp.created.0),
            update_revision: changed.0,
            readiness: self.readiness.get(&resource.name).cloned(),
        });
    }

    /// Returns a page with the first objects in `names` and their status, limited to `len` objects and to `budget`.
    pub(super) fn page(
        &self,
        names: &[ObjectRef],
        len: usize,
        mut budget: SizeBudget,
    ) -> v1::ListResourcesResponse {
        let state = self.state;
        let mut page =
            v1::ListResourcesResponse { revision: state.revision.0, ..Default::default() };
        for name in names {
            let Some(object) = state.topology.object(name) else { continue };
            let mut resource = v1::Resource::from(&object);
            self.complete(&mut resource, state.stamps.get(name).copied());
            let fits = budget.try_spend(resource.encoded_len()) && page.resources.len() < len;
            if let Some(last) = page.resources.last().filter(|_| !fits) {
                page.next_page_token = token_after(name.kind.collection(), &last.name);
                break;
            }
            page.resources.push(resource);
        }
        page
    }

    fn effective_mtu(&self, name: &str) -> Option<u32> {
        let bridge: Name = name.strip_prefix("bridges/")?.parse().ok()?;
        self.host.effective_mtu(&bridge)
    }
}

impl Progress {
    fn of(&self, changed: Revision) -> v1::HostProgress {
        v1::HostProgress {
            host: self.host.clone(),
            applied_revision: self.applied.0,
            programmed: self.applied >= changed,
            last_heard: self.last_heard,
            refusal: self.refusal.clone(),
        }
    }
}

/// Returns the progress of each forwarding member, sorted by name.
fn progress(state: &Replicated, backend: &dyn Backend, applied: Revision) -> Vec<Progress> {
    let own = &backend.options().name;
    let reports = backend.reports();
    let forwards = state.members.iter().filter(|member| member.role != MemberRole::Witness);
    let mut hosts: Vec<_> = forwards
        .map(|member| {
            let host = member.name.to_string();
            if member.name == *own {
                return Progress { host, applied, last_heard: None, refusal: String::new() };
            }
            let heard = reports.get(&member.name);
            let refused = heard.and_then(|heard| heard.report.refused.as_ref());
            Progress {
                host,
                applied: heard.map_or_default(|heard| heard.report.programmed),
                last_heard: heard.map(|heard| wire::duration(heard.age)),
                refusal: refused.map_or_default(|(_, why)| why.clone()),
            }
        })
        .collect();
    hosts.sort_by(|a, b| a.host.cmp(&b.host));
    hosts
}

/// Returns the first `count` objects that match a list request, sorted by name.
pub(super) fn matching_objects(
    state: &Replicated,
    request: &v1::ListResourcesRequest,
    count: usize,
) -> Result<Vec<ObjectRef>, Failure> {
    let kind = resource::kind("kind", request.kind)?;
    let selector = field::selector("label_selector", &request.label_selector)?;
    let last_name = key_before(kind.collection(), &request.page_token)?;
    let last = last_name.map(|name| resource::object("page_token", name)).transpose()?;
    let last = last.unwrap_or_else(|| ObjectRef::new(kind, ""));
    let filter = match request.filter.as_str() {
        "" => Filter::default(),
        text => Filter::parse(kind, text).map_err(|why| bad("filter", &why))?,
    };
    let owner = field::optional_name("owner", &request.owner)?;
    let site = &state.topology;
    let passes =
        |name: &ObjectRef| site.object(name).is_some_and(|object| filter.matches(site, &object));
    let is_wanted = |name: &&ObjectRef| {
        owner.as_ref().is_none_or(|owner| site.owner_of(name) == Some(owner))
            && selector.selects(site, name)
            && (filter.is_empty() || passes(name))
    };
    if let Some(names) = filter.candidates(site, kind, count * INDEXED_PAGES) {
        let left = names.iter().filter(|name| **name > last);
        return Ok(left.filter(is_wanted).take(count).cloned().collect());
    }
    let names = state.stamps.range((Bound::Excluded(last), Bound::Unbounded)).map(|(name, _)| name);
    Ok(names.take_while(|name| name.kind == kind).filter(is_wanted).take(count).cloned().collect())
}

/// The object with its status on this host, if it exists.
pub(super) fn get_resource(
    state: &Replicated,
    backend: &dyn Backend,
    host: &dyn LocalHost,
    object: &ObjectRef,
) -> Option<v1::Resource> {
    let mut resource = v1::Resource::from(&state.topology.object(object)?);
    let stamp = state.stamps.get(object).copied();
    let conditions = conditions::local(&backend.options().name, host, std::slice::from_ref(object));
    Statuses::new(state, backend, host, conditions).complete(&mut resource, stamp);
    Some(resource)
}

/// One page of the history, newest first.
pub(super) fn revisions(
    state: &Replicated,
    request: &v1::ListRevisionsRequest,
    mut budget: SizeBudget,
) -> Result<v1::ListRevisionsResponse, Failure> {
    if let Some(offset) = Offset::from_token(&request.page_token) {
        return further_differences(state, offset, budget);
    }
    if let Some(revision) = wire::revision(request.revision) {
        if state.history.record(revision).is_none() {
            return Err(Failure::from(&state.unknown_revision(revision)));
        }
        return further_differences(state, Offset::first(revision), budget);
    }
    let len = match usize::try_from(request.page_size) {
        Ok(0) => REVISIONS_DEFAULT,
        Ok(wanted) => wanted.min(REVISIONS_LIMIT),
        Err(_) => {
            let why = format!("{} is not a page size", request.page_size);
            return Err(bad("page_size", &format!("{why}: expected 0 to {REVISIONS_LIMIT}")).into());
        }
    };
    let object = match request.object.as_str() {
        "" => None,
        name => Some(resource::object("object", name)?),
    };
    let concerns = |record: &&Arc<Record>| object.as_ref().is_none_or(|it| record.touches(it));
    let records = state.history.records().rev().filter(concerns);
    // Page keys must ascend, but revisions are listed in descending order.
    let key = |record: &&Arc<Record>| format!("{:020}", u64::MAX - record.revision.0);
    let listing = format!("revisions of {}", request.object);
    let (records, next_page_token) =
        page(records, key, &listing, request.page_token.as_str(), len)?;
    // Reserve room for every revision of the page, then spend the rest of the size budget on their differences, newest
    // revision first.
    let mut revisions: Vec<_> = records.iter().map(|record| summary(state, record)).collect();
    for revision in &revisions {
        budget.spend(revision.encoded_len() + ELEMENT_BYTES + OMITTED_BYTES);
    }
    for (revision, record) in revisions.iter_mut().zip(records) {
        let listed = budget.list(&record.differences(), Some(Offset::first(record.revision)));
        (revision.differences, revision.omitted) = (listed.differences, listed.omitted);
    }
    Ok(v1::ListRevisionsResponse { revisions, next_page_token, oldest: state.history.oldest().0 })
}

/// A page with one revision and its differences from `offset` on.
fn further_differences(
    state: &Replicated,
    offset: Offset,
    mut budget: SizeBudget,
) -> Result<v1::ListRevisionsResponse, Failure> {
    let oldest = state.history.oldest();
    let record = state.history.record(offset.revision).ok_or_else(|| {
        if offset.revision <= oldest {
            return compacted(HistoryTruncated { oldest });
        }
        let why = format!(
            "this member has no revision {}: ask the member that issued the page token",
            offset.revision
        );
        bad("page_token", &why).into()
    })?;
    let summary = summary(state, record);
    budget.spend(summary.encoded_len());
    let all = record.differences();
    let rest = all.get(offset.index..).unwrap_or_default();
    let mut listed = budget.list(rest, Some(offset));
    if listed.differences.is_empty() {
        // Return one oversized difference, or paging would never end.
        listed = Listed::new(rest.iter().take(1).map(Into::into).collect(), rest, Some(offset));
    }
    let Listed { differences, omitted } = listed;
    Ok(v1::ListRevisionsResponse {
        next_page_token: omitted.as_ref().map_or_default(|rest| rest.page_token.clone()),
        revisions: vec![v1::RevisionRecord { differences, omitted, ..summary }],
        oldest: oldest.0,
    })
}

/// A record without its differences.
fn summary(state: &Replicated, record: &Record) -> v1::RevisionRecord {
    let trial = state.pending_confirm.filter(|trial| trial.revision == record.revision);
    let (author, request) = (record.author.clone(), record.request.clone());
    let bare = Record { author, request, objects: Changes::default(), ..*record };
    replicated::revision_record(&bare, trial.map(|trial| trial.deadline))
}
