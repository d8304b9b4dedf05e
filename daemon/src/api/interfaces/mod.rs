//! Adds, removes and reloads the interfaces of this host, one change at a time.
//!
//! [`InterfaceList`] computes the new interface list, and the control thread opens and closes the devices. Both
//! validate a change, and it is stored before any device is touched, so a refused change has no effect and an
//! acknowledged one survives a crash.

mod configured;
mod errors;
mod outcome;
mod request;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::api::not_found;
use parking_lot::Mutex;
use pmd_config::interface_list::{Existing, InterfaceList, Source};
use pmd_config::node::{Definition, Requester};
use proto::failure::Failure;
use proto::v1;
use proto::v1::interface_change::Action;

pub use self::configured::Configured;
use self::outcome::Actions;
pub use self::service::InterfaceService;
use crate::control::ControlHandle;
use crate::state::Shared;

/// Owns this host's interface list and serializes changes to it.
#[derive(Debug)]
pub struct Registry {
    shared: Arc<Shared>,
    control: ControlHandle,
    /// The interface definitions. The lock is held for the duration of a change.
    configured: tokio::sync::Mutex<Configured>,
    /// Snapshot for readers, so that they do not wait for a change in progress.
    published: Mutex<Arc<InterfaceList>>,
}

/// Options of a change request.
#[derive(Clone, Copy, Debug)]
struct ChangeOptions {
    /// Allows removing interfaces that the site uses.
    force: bool,
    /// Validates the change without applying it.
    validate_only: bool,
}

