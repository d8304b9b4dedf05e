//! Lists an image as text that is independent of array layout.

use bridge_model::types::Fid;

use super::{BridgePortRange, ClassEntry, ClassKind, ClassTable, FidImage, Image, InterfaceImage};

impl Image {
    /// Lists everything that is carried over between images, one line per element. Images with equal listings forward
    /// identically, whichever images they were built from.
    pub fn listing(&self) -> Vec<String> {
        let mut lines = self.list_domains();
        for (at, interface) in self.interfaces.iter().enumerate() {
            self.list_interface(&format!("interface {at}"), interface, &mut lines);
            if let Some(transit) = usize::from(interface.transit).checked_sub(1) {
                self.list_interface(&format!("transit {at}"), &self.transits[transit], &mut lines);
            }
        }
        lines.extend(self.peers.iter().map(|peer| format!("{peer:?}")));
        self.underlay.list(self, &mut lines);
        lines.push(format!("{:?} {:?}", self.vid_bases, self.has_suppression));
        lines
    }

    /// Lists the first of each run of equal domains.
    fn list_domains(&self) -> Vec<String> {
        let mut fids: Vec<Fid> = self.fids().collect();
        // A shortcut for the thousands of fids of a transparent bridge. Equal domains may also differ in their offsets.
        fids.dedup_by_key(|fid| (self.fid(*fid), self.fid_rules[fid.index()]));
        let mut domains: Vec<_> =
            fids.into_iter().map(|fid| (fid, self.list_domain(fid))).collect();
        domains.dedup_by(|(_, one), (_, other)| one == other);
        let domains = domains.iter();
        domains
            .flat_map(|(fid, lines)| lines.iter().map(move |line| format!("fid {fid} {line}")))
            .collect()
    }

    fn list_domain(&self, fid: Fid) -> Vec<String> {
        let image @ FidImage { bridge_ports, .. } = self.fid(fid);
        let rest = FidImage { bridge_ports: BridgePortRange::EMPTY, flood: [0; 2], ..image };
        let mut lines = vec![format!("{rest:?} {:?}", self.fid_rules[fid.index()])];
        lines.extend(bridge_ports.numbers().map(|number| {
            let (bridge_port, policy) =
                (self.bridge_port(bridge_ports, number), self.policy(bridge_ports, number));
            let policer = self.policer(bridge_ports.index(number));
            let guard = self.source_guards.get(bridge_ports.index(number)).and_then(Option::as_ref);
            format!("member {number}: {bridge_port:?} {policy:?} {policer:?} {guard:?}")
        }));
        for (first, count) in image.flood.into_iter().zip(image.flood_count) {
            let list = self.floods[first as usize..].iter().take(usize::from(count));
            let list: Vec<_> = list.map(|index| self.bridge_ports[*index as usize]).collect();
            lines.push(format!("floods to {list:?}"));
        }
        lines
    }

    fn list_interface(&self, name: &str, interface: &InterfaceImage, lines: &mut Vec<String>) {
        let InterfaceImage { tpid, other_tags, untagged_port, tagged_port, has_underlay, .. } =
            interface;
        lines.push(format!(
            "{name}: {:?}",
            (tpid, other_tags, untagged_port, tagged_port, has_underlay)
        ));
        self.list_class(name, interface.untagged, lines);
        if *tpid != super::NO_TPID {
            self.list_classes(name, &interface.classes, lines);
        }
    }

    /// Lists a class table, with one line per run of equal classes.
    fn list_classes(&self, name: &str, classes: &ClassTable, lines: &mut Vec<String>) {
        for vid in (0..classes.len()).filter(|vid| *vid == 0 || classes[vid - 1] != classes[*vid]) {
            self.list_class(&format!("{name} VID {vid}"), classes[vid], lines);
        }
    }

    fn list_class(&self, name: &str, class: ClassEntry, lines: &mut Vec<String>) {
        if let ClassKind::Stacked(stack) = class.word.kind() {
            return self.list_classes(name, &self.stacks[usize::from(stack)], lines);
        }
        let is_stale = class.word.is_forward()
            && class.bridge_ports != self.fid(class.word.fid()).bridge_ports;
        let rest = ClassEntry { bridge_ports: BridgePortRange::EMPTY, ..class };
        lines.push(format!("{name}: {rest:?}, stale: {is_stale}"));
    }
}
