//! Fault plans for the classes that test more than leases: shared switches, disks, membership, and sites without a
//! majority.

use crate::faults::Kind::{
    Blackhole, ClonedDisk, ClonedState, Crash, Dark, DeleteOtherTrunks, DeleteTrunk, Drain,
    EmptyDisk, Forgery, ForwardAlone, FullDisk, HungDisk, Join, Management, ManagementSwitch,
    OldDisk, Pause, Refound, Remove, Stop, TornDisk, Trunk, TrunkSwitch, UnderlayDeaf,
    UnderlayMute, UnderlaySwitch,
};
use crate::faults::{Class, Expectation, Fault, Kind, OF_A_PORT, Plan, Trigger};
use crate::gaps::Bound;
use crate::site::{Arbitration, Bfd, HOSTS, Layout, VOTERS, WITNESS};
use crate::support::{MS, Random};

const SWITCHES: [Kind; 3] = [ManagementSwitch, UnderlaySwitch, TrunkSwitch];
pub(crate) const WRONG_DISKS: [Kind; 5] = [EmptyDisk, OldDisk, TornDisk, ClonedState, ClonedDisk];
const SILENT_UNDERLAY: [Kind; 3] = [Blackhole, UnderlayMute, UnderlayDeaf];
const OF_A_GATEWAY: [Kind; 8] = [Crash, Stop, Pause, Management, Trunk, Dark, Blackhole, Drain];

/// Builds the faults of a plan in order of their start. Times are milliseconds on the default timers.
pub(crate) struct Script<'a> {
    plan: &'a mut Plan,
    random: &'a mut Random,
    now: u64,
    /// The first two gateways, in any order.
    one: usize,
    other: usize,
}

impl<'a> Script<'a> {
    pub(crate) fn write(plan: &'a mut Plan, random: &'a mut Random) {
        let (one, now) = (random.pick(&[0, 1]), plan.ready() + random.below(200 * MS));
        let mut script = Self { plan, random, now, one, other: 1 - one };
        match script.plan.class {
            Class::NoManagement => script.permanent_or_temporary(&[ManagementSwitch], 0),
            Class::NoManagementAndOther => script.fail_over_without_management(),
            Class::Switches => script.switches(),
            Class::WrongDisk => script.wrong_disk(),
            Class::WrongDiskAndOther => script.wrong_disk_and_other(),
            Class::FullDisk => script.full_disk(),
            Class::Forming => script.forming(),
            Class::Shrinking => script.shrinking(),
            Class::Refounded | Class::Alone => script.recovery(),
            Class::TwoBoxes => script.two_boxes(),
            Class::TwoBoxesAndThree => script.two_boxes_and_three(),
            Class::Degraded => script.degraded(),
            Class::WitnessDown => script.witness_down(),
            Class::Forgery | Class::ForgeryAndOther => script.forgery(),
            Class::SilentUnderlay | Class::SilentUnderlayAndOther => script.silent_underlay(),
            Class::EquallySilent => script.equally_silent(),
            Class::Port | Class::PortAndOther => script.port(),
            Class::PortAmidChanges => script.port_amid_changes(),
            Class::Storm => script.storm(),
            Class::AfterRepair => script.after_repair(),
            Class::Links => script.links(),
            _ => {}
        }
        // Expect no forwarding from a full clone without a witness: the clone replaces a gateway that stays silent, and
        // nothing shows which of the two is the original.
        if script.plan.has(&[ClonedDisk]) && script.plan.arbitration != Arbitration::Majority {
            script.plan.expectation = Expectation::Nothing;
        }
    }

    fn time(&mut self, least: u64, most: u64) -> u64 {
        self.random.between(self.plan.scaled(least), self.plan.scaled(most))
    }

    fn wait(&mut self, least: u64, most: u64) {
        self.now += self.time(least, most);
    }

    /// Returns a random duration on the scale of a compile, a round of claims, or the hold time.
    fn any_time(&mut self) -> u64 {
        let most = self.random.pick(&[60, 400, 2500]);
        self.time(15, most)
    }

    fn maybe(&mut self) -> bool {
        self.random.pick(&[true, false])
    }

    /// Begins one of `kinds`, and returns its handle.
    fn begin(&mut self, kinds: &[Kind], host: usize) -> usize {
        let kind = self.random.pick(kinds);
        self.plan.faults.push(Fault { kind, host, begin: self.now, end: None });
        self.plan.faults.len() - 1
    }

    fn end(&mut self, fault: usize) {
        self.plan.faults[fault].end = Some(self.now);
    }

    fn temporary(&mut self, kinds: &[Kind], host: usize) {
        let fault = self.begin(kinds, host);
        self.plan.faults[fault].end = Some(self.now + self.any_time());
    }

