//! Begins and ends faults, and carries out the operator's commands.

use bridge_model::replicated::{Action, NodeId};

use crate::cluster::ORIGINAL;
use crate::faults::{CHURN, Fault, Kind, POWER_OFF};
use crate::process::Task;
use crate::site::{self, HOSTS};
use crate::support::MS;
use crate::world::{SimEvent, World};

impl World {
    pub(crate) fn schedule(&mut self, fault: Fault) {
        self.at(fault.begin, SimEvent::Begin(fault));
        if let Some(end) = fault.end {
            self.at(end, SimEvent::End(fault));
        }
    }

    /// Counts a step for the plan's [`Trigger`](crate::faults::Trigger).
    pub(crate) fn count_step(&mut self) {
        let now = self.now;
        let Some(trigger) = self.plan.trigger.as_mut().filter(|one| now >= one.from) else {
            return;
        };
        trigger.steps -= 1;
        let Some(trigger) = self.plan.trigger.take_if(|one| one.steps == 0) else { return };
        for fault in trigger.faults {
            let fault =
                Fault { begin: now + fault.begin, end: fault.end.map(|end| now + end), ..fault };
            self.plan.faults.push(fault);
            self.schedule(fault);
        }
    }

    pub(crate) fn begin(&mut self, fault @ Fault { kind, host, .. }: Fault) {
        if let Some(kind) = kind.on_each_host() {
            return (0..HOSTS).for_each(|host| self.begin(Fault { kind, host, ..fault }));
        }
        self.note(format!("h{host}: {kind:?} begins"));
        self.hosts[host].faults.push(kind);
        self.stir_silent_hosts();
        let (member, forced) = (self.member(host), kind == Kind::ForcedDrain);
        match kind {
            _ if POWER_OFF.contains(&kind) => {
                self.kill(host);
                self.replace_disk(host, kind);
            }
            Kind::Stop => self.run_task(host, None, Task::Stop),
            Kind::Trunk => self.lose_carrier(host),
            Kind::Drain | Kind::ForcedDrain => {
                self.commit(ORIGINAL, Action::Drain { member, forced });
            }
            Kind::Drill | Kind::TrunkDrill => {
                let gateway = (kind == Kind::TrunkDrill).then(|| "gw".parse().unwrap());
                self.commit(ORIGINAL, Action::Drill { member, gateway });
            }
            Kind::ForwardAlone => self.run_task(host, None, Task::ForwardAlone(true)),
            Kind::Rebalance => self.rebalance(host),
            Kind::Forgery => self.forge(),
            Kind::Storm(_) => self.send_storm(),
            _ => self.command(kind, host),
        }
    }

    pub(crate) fn end(&mut self, fault @ Fault { kind, host, .. }: Fault) {
        if let Some(kind) = kind.on_each_host() {
            return (0..HOSTS).for_each(|host| self.end(Fault { kind, host, ..fault }));
        }
        self.note(format!("h{host}: {kind:?} ends"));
        self.stir_silent_hosts();
        let faults = &mut self.hosts[host].faults;
        faults.swap_remove(faults.iter().position(|one| *one == kind).unwrap());
        match kind {
            _ if kind == Kind::Stop || POWER_OFF.contains(&kind) => self.start(host),
            Kind::Drain | Kind::ForcedDrain => self.command(Kind::Undrain, host),
            Kind::ForwardAlone => self.run_task(host, None, Task::ForwardAlone(false)),
            Kind::Retime(_) | Kind::Churn => self.command(kind, host),
            _ => {}
        }
    }

    /// Runs an operator command, and retries it until it succeeds.
    pub(crate) fn command(&mut self, kind: Kind, host: usize) {
        let done = match kind {
            Kind::Undrain => self.commit(ORIGINAL, Action::Undrain(self.member(host))).map(drop),
            Kind::Join => self.join(host),
            Kind::Remove => self.commit(ORIGINAL, Action::Expel(self.member(host))).map(drop),
            Kind::DeleteTrunk => {
                let others: Vec<usize> =
                    self.plan.layout.gateways().filter(|one| *one != host).collect();
                self.apply_site(ORIGINAL, &others)
            }
            Kind::DeleteOtherTrunks => {
                self.cluster_of(host).and_then(|cluster| self.apply_site(cluster, &[host]))
            }
            Kind::Retime(_) | Kind::Churn => {
                self.apply_site(ORIGINAL, &self.plan.layout.gateways().collect::<Vec<_>>())
            }
            _ => Some(()),
        };
        if done.is_none() {
            self.at(self.now + 100 * MS, SimEvent::Command(kind, host));
        } else if kind == Kind::Churn && self.has(host, &[kind]) {
            self.at(self.now + self.plan.scaled(CHURN), SimEvent::Command(kind, host));
        }
    }

    fn join(&mut self, host: usize) -> Option<()> {
        self.hosts[host].process.as_ref()?;
        let identity = self.admit(host)?;
        self.run_task(host, None, Task::Joined(identity));
        Some(())
    }

    /// Returns the member ID of `host` in the original cluster.
    pub(crate) fn member(&self, host: usize) -> NodeId {
        let member = self.clusters[ORIGINAL].state.members.by_name(&site::name(host));
        member.map_or(site::id(host), |member| member.id)
    }
}
