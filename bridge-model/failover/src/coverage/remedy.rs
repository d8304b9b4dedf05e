//! The step that follows from the cause of a verdict.

use std::collections::BTreeSet;

use bridge_model::text::abridge;

use super::{Evidence, FarSide, Leg, LegState, VlanState, VlanVerdict};

impl VlanVerdict {
    /// Says how to bring the VLANs back, or their backup. `None` if no leg shows what is wrong.
    pub(super) fn remedy(&self) -> Option<String> {
        if self.legs.is_empty() {
            let step = match self.far_side {
                FarSide::Lost => "add their bridges to a tunnel's `bridges` or `vnis`",
                _ => "add them to a trunk's `allowed`",
            };
            return Some(format!(
                "Run `sluice undo` if the last change did this, or {step}. If the VLANs are no longer needed, delete them."
            ));
        }
        let steps: BTreeSet<String> = self.legs.iter().filter_map(Leg::remedy).collect();
        let is_on_one_host = self.state != VlanState::Down && self.hosts(|_| true).len() == 1;
        let missing =
            "Have a trunk of another gateway carry the VLANs: see its `allowed` and `admin`.";
        let steps = steps.into_iter().reduce(|first, next| format!("{first} {next}"));
        steps.or_else(|| is_on_one_host.then(|| missing.to_owned()))
    }

    /// Like [`Self::remedy`], for VLANs that wait for a host or its trunk.
    pub(super) fn remedy_for_waiting(&self) -> Option<String> {
        let is_gone = |leg: &Leg| leg.state == LegState::Absent && !leg.is_drained;
        let can_go_alone = self.legs.iter().any(is_gone) && self.legs.iter().any(Leg::is_available);
        let alone = " If it is off and stays off, run `sluice cluster forward-alone` on the surviving gateway.";
        Some(self.remedy()? + if can_go_alone { alone } else { "" })
    }
}

impl Evidence {
    /// The step against [`Self::lease_risk`]. `None` while an arbiter that has restarted waits for its assignment.
    pub(super) fn lease_remedy(&self) -> Option<String> {
        if self.silent_voters.is_empty() {
            let step = "Give heartbeats a second path: a tunnel zone for the gateways, or a second cluster address.";
            return self
                .lease_risk
                .as_ref()
                .is_some_and(|risk| risk.contains("heartbeats"))
                .then(|| step.to_owned());
        }
        Some(format!("Start {}, or repair its network.", abridge(&self.silent_voters, 3)))
    }
}

impl Leg {
    fn remedy(&self) -> Option<String> {
        let Self { host, trunk, .. } = self;
        Some(match self.state {
            LegState::Absent if self.is_drained => {
                format!("Start {host}, then run `sluice undrain {host}`.")
            }
            _ if self.is_drained => {
                format!("Run `sluice undrain {host}` when its maintenance is over.")
            }
            LegState::Absent => format!("Start {host}, or repair its network."),
            LegState::NoUnderlay => format!("Repair the underlay of {host}."),
            LegState::Down => format!("Check the cable and the switch port of {trunk} on {host}."),
            LegState::Silent => {
                format!("Check the switch port of {trunk}, and the switch's uplinks.")
            }
            LegState::Missing => format!("Allow the VLANs on the switch port of {trunk}."),
            LegState::TreeBlocked => format!(
                "Check spanning tree on the switch port of {trunk}. If it does not open, turn bridge assurance and loop guard off there."
            ),
            LegState::Converging => {
                "Wait for spanning tree, which takes two forward delays at most.".to_owned()
            }
            LegState::Doubtful => {
                format!("Check the switch port of {trunk}, and the links between the switches.")
            }
            LegState::CutOff | LegState::Lacking => {
                format!(
                    "See `sluice status --host {host}`, and compare the gateways in `sluice tunnels`."
                )
            }
            LegState::NotProgrammed | LegState::Blocked | LegState::Resigned => {
                format!("See `sluice status` on {host}, which names the cause.")
            }
            LegState::StaleVni
            | LegState::NoTunnel
            | LegState::Interconnecting
            | LegState::Joined
            | LegState::Passing
            | LegState::Assumed => return None,
        })
    }
}