    fn permanent_or_temporary(&mut self, kinds: &[Kind], host: usize) {
        if self.maybe() {
            self.begin(kinds, host);
        } else {
            self.temporary(kinds, host);
        }
    }

    /// Adds a temporary fault of either gateway, some time later.
    fn then_any(&mut self, kinds: &[Kind]) {
        self.now += self.any_time() - self.plan.scaled(15);
        let host = self.random.pick(&[0, 1]);
        self.temporary(kinds, host);
    }

    fn after_all(&mut self, least: u64, most: u64) {
        self.now = self.plan.last_change();
        self.wait(least, most);
    }

    fn expect_no_outage(&mut self) {
        self.plan.seamless_from = Some(self.now);
    }

    /// Randomly adds a final hand-over, which shows whether the faults have left stale state behind.
    fn maybe_hand_over(&mut self) {
        if self.maybe() {
            self.after_all(4500, 5000);
            self.expect_no_outage();
            self.begin(&[Trunk, Stop], self.one);
        }
    }

    fn maybe_two_boxes(&mut self) {
        if self.plan.layout != Layout::Trio && self.random.below(3) == 0 {
            self.without_witness();
        }
    }

    fn without_witness(&mut self) {
        self.plan.arbitration = self.random.pick(&[Arbitration::None, Arbitration::Silence]);
        self.plan.expectation = Expectation::Survivor;
    }

    /// Fails a gateway without the management network. A crash is included only with three gateways, because only they
    /// keep a majority then.
    fn fail_over_without_management(&mut self) {
        self.begin(&[ManagementSwitch], 0);
        self.wait(0, 1500);
        self.expect_no_outage();
        let kinds = [Trunk, Stop, Crash];
        self.begin(&kinds[..if self.plan.layout == Layout::Trio { 3 } else { 2 }], self.one);
    }

    fn switches(&mut self) {
        self.maybe_two_boxes();
        self.temporary(&SWITCHES, 0);
        self.then_any(&SWITCHES);
        self.then_any(&OF_A_GATEWAY);
    }

