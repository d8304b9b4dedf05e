//! The gRPC method handlers of `GatewayConfig`.

use bridge_model::preflight::capacity::DOCUMENT_BYTES;
use bridge_model::preflight::truncation;
use bridge_model::replicated::{Action, Replicated};
use bridge_model::topology::{Kind, LinkKey, ObjectRef};
use cluster_security::Caller;
use proto::failure::Failure;
use proto::field::{self, bad};
use proto::release::Release;
use proto::resource;
use proto::v1;
use proto::v1::batch_change_request::step::Step;
use proto::v1::gateway_config_server::GatewayConfig;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::super::{caller, conditions, failures, known_site, wire};
use super::change::digest;
use super::{
    ConfigService, SizeBudget, change_options, confirm_timeout, draft, in_background, read,
    reference, watch,
};

/// Maximum chunk size of an exported document.
const EXPORT_CHUNK_BYTES: usize = 1 << 20;

/// Method paths, as used by the method table and the audit log.
pub(super) mod path {
    pub(super) const APPLY: &str = "/sluice.v1.GatewayConfig/Apply";
    pub(super) const RELOAD: &str = "/sluice.v1.GatewayConfig/Reload";
    pub(super) const EXPORT: &str = "/sluice.v1.GatewayConfig/Export";
    pub(super) const EXPORT_STREAM: &str = "/sluice.v1.GatewayConfig/ExportStream";
    pub(super) const GET_RESOURCE: &str = "/sluice.v1.GatewayConfig/GetResource";
    pub(super) const LIST_RESOURCES: &str = "/sluice.v1.GatewayConfig/ListResources";
    pub(super) const CREATE: &str = "/sluice.v1.GatewayConfig/CreateResource";
    pub(super) const UPDATE: &str = "/sluice.v1.GatewayConfig/UpdateResource";
    pub(super) const DELETE: &str = "/sluice.v1.GatewayConfig/DeleteResource";
    pub(in super::super) const BATCH: &str = "/sluice.v1.GatewayConfig/BatchChange";
    pub(super) const CONFIRM: &str = "/sluice.v1.GatewayConfig/Confirm";
    pub(super) const ROLLBACK: &str = "/sluice.v1.GatewayConfig/Rollback";
    pub(super) const LIST_REVISIONS: &str = "/sluice.v1.GatewayConfig/ListRevisions";
    pub(super) const WATCH: &str = "/sluice.v1.GatewayConfig/Watch";
}

/// The release whose keys the sender of a request knows.
fn client(metadata: &MetadataMap) -> Release {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    Release::of_client(agent.unwrap_or_default())
}

impl ConfigService {
    async fn exported(&self) -> Result<v1::ExportResponse, Failure> {
        let (revision, site) = known_site::newest(self.backend(), self.host());
        let document = in_background(move || truncation::export(&site)).await?;
        Ok(v1::ExportResponse { revision: revision.0, document })
    }

    /// Collects the status of `objects`. With `is_local`, their conditions are only those of this host.
    async fn statuses<'a>(
        &'a self,
        caller: &Caller,
        state: &'a Replicated,
        objects: &[ObjectRef],
        is_local: bool,
    ) -> read::Statuses<'a> {
        let keys: Vec<LinkKey> = (objects.iter().filter(|object| object.kind == Kind::VlanLink))
            .filter_map(|link| LinkKey::from_id(&link.id))
            .collect();
        let surveyor = self.surveyor();
        let readiness = surveyor.survey(caller, state, &keys).await;
        let conditions = if is_local {
            conditions::local(&self.backend().options().name, self.host(), objects)
        } else {
            surveyor.conditions(caller, state, objects).await
        };
        read::Statuses::new(state, self.backend(), self.host(), conditions)
            .with_readiness(readiness)
    }
}

#[tonic::async_trait]
impl GatewayConfig for ConfigService {
    type ExportStreamStream =
        tokio_stream::Iter<std::vec::IntoIter<Result<v1::ExportResponse, Status>>>;
    type WatchStream = ReceiverStream<Result<v1::WatchEvent, Status>>;

