//! Adds, removes and reloads the interfaces of this host, one change at a time.
//!
//! [`Roster`] decides what a request means, and the control thread opens and closes the devices. A
//! change is checked by both and stored before a device is touched, so a refusal leaves no trace and
//! an answer survives a crash.

mod configured;
mod errors;
mod outcome;
mod request;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::api::not_found;
use parking_lot::Mutex;
use pmd_config::node::{Definition, Requester};
use pmd_config::roster::{Existing, Roster, Source};
use proto::failure::Failure;
use proto::v1;
use proto::v1::interface_change::Action;

pub use self::configured::Configured;
use self::outcome::Actions;
pub use self::service::InterfaceService;
use crate::control::ControlHandle;
use crate::state::Shared;

/// The owner of the set of interfaces.
#[derive(Debug)]
pub struct Registry {
    shared: Arc<Shared>,
    control: ControlHandle,
    /// Held for the whole of a change.
    configured: tokio::sync::Mutex<Configured>,
    /// For readers, who do not wait for a change.
    published: Mutex<Arc<Roster>>,
}

/// How a request wants its change made.
#[derive(Clone, Copy, Debug)]
struct Manner {
    /// Interfaces that the site uses may go.
    force: bool,
    /// Nothing is changed.
    validate_only: bool,
}

/// Runs what reads a file or parses a long text beside the threads that serve connections.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Failure::new(v1::ErrorReason::Internal, error.to_string()))?
}

impl Registry {
    /// The registry of a daemon that has started with the interfaces of `configured`.
    pub fn new(shared: Arc<Shared>, control: ControlHandle, configured: Configured) -> Self {
        shared.observed.lock().interface_files = configured.conditions();
        let published = Mutex::new(Arc::new(configured.roster.clone()));
        Self { shared, control, configured: configured.into(), published }
    }

    /// Says of each interface where and how it is defined.
    pub fn describe(&self, interfaces: &mut [v1::Interface]) {
        let roster = Arc::clone(&self.published.lock());
        let defined: BTreeMap<_, _> =
            roster.in_use().map(|entry| (entry.1.name().as_str(), entry)).collect();
        for interface in interfaces {
            // Only an interface that is being added is open and not yet published.
            let Some((source, definition)) = defined.get(interface.name.as_str()) else { continue };
            interface.settings.clone_from(&definition.settings);
            interface.set_source(match source {
                Source::NodeFile => v1::interface::Source::NodeFile,
                Source::Api => v1::interface::Source::Api,
            });
        }
    }

    async fn add(
        &self,
        request: v1::AddInterfacesRequest,
        requester: Requester,
    ) -> Result<v1::AddInterfacesResponse, Failure> {
        let existing = if request.replace { Existing::Replace } else { Existing::Keep };
        let manner = Manner { force: false, validate_only: request.validate_only };
        let wanted = blocking(move || request::definitions(&request)).await?;
        let mut configured = self.configured.lock().await;
        check_allowed(&configured, &wanted, requester)?;
        let roster =
            configured.roster.add(&wanted, existing).map_err(|why| errors::refused(&why))?;
        let named = wanted.iter().map(|one| (one.name().to_string(), Action::Unchanged)).collect();
        let changes = self.change_added(&mut configured, roster, named, manner).await?;
        Ok(v1::AddInterfacesResponse { changes })
    }

    async fn remove(
        &self,
        request: v1::RemoveInterfacesRequest,
    ) -> Result<v1::RemoveInterfacesResponse, Failure> {
        let manner = Manner { force: request.force, validate_only: request.validate_only };
        let names = request::names(&request)?;
        let mut configured = self.configured.lock().await;
        let roster = configured.roster.remove(&names).map_err(|why| errors::refused(&why))?;
        let mut named = Actions::new();
        for name in names {
            // An added interface that is in use turns out to be removed instead.
            let action = if configured.roster.was_added(&name) {
                Action::Forgotten
            } else if request.allow_missing || configured.damage.is_some() {
                Action::Unchanged
            } else {
                return Err(not_found(&format!("interfaces/{name}")));
            };
            named.insert(name.to_string(), action);
        }
        let changes = self.change_added(&mut configured, roster, named, manner).await?;
        Ok(v1::RemoveInterfacesResponse { changes })
    }

