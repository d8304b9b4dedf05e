use std::collections::BTreeMap;

use super::*;

type Number = (Fid, BridgePortId);

fn number(index: u16) -> Number {
    (Fid(7), BridgePortId(index))
}

/// A model that records when each ID is retired, quiesced and released. Times are in half seconds.
#[derive(Default)]
struct History {
    retired: Vec<Number>,
    retired_at: BTreeMap<Number, u32>,
    quiesced_at: BTreeMap<Number, u32>,
    released_at: BTreeMap<Number, u32>,
    sweep_began: u32,
}

impl History {
    fn publish(&mut self, subject: &mut Retired, new: Number, now: u32) {
        self.retired.push(new);
        self.retired_at.insert(new, now);
        subject.retire(self.retired.clone(), Vec::new());
    }

    fn quiesce(&mut self, subject: &mut Retired, now: u32) {
        subject.quiesced();
        for number in &self.retired {
            self.quiesced_at.entry(*number).or_insert(now);
        }
    }

    fn sweep_completed(&mut self, subject: &mut Retired, now: u32) {
        let released = subject.sweep_completed().unwrap_or_default();
        for bridge_port in released.bridge_ports {
            let quiesced = self.quiesced_at.get(&bridge_port);
            assert!(
                quiesced.is_some_and(|at| *at <= self.sweep_began),
                "{bridge_port:?} quiesced {quiesced:?}, the sweep began {}",
                self.sweep_began
            );
            assert!(
                self.released_at.insert(bridge_port, now).is_none(),
                "{bridge_port:?} released twice"
            );
            self.retired.retain(|number| *number != bridge_port);
        }
        self.sweep_began = now;
    }
}

#[test]
fn retired_ids_are_released_in_time_while_more_are_retired() {
    // Workers quiesce once every one, two or three image publications.
    for publications_between in 1..=3 {
        let (mut subject, mut history) = (Retired::default(), History::default());
        for now in 0..200_u32 {
            // Alternate the order of sweep and publication.
            let sweeps_first = now % 4 == 0;
            if now % 2 == 0 && sweeps_first {
                history.sweep_completed(&mut subject, now);
            }
            history.publish(&mut subject, number(u16::try_from(now).unwrap() + 1), now);
            if now % 2 == 0 && !sweeps_first {
                history.sweep_completed(&mut subject, now);
            }
            if now % publications_between == 0 {
                history.quiesce(&mut subject, now);
            }
            // Allow two one-second sweeps, the wait for the first to begin, and the wait for quiescence.
            let bound = 6 + publications_between;
            for waiting in &history.retired {
                let since = now - history.retired_at[waiting];
                assert!(since <= bound, "{waiting:?} has waited for {since} half seconds");
            }
        }
        assert!(history.released_at.len() > 190, "{}", history.released_at.len());
        assert!(subject.is_waiting());
    }
}

#[test]
fn retired_ids_are_not_released_before_workers_quiesce() {
    let mut subject = Retired::default();
    subject.retire(vec![number(1)], vec![Fid(3)]);
    for _ in 0..5 {
        assert_eq!(subject.sweep_completed(), None);
    }
    subject.quiesced();
    assert_eq!(subject.sweep_completed(), None, "this sweep began before");
    // Retiring more IDs does not delay the earlier ones, and the new IDs are not released with them.
    subject.retire(vec![number(1), number(2)], vec![Fid(3)]);
    let released = Released { bridge_ports: vec![number(1)], fids: vec![Fid(3)] };
    assert_eq!(subject.sweep_completed(), Some(released));
    assert_eq!(subject.sweep_completed(), None);
    subject.quiesced();
    assert_eq!(subject.sweep_completed(), None);
    let released = Released { bridge_ports: vec![number(2)], fids: vec![] };
    assert_eq!(subject.sweep_completed(), Some(released));
    assert!(!subject.is_waiting());
}

#[test]
fn bridge_port_retired_again_restarts_its_grace_period() {
    let mut subject = Retired::default();
    subject.retire(vec![number(1)], vec![]);
    subject.quiesced();
    assert_eq!(subject.sweep_completed(), None);
    // The bridge port's whole domain is retired instead.
    subject.retire(vec![], vec![Fid(7)]);
    assert_eq!(subject.sweep_completed(), None, "the domain has not been quiesced on");
    subject.quiesced();
    subject.retire(vec![number(1)], vec![Fid(7)]);
    assert_eq!(subject.sweep_completed(), None);
    let released = Released { bridge_ports: vec![], fids: vec![Fid(7)] };
    assert_eq!(subject.sweep_completed(), Some(released));
    assert!(subject.is_waiting(), "the member is still in use");
}