    /// Returns the disk faults to draw from. In mode `mlag` no claim reaches a full clone, which is a known limit.
    fn wrong_disks(&self) -> &'static [Kind] {
        &WRONG_DISKS[..if self.plan.layout == Layout::Mlag { 4 } else { 5 }]
    }

    fn wrong_disk(&mut self) {
        self.maybe_two_boxes();
        if self.maybe() {
            self.begin(&[Management], self.one);
        }
        if self.plan.arbitration == Arbitration::Majority {
            self.expect_no_outage();
        }
        self.temporary(self.wrong_disks(), self.one);
        if self.plan.faults[0].kind == EmptyDisk {
            self.after_all(100, 2500);
            self.begin(&[Join], self.one);
        }
    }

    fn wrong_disk_and_other(&mut self) {
        self.maybe_two_boxes();
        self.then_any(&OF_A_GATEWAY);
        self.then_any(self.wrong_disks());
        self.then_any(&[OF_A_GATEWAY.as_slice(), &SWITCHES].concat());
    }

    fn full_disk(&mut self) {
        let host = self.random.pick(&[0, 1, WITNESS]);
        let fault = self.begin(&[FullDisk, FullDisk, HungDisk], host);
        if self.plan.faults[fault].kind == FullDisk && self.maybe() {
            // The disk is full from the start, so the host cannot store its needs-lease marker.
            self.plan.faults[fault].begin = 0;
        }
        self.then_any(&[Trunk, Crash, Stop]);
        self.then_any(&[Trunk, Crash, Management]);
    }

    /// Schedules the crash of a voter after a random one of the next `steps` cluster steps. The voter may reboot
    /// without the management network.
    fn crash_at_any_step(&mut self, steps: u64) {
        let host = self.random.pick(&[0, 0, 1, 1, WITNESS]);
        let begin = self.random.pick(&[0, 0, MS, 10 * MS]);
        let boot = begin + self.any_time();
        let mut faults = vec![Fault { kind: Crash, host, begin, end: Some(boot) }];
        if self.maybe() {
            faults.push(Fault {
                kind: Management,
                host,
                begin,
                end: Some(boot + self.time(500, 3000)),
            });
        }
        self.plan.trigger =
            Some(Trigger { from: self.now, steps: 1 + self.random.below(steps), faults });
    }

    fn forming(&mut self) {
        self.crash_at_any_step(20);
        for host in self.random.pick(&[[1, 2, 3], [2, 1, 3], [3, 1, 2]]) {
            self.begin(&[Join], host);
            self.wait(0, 400);
        }
    }

    fn shrinking(&mut self) {
        let has_trunk = self.plan.layout == Layout::Trio;
        if self.maybe() {
            self.begin(&[Crash, Stop], WITNESS);
            self.wait(0, 500);
        }
        self.crash_at_any_step(10);
        self.begin(&[Remove], WITNESS);
        if has_trunk {
            self.wait(0, 3000);
            self.begin(&[DeleteTrunk], WITNESS);
        }
    }

    /// Only one gateway is left, and the operator makes it forward. The others may boot later, with their old disks.
    fn recovery(&mut self) {
        self.maybe_two_boxes();
        let mut lost = [self.other, WITNESS].map(|host| self.begin(&[Crash], host));
        if self.maybe() {
            self.temporary(&[Crash], self.one);
        }
        self.after_all(100, 1500);
        let mut alone = None;
        if self.plan.class == Class::Refounded {
            self.temporary(&[Refound], self.one);
            self.after_all(100, 1500);
            self.begin(&[DeleteOtherTrunks], self.one);
        } else {
            // `forward-alone` is refused until the lease has ended or, without one, the sibling's last claim.
            let (timing, is_leased) =
                (self.plan.timing(), self.plan.arbitration == Arbitration::Majority);
            let wait = if is_leased { timing.lease } else { timing.claim_hold() };
            self.now += u64::try_from(wait.as_nanos()).unwrap();
            alone = Some(self.begin(&[ForwardAlone], self.one));
            self.wait(10, 1500);
            if self.maybe() {
                self.temporary(&[Crash, Stop, Trunk, Pause], self.one);
            }
        }
        self.after_all(100, 2500);
        if self.now > self.plan.last_change() + self.plan.scaled(1300) {
            self.expect_no_outage();
        }
        let returning = self.random.pick(&[0, 1, 2, 2]);
        if let Some(alone) = alone.filter(|_| returning == 2 && self.maybe()) {
            self.end(alone);
            self.plan.seamless_from = None;
        }
        lost.rotate_left(self.random.pick(&[0, 1]));
        for fault in &lost[..returning] {
            self.end(*fault);
            self.now += self.any_time();
        }
    }

    /// Scenario without a witness: one gateway gives up its VLANs, in some runs after the other gateway has done so and
    /// recovered.
    fn two_boxes(&mut self) {
        self.without_witness();
        let kinds = [Trunk, Drain, Stop, Dark, Crash];
        let kinds = &kinds[..if self.plan.arbitration == Arbitration::Silence { 5 } else { 4 }];
        if self.maybe() {
            self.temporary(kinds, self.other);
            self.after_all(1500, 2000);
        }
        let last = self.begin(kinds, self.one);
        if self.plan.faults[last].kind != Crash {
            self.expect_no_outage();
        }
    }

    fn two_boxes_and_three(&mut self) {
        self.without_witness();
        (0..3).for_each(|_| self.then_any(&OF_A_GATEWAY));
        self.maybe_hand_over();
    }

    fn degraded(&mut self) {
        let kind = self.plan.dimensions.draw("lost", &[Crash, ManagementSwitch], self.random);
        self.plan.faults.push(Fault { kind, host: WITNESS, begin: self.now, end: None });
        for [host, kind] in [["host1", "kind1"], ["host2", "kind2"], ["host3", "kind3"]] {
            self.now += self.any_time() - self.plan.scaled(15);
            let host = self.plan.dimensions.draw(host, &[0, 1], self.random);
            let kind = self.plan.dimensions.draw(kind, &OF_A_GATEWAY[..7], self.random);
            let end = Some(self.now + self.any_time());
            self.plan.faults.push(Fault { kind, host, begin: self.now, end });
        }
    }

    fn witness_down(&mut self) {
        self.expect_no_outage();
        let witness = self.begin(&[Crash, Stop, Management], WITNESS);
        self.wait(0, 1500);
        if self.maybe() {
            self.begin(&[Drain], self.one);
            self.wait(0, 1000);
        }
        self.permanent_or_temporary(&[Stop], self.one);
        if self.maybe() {
            self.wait(0, 3000);
            self.end(witness);
        }
    }

    fn silent_underlay(&mut self) {
        self.maybe_two_boxes();
        self.plan.bfd = self.random.pick(&[Bfd::All, Bfd::Gateways, Bfd::None, Bfd::None]);
        let silence = self.begin(&SILENT_UNDERLAY, self.one);
        if self.plan.class == Class::SilentUnderlayAndOther {
            self.now += self.random.below(self.plan.silence_found());
            (0..2).for_each(|_| self.then_any(&OF_A_GATEWAY));
        }
        if self.maybe() {
            self.now += self.plan.silence_found();
            self.wait(1500, 2500);
            self.end(silence);
        }
    }

    /// The underlay fails for both gateways, or for one while the only other peer is off.
    fn equally_silent(&mut self) {
        self.maybe_two_boxes();
        self.plan.bfd = self.random.pick(&[Bfd::Gateways, Bfd::None]);
        let ready = self.now;
        if self.plan.bfd == Bfd::None && self.maybe() {
            self.now = 0;
        }
        let second = self.random.pick(&[self.other, HOSTS - 1]);
        let faults = [self.one, second].map(|host| self.begin(&SILENT_UNDERLAY, host));
        if self.maybe() {
            self.now = ready + self.random.below(self.plan.silence_found());
            let host = self.random.pick(&[0, 1]);
            let stall = self.begin(&[Pause], host);
            self.wait(100, 6000);
            self.end(stall);
        }
        self.now = self.now.max(ready) + self.plan.silence_found();
        self.wait(500, 1500);
        for fault in faults {
            self.end(fault);
        }
    }

    fn port(&mut self) {
        self.maybe_two_boxes();
        self.plan.has_probes = self.maybe();
        let port = self.begin(&OF_A_PORT, self.one);
        if self.plan.class == Class::PortAndOther {
            self.wait(0, Bound::MissingVlan.ms());
            (0..2).for_each(|_| self.then_any(&OF_A_GATEWAY));
        }
        if self.maybe() {
            self.wait(0, 2 * Bound::MissingVlan.ms());
            self.end(port);
        }
    }

    fn port_amid_changes(&mut self) {
        self.maybe_two_boxes();
        self.plan.has_probes = self.maybe();
        self.begin(&[Kind::Pruned], self.one);
        let churn = self.begin(&[Kind::Churn], 0);
        self.now += self.plan.scaled(Bound::MissingVlan.ms() + 500);
        self.end(churn);
    }

    fn storm(&mut self) {
        self.maybe_two_boxes();
        self.plan.has_probes = self.maybe();
        let storm = self.begin(&[80, 95, 100].map(Kind::Storm), VOTERS);
        self.wait(8000, 10_000);
        self.end(storm);
    }

    fn after_repair(&mut self) {
        self.maybe_two_boxes();
        let kinds = [Stop, Drain, Trunk, Dark, Crash];
        let kinds = &kinds[..if self.plan.arbitration == Arbitration::None { 4 } else { 5 }];
        self.temporary(kinds, self.one);
        let most = self.random.pick(&[100, 1500]);
        self.after_all(0, most);
        let second = self.begin(kinds, self.other);
        // A stop and a drain wait for a sibling, once they have heard of it.
        if matches!(self.plan.faults[second].kind, Stop | Drain)
            && self.now > self.plan.faults[0].end.unwrap() + self.plan.scaled(300)
            && self.plan.faults[0].kind != Crash
        {
            self.expect_no_outage();
        }
    }

    /// Most runs begin with a VLAN that a sibling has adopted by rule CL8.
    fn links(&mut self) {
        self.plan.has_probes = self.maybe();
        if self.random.below(4) > 0 {
            // If the third gateway lacks the VLAN, the two that could adopt it lose their links to each other.
            let is_third = self.plan.layout == Layout::Trio && self.maybe();
            self.begin(&[Kind::Pruned], if is_third { 2 } else { self.one });
            self.wait(5500, 7000);
        }
        let cuts = (0..VOTERS).flat_map(|from| (0..VOTERS).map(move |to| (from, to)));
        let mut faults: Vec<(Kind, usize, u64)> = cuts
            .filter(|(from, to)| from != to)
            .map(|(from, to)| (Kind::Cut(to), from, if from + to == 1 { 75 } else { 10 }))
            .collect();
        faults.extend(
            [0, 1]
                .into_iter()
                .flat_map(|host| [(Kind::ToSibling, host, 75), (Kind::Apart, host, 60)]),
        );
        faults.extend((0..VOTERS).map(|host| (Crash, host, 20)));
        let start = self.now;
        for (kind, host, percent) in faults {
            if self.random.below(100) < percent {
                self.now = start + self.time(0, if kind == Crash { 3000 } else { 600 });
                let fault = self.begin(&[kind], host);
                self.now += if kind == Crash { self.any_time() } else { self.time(1500, 4000) };
                self.end(fault);
            }
        }
    }

    fn forgery(&mut self) {
        self.maybe_two_boxes();
        self.begin(&[Forgery], 0);
        if self.plan.class == Class::ForgeryAndOther {
            self.then_any(&[Stop, Crash, Drain]);
            self.then_any(&OF_A_GATEWAY);
            self.maybe_hand_over();
        }
    }
}