/// Runs file I/O or parsing on the blocking pool, off the threads that serve connections.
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
        let published = Mutex::new(Arc::new(configured.list.clone()));
        Self { shared, control, configured: configured.into(), published }
    }

    /// Fills in the source and settings of each interface.
    pub fn describe(&self, interfaces: &mut [v1::Interface]) {
        let list = Arc::clone(&self.published.lock());
        let defined: BTreeMap<_, _> =
            list.in_use().map(|entry| (entry.1.name().as_str(), entry)).collect();
        for interface in interfaces {
            // Skip an interface that is still being added: it is open, but not yet in the published list.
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
        let options = ChangeOptions { force: false, validate_only: request.validate_only };
        let wanted = blocking(move || request::definitions(&request)).await?;
        let mut configured = self.configured.lock().await;
        check_allowed(&configured, &wanted, requester)?;
        let list = configured.list.add(&wanted, existing).map_err(|why| errors::refused(&why))?;
        let named = wanted.iter().map(|one| (one.name().to_string(), Action::Unchanged)).collect();
        let changes = self.change_added(&mut configured, list, named, options).await?;
        Ok(v1::AddInterfacesResponse { changes })
    }

    async fn remove(
        &self,
        request: v1::RemoveInterfacesRequest,
    ) -> Result<v1::RemoveInterfacesResponse, Failure> {
        let options = ChangeOptions { force: request.force, validate_only: request.validate_only };
        let names = request::names(&request)?;
        let mut configured = self.configured.lock().await;
        let list = configured.list.remove(&names).map_err(|why| errors::refused(&why))?;
        let mut named = Actions::new();
        for name in names {
            // If the added interface is in use, `plan` overrides this action with `Removed`.
            let action = if configured.list.was_added(&name) {
                Action::Forgotten
            } else if request.allow_missing || configured.damage.is_some() {
                Action::Unchanged
            } else {
                return Err(not_found(&format!("interfaces/{name}")));
            };
            named.insert(name.to_string(), action);
        }
        let changes = self.change_added(&mut configured, list, named, options).await?;
        Ok(v1::RemoveInterfacesResponse { changes })
    }

    /// Stores and applies `list`. `named` holds the actions to report for interfaces whose device is unchanged.
    async fn change_added(
        &self,
        configured: &mut Configured,
        list: InterfaceList,
        named: Actions,
        options: ChangeOptions,
    ) -> Result<Vec<v1::InterfaceChange>, Failure> {
        if let Some(why) = &configured.damage {
            return Err(errors::damaged(why));
        }
        let remedy = "put the interface into the node file and restart sluiced";
        let changes = self.plan(&list, named, options).await;
        let mut changes = changes.map_err(|why| errors::with_restart_remedy(why, remedy))?;
        if options.validate_only {
            return Ok(changes);
        }
        if !list.has_same_added(&configured.list) {
            store(configured, &list).await?;
            if let Err(failure) = self.run(&list, &changes).await {
                if let Err(error) = store(configured, &configured.list).await {
                    tracing::error!(%error, "a refused change of interfaces stays on disk");
                }
                return Err(failure);
            }
            configured.list = list;
            self.publish(configured);
        }
        outcome::note_devices(&self.shared, &mut changes);
        Ok(changes)
    }

    async fn reload(
        &self,
        request: v1::ReloadInterfacesRequest,
    ) -> Result<v1::ReloadInterfacesResponse, Failure> {
        let options = ChangeOptions { force: request.force, validate_only: request.validate_only };
        let mut configured = self.configured.lock().await;
        let reloaded = self.try_reload(&mut configured, options).await;
        if !options.validate_only {
            configured.refused = reloaded.as_ref().err().cloned();
            self.publish(&configured);
        }
        reloaded
    }

    async fn try_reload(
        &self,
        configured: &mut Configured,
        options: ChangeOptions,
    ) -> Result<v1::ReloadInterfacesResponse, Failure> {
        let before = configured.clone();
        let after = blocking(move || before.reloaded()).await?;
        let remedy = "restart sluiced to apply the node file as it is";
        let changes = self.plan(&after.list, Actions::new(), options).await;
        let mut changes = changes.map_err(|why| errors::with_restart_remedy(why, remedy))?;
        let restart_keys = after.restart_keys().into_iter().map(str::to_owned).collect();
        if !options.validate_only {
            if !changes.is_empty() {
                self.run(&after.list, &changes).await?;
            }
            *configured = after;
            outcome::note_devices(&self.shared, &mut changes);
        }
        Ok(v1::ReloadInterfacesResponse { changes, restart_keys })
    }

    /// Returns the changes that applying `list` would make, merged over `actions`.
    async fn plan(
        &self,
        list: &InterfaceList,
        mut actions: Actions,
        options: ChangeOptions,
    ) -> Result<Vec<v1::InterfaceChange>, Failure> {
        let differences = self.control.check_interfaces(list.interfaces()).await?;
        actions.extend(outcome::actions(&differences));
        let changes = outcome::with_users(&self.shared, actions);
        match changes.iter().find(|change| removes_used_interface(change)) {
            Some(removal) if !options.force => {
                Err(errors::in_use(removal, &outcome::mirrored_to(&self.shared, &removal.name)))
            }
            _ => Ok(changes),
        }
    }

    async fn run(
        &self,
        list: &InterfaceList,
        changes: &[v1::InterfaceChange],
    ) -> Result<(), Failure> {
        self.control.set_interfaces(list.interfaces()).await?;
        for removal in changes.iter().filter(|change| removes_used_interface(change)) {
            let (interface, ports) = (&removal.name, removal.ports.join(","));
            tracing::warn!(interface, ports, "an interface in use was removed by force");
        }
        Ok(())
    }

    fn publish(&self, configured: &Configured) {
        *self.published.lock() = Arc::new(configured.list.clone());
        self.shared.observed.lock().interface_files = configured.conditions();
    }
}

fn removes_used_interface(change: &v1::InterfaceChange) -> bool {
    change.action() == Action::Removed && !change.ports.is_empty()
}

/// Checks that `requester` may use the devices and paths in `wanted`. Definitions identical to a running interface are
/// exempt.
fn check_allowed(
    configured: &Configured,
    wanted: &[Definition],
    requester: Requester,
) -> Result<(), Failure> {
    let running: BTreeMap<_, _> =
        configured.list.in_use().map(|(_, one)| (one.name(), &one.interface)).collect();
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

async fn store(configured: &Configured, list: &InterfaceList) -> Result<(), Failure> {
    let (file, list) = (configured.added_file.clone(), list.clone());
    blocking(move || file.write(&list).map_err(|error| errors::write_failed(&error))).await
}