    /// Stores and runs `roster`. `named` is what the answer says of interfaces whose device stays.
    async fn change_added(
        &self,
        configured: &mut Configured,
        roster: Roster,
        named: Actions,
        manner: Manner,
    ) -> Result<Vec<v1::InterfaceChange>, Failure> {
        if let Some(why) = &configured.damage {
            return Err(errors::damaged(why));
        }
        let mut changes = self.plan(&roster, named, manner).await?;
        if manner.validate_only {
            return Ok(changes);
        }
        if !roster.stores_the_same(&configured.roster) {
            store(configured, &roster).await?;
            if let Err(failure) = self.run(&roster, &changes).await {
                if let Err(error) = store(configured, &configured.roster).await {
                    tracing::error!(%error, "a refused change of interfaces stays on disk");
                }
                return Err(failure);
            }
            configured.roster = roster;
            self.publish(configured);
        }
        outcome::note_devices(&self.shared, &mut changes);
        Ok(changes)
    }

    async fn reload(
        &self,
        request: v1::ReloadInterfacesRequest,
    ) -> Result<v1::ReloadInterfacesResponse, Failure> {
        let manner = Manner { force: request.force, validate_only: request.validate_only };
        let mut configured = self.configured.lock().await;
        let reloaded = self.try_reload(&mut configured, manner).await;
        if !manner.validate_only {
            configured.refused = reloaded.as_ref().err().map(ToString::to_string);
            self.publish(&configured);
        }
        reloaded
    }

    async fn try_reload(
        &self,
        configured: &mut Configured,
        manner: Manner,
    ) -> Result<v1::ReloadInterfacesResponse, Failure> {
        let before = configured.clone();
        let after = blocking(move || before.reloaded()).await?;
        let mut changes = self.plan(&after.roster, Actions::new(), manner).await?;
        let restart_keys = after.restart_keys().into_iter().map(str::to_owned).collect();
        if !manner.validate_only {
            if !changes.is_empty() {
                self.run(&after.roster, &changes).await?;
            }
            *configured = after;
            outcome::note_devices(&self.shared, &mut changes);
        }
        Ok(v1::ReloadInterfacesResponse { changes, restart_keys })
    }

    /// What running `roster` would do, laid over `actions`.
    async fn plan(
        &self,
        roster: &Roster,
        mut actions: Actions,
        manner: Manner,
    ) -> Result<Vec<v1::InterfaceChange>, Failure> {
        let differences = self.control.check_interfaces(roster.interfaces()).await?;
        actions.extend(outcome::actions(&differences));
        let changes = outcome::with_users(&self.shared, actions);
        match changes.iter().find(|change| strands_ports(change)) {
            Some(removal) if !manner.force => {
                Err(errors::in_use(removal, &outcome::mirrored_to(&self.shared, &removal.name)))
            }
            _ => Ok(changes),
        }
    }

    async fn run(&self, roster: &Roster, changes: &[v1::InterfaceChange]) -> Result<(), Failure> {
        self.control.set_interfaces(roster.interfaces()).await?;
        for removal in changes.iter().filter(|change| strands_ports(change)) {
            let (interface, ports) = (&removal.name, removal.ports.join(","));
            tracing::warn!(interface, ports, "an interface in use was removed by force");
        }
        Ok(())
    }

    fn publish(&self, configured: &Configured) {
        *self.published.lock() = Arc::new(configured.roster.clone());
        self.shared.observed.lock().interface_files = configured.conditions();
    }
}

fn strands_ports(change: &v1::InterfaceChange) -> bool {
    change.action() == Action::Removed && !change.ports.is_empty()
}

/// Whether `requester` may name what `wanted` name. Repeating an interface that runs names nothing new.
fn check_allowed(
    configured: &Configured,
    wanted: &[Definition],
    requester: Requester,
) -> Result<(), Failure> {
    let running: BTreeMap<_, _> =
        configured.roster.in_use().map(|(_, one)| (one.name(), &one.interface)).collect();
    let (allow, control_socket) = (&configured.node.file.allow, &configured.started.control_socket);
    for Definition { interface, .. } in wanted {
        if running.get(&interface.name) != Some(&interface) {
            allow
                .check(interface, requester, control_socket)
                .map_err(|why| errors::not_allowed(&interface.name, &why))?;
            request::check_socket_path(interface)?;
        }
    }
    Ok(())
}

async fn store(configured: &Configured, roster: &Roster) -> Result<(), Failure> {
    let (file, roster) = (configured.added_file.clone(), roster.clone());
    blocking(move || file.write(&roster).map_err(|error| errors::unwritten(&error))).await
}