    async fn apply(
        &self,
        request: Request<v1::ApplyRequest>,
    ) -> Result<Response<v1::ApplyResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, request) = request.into_parts();
        let work = async |author| {
            let bytes = request.document.len();
            if bytes > DOCUMENT_BYTES {
                let why = format!("{bytes} bytes exceed the limit of {DOCUMENT_BYTES}");
                return Err(bad("document", &why).into());
            }
            // The digest omits the expected revision, because a retrying client may have seen the revision that its
            // first attempt created.
            let digest = digest(
                &metadata,
                "Apply",
                &v1::ApplyRequest {
                    request_id: String::new(),
                    source_name: String::new(),
                    expected_revision: 0,
                    ..request.clone()
                },
            );
            let author = caller::acting_as(author, &request.owner, request.force)?;
            let options =
                change_options(author, (&request.request_id, digest), request.validate_only)?;
            let confirm = confirm_timeout(request.confirm_timeout.as_ref())?;
            self.apply_document(&request, client(&metadata), confirm, options).await
        };
        let asked = (request.request_id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::APPLY, asked, work).await?;
        let answer = outcome.into_response(budget);
        Ok(Response::new(v1::ApplyResponse {
            revision: answer.revision,
            differences: answer.differences,
            programmed: answer.programmed,
            elapsed: answer.elapsed,
            notes: answer.notes,
            confirm_deadline: answer.confirm_deadline,
            leader: answer.leader,
            silent_hosts: answer.silent_hosts,
            omitted: answer.omitted,
            traffic: answer.traffic,
        }))
    }

    async fn reload(
        &self,
        request: Request<v1::ReloadRequest>,
    ) -> Result<Response<v1::ReloadResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (_, extensions, request) = request.into_parts();
        let work = async |author| {
            self.load_file(change_options(author, ("", 0), request.validate_only)?).await
        };
        let outcome = self.access.perform(&extensions, path::RELOAD, ("", &request), work).await?;
        let v1::ChangeResponse {
            revision, differences, programmed, elapsed, notes, omitted, ..
        } = outcome.into_response(budget);
        let answer =
            v1::ReloadResponse { revision, differences, programmed, elapsed, notes, omitted };
        Ok(Response::new(answer))
    }

    async fn export(
        &self,
        request: Request<v1::ExportRequest>,
    ) -> Result<Response<v1::ExportResponse>, Status> {
        self.access.admit(request.extensions(), path::EXPORT).await?;
        Ok(Response::new(self.exported().await?))
    }

    async fn export_stream(
        &self,
        request: Request<v1::ExportRequest>,
    ) -> Result<Response<Self::ExportStreamStream>, Status> {
        self.access.admit(request.extensions(), path::EXPORT_STREAM).await?;
        let v1::ExportResponse { revision, document } = self.exported().await?;
        let (mut pieces, mut rest) = (Vec::new(), document.as_str());
        while !rest.is_empty() {
            let (piece, after) = rest.split_at(rest.floor_char_boundary(EXPORT_CHUNK_BYTES));
            pieces.push(Ok(v1::ExportResponse { revision, document: piece.to_owned() }));
            rest = after;
        }
        Ok(Response::new(tokio_stream::iter(pieces)))
    }

    async fn get_resource(
        &self,
        request: Request<v1::GetResourceRequest>,
    ) -> Result<Response<v1::Resource>, Status> {
        self.access.admit(request.extensions(), path::GET_RESOURCE).await?;
        let caller = caller::caller(request.extensions())?;
        let name = request.into_inner().name;
        let object = resource::object("name", &name)?;
        let state = self.backend().state();
        let found = state.topology.object(&object).ok_or_else(|| failures::not_found(&name))?;
        let (mut found, stamp) = (v1::Resource::from(&found), state.stamps.get(&object).copied());
        self.statuses(&caller, &state, &[object], false).await.complete(&mut found, stamp);
        Ok(Response::new(found))
    }

    async fn list_resources(
        &self,
        request: Request<v1::ListResourcesRequest>,
    ) -> Result<Response<v1::ListResourcesResponse>, Status> {
        self.access.admit(request.extensions(), path::LIST_RESOURCES).await?;
        let caller = caller::caller(request.extensions())?;
        let budget = SizeBudget::of(&request)?;
        let request = request.into_inner();
        let len = field::page_len("page_size", request.page_size)?;
        let state = self.backend().state();
        // Fetch one extra name to detect whether another page follows.
        let names = read::matching_objects(&state, &request, len + 1)?;
        let statuses = self.statuses(&caller, &state, &names, request.local_conditions).await;
        let statuses = if request.brief_status { statuses.brief() } else { statuses };
        Ok(Response::new(statuses.page(&names, len, budget)))
    }

    async fn create_resource(
        &self,
        request: Request<v1::CreateResourceRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, mut request) = request.into_parts();
        let id = std::mem::take(&mut request.request_id);
        let object = request.resource.as_ref().and_then(reference);
        let (step, validate_only) = (Step::Create(request.clone()), request.validate_only);
        let digest = digest(&metadata, "CreateResource", &request);
        let work = async |author| {
            self.change_object(
                &step,
                client(&metadata),
                change_options(author, (&id, digest), validate_only)?,
            )
            .await
        };
        let asked = (id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::CREATE, asked, work).await?;
        Ok(self.object_response(outcome, object, budget))
    }

    async fn update_resource(
        &self,
        request: Request<v1::UpdateResourceRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, mut request) = request.into_parts();
        let id = std::mem::take(&mut request.request_id);
        let object = request.resource.as_ref().and_then(reference);
        let (step, validate_only) = (Step::Update(request.clone()), request.validate_only);
        let digest = digest(&metadata, "UpdateResource", &request);
        let work = async |author| {
            self.change_object(
                &step,
                client(&metadata),
                change_options(author, (&id, digest), validate_only)?,
            )
            .await
        };
        let asked = (id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::UPDATE, asked, work).await?;
        Ok(self.object_response(outcome, object, budget))
    }

    async fn delete_resource(
        &self,
        request: Request<v1::DeleteResourceRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, mut request) = request.into_parts();
        let id = std::mem::take(&mut request.request_id);
        let (step, validate_only) = (Step::Delete(request.clone()), request.validate_only);
        let digest = digest(&metadata, "DeleteResource", &request);
        let work = async |author| {
            self.change_object(
                &step,
                client(&metadata),
                change_options(author, (&id, digest), validate_only)?,
            )
            .await
        };
        let asked = (id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::DELETE, asked, work).await?;
        Ok(Response::new(outcome.into_response(budget)))
    }

    async fn batch_change(
        &self,
        request: Request<v1::BatchChangeRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, mut request) = request.into_parts();
        let id = std::mem::take(&mut request.request_id);
        let expected = std::mem::take(&mut request.expected_revision);
        let digest = digest(&metadata, "BatchChange", &request);
        let work = async |author| {
            let author = caller::acting_as(author, &request.owner, request.force)?;
            let options = change_options(author, (&id, digest), request.validate_only)?;
            let confirm = confirm_timeout(request.confirm_timeout.as_ref())?;
            self.change_objects(
                &draft::steps(&request)?,
                client(&metadata),
                expected,
                confirm,
                options,
            )
            .await
        };
        let asked = (id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::BATCH, asked, work).await?;
        Ok(Response::new(outcome.into_response(budget)))
    }

    async fn confirm(
        &self,
        request: Request<v1::ConfirmRequest>,
    ) -> Result<Response<v1::ConfirmResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| {
            let revision = if let Some(revision) = wire::revision(request.revision) {
                revision
            } else {
                let trial = self.read_pending_confirm().await?.pending_confirm;
                trial.ok_or_else(|| failures::nothing_to_confirm("see `sluice history`"))?.revision
            };
            self.backend().propose(Action::Confirm(revision), author, None).await?;
            Ok(revision.0)
        };
        let revision =
            self.access.perform(&extensions, path::CONFIRM, ("", &request), work).await?;
        Ok(Response::new(v1::ConfirmResponse { revision }))
    }

    async fn rollback(
        &self,
        request: Request<v1::RollbackRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (metadata, extensions, mut request) = request.into_parts();
        let id = std::mem::take(&mut request.request_id);
        let without = v1::RollbackRequest { expected_revision: 0, ..request.clone() };
        let digest = digest(&metadata, "Rollback", &without);
        let work = async |author| {
            let author = caller::acting_as(author, &request.owner, request.force)?;
            let options = change_options(author, (&id, digest), request.validate_only)?;
            self.roll_back(&request, options).await.map_err(|rejected| rejected.failure)
        };
        let asked = (id.as_str(), &request);
        let outcome = self.access.perform(&extensions, path::ROLLBACK, asked, work).await?;
        Ok(Response::new(outcome.into_response(budget)))
    }

    async fn list_revisions(
        &self,
        request: Request<v1::ListRevisionsRequest>,
    ) -> Result<Response<v1::ListRevisionsResponse>, Status> {
        self.access.admit(request.extensions(), path::LIST_REVISIONS).await?;
        let (state, budget) = (self.backend().state(), SizeBudget::of(&request)?);
        let page = in_background(move || read::revisions(&state, request.get_ref(), budget));
        Ok(Response::new(page.await??))
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.access.admit(request.extensions(), path::WATCH).await?;
        let wanted = watch::WatchParams::new(request.get_ref())?;
        let consumer = watch::Consumer::of(request.extensions());
        let permit = self.watches.take(consumer)?;
        let (states, stopping) = (self.backend().follow(), self.stopping.clone());
        let events = watch::start(wanted, states, stopping, permit, consumer)?;
        Ok(Response::new(ReceiverStream::new(events)))
    }
}
