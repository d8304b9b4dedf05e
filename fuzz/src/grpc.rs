//! The estimate of a gRPC request's decoded size, against prost.

use cluster::intake::decoded_size;
use prost::Name;
use proto::v1;
use proto::v1::batch_change_request::step::Step;
use proto::v1::resource::Spec;

use crate::Outcome;

/// Fuzzes the estimate with an encoded message of several types. It must accept whatever prost decodes, and cover the
/// lists of the result.
pub fn grpc(bytes: &[u8]) -> Outcome {
    let decoded = [
        check(bytes, |it: &v1::BatchChangeRequest| {
            let steps = it.steps.iter().filter_map(|step| step.step.as_ref());
            list(&it.steps) + steps.map(step_lists).sum::<usize>()
        }),
        check(bytes, |it: &v1::UpdateFabricRequest| {
            let macs = it.macs.iter().map(|mac| list(&mac.vteps) + list(&mac.addresses));
            list(&it.peers) + list(&it.routes) + list(&it.macs) + macs.sum::<usize>()
        }),
        check(bytes, |it: &v1::WatchRequest| list(&it.kinds)),
    ];
    Outcome::from(decoded.contains(&true))
}

/// Returns whether prost decodes `bytes` as `M`.
fn check<M: Name + Default>(bytes: &[u8], lists: impl Fn(&M) -> usize) -> bool {
    let size = decoded_size(&M::full_name(), bytes, usize::MAX);
    let Ok(message) = M::decode(bytes) else { return false };
    let size = size.unwrap_or_else(|why| panic!("a valid {} is refused: {why:?}", M::NAME));
    assert!(size >= bytes.len() + lists(&message), "{}: {size}", M::NAME);
    true
}

fn step_lists(step: &Step) -> usize {
    let (resource, mask) = match step {
        Step::Create(create) => (create.resource.as_ref(), None),
        Step::Update(update) => (update.resource.as_ref(), update.update_mask.as_ref()),
        Step::Delete(_) => (None, None),
    };
    let spec = match resource.and_then(|resource| resource.spec.as_ref()) {
        Some(Spec::Trunk(trunk)) => list(&trunk.allowed),
        Some(Spec::Host(host)) => list(&host.vtep) + list(&host.underlay) + list(&host.routes),
        _ => 0,
    };
    let labels = resource.map_or(0, |resource| resource.labels.len());
    spec + labels * size_of::<(String, String)>() + mask.map_or(0, |mask| list(&mask.paths))
}

fn list<T>(elements: &[T]) -> usize {
    size_of_val(elements)
}
