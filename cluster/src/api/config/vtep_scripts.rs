//! The note that names the VTEPs for which a change needs a new script.

use std::sync::Arc;

use bridge_model::text::abridge;
use bridge_model::topology::Topology;
use bridge_model::vtep_setup::outdated;
use proto::failure::Failure;

use super::in_background;

/// How many VTEPs the note names.
const NAMED: usize = 8;

pub(in crate::api) async fn vtep_script_note(
    before: &Arc<Topology>,
    after: &Arc<Topology>,
) -> Result<Option<String>, Failure> {
    let (before, after) = (Arc::clone(before), Arc::clone(after));
    in_background(move || {
        let names = outdated(&before, &after);
        let (who, name) = match names.as_slice() {
            [] => return None,
            [name] => (format!("the VTEP {name} needs"), name.as_str()),
            all if all.len() > NAMED && all.len() == after.tunnels.len() => {
                (format!("all {} VTEPs need", all.len()), "NAME")
            }
            some => (format!("the VTEPs {} need", abridge(some, NAMED)), "NAME"),
        };
        Some(format!(
            "{who} a new script from `sluice fabric linux {name}`, or the same change by hand"
        ))
    })
    .await
}
