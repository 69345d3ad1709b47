//! The methods of `NodeService`.

use prism_api::{NodeView, Page, WorkloadView};
use tonic::{Request, Response, Status};

use crate::api::ApiCaller;
use crate::key::{NODE_LABEL, WorkloadKey};
use crate::proto::node_service_server::NodeService;
use crate::translate::{TranslatedApply, check_type};
use crate::workloads::is_settled;
use crate::{LocalNode, proto, views};

type CallResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl NodeService for LocalNode {
    async fn apply_workload(
        &self,
        call: Request<proto::ApplyWorkloadRequest>,
    ) -> CallResult<proto::ApplyWorkloadResponse> {
        let (api, request) = ApiCaller::split(call)?;
        let key = WorkloadKey::new(self.id, &request.id, &request.namespace)?;
        let apply = TranslatedApply::new(*self, &key, &request)?;
        let applied = api.apply(&key, &apply).await?;
        let view = match applied.changed {
            true => api.wait(applied.workload, is_settled).await,
            false => Some(applied.workload),
        };
        let view = view.ok_or_else(|| {
            Status::aborted("the workload was applied, but another request deleted it")
        })?;
        Ok(Response::new(proto::ApplyWorkloadResponse {
            applied: applied.changed,
            skipped: !applied.changed,
            status: Some(views::status(view)),
            warnings: [apply.warnings, applied.warnings].concat(),
        }))
    }

    async fn delete_workload(
        &self,
        call: Request<proto::DeleteWorkloadRequest>,
    ) -> CallResult<proto::DeleteWorkloadResponse> {
        let (api, request) = ApiCaller::split(call)?;
        let key = WorkloadKey::new(self.id, &request.id, &request.namespace)?;
        let mut response = proto::DeleteWorkloadResponse::default();
        if let Some(view) = api.find(&key).await?.workload {
            response.existed = true;
            response.status = api.delete(&view).await?.map(views::status);
        }
        Ok(Response::new(response))
    }

    async fn get_workload_status(
        &self,
        call: Request<proto::GetWorkloadStatusRequest>,
    ) -> CallResult<proto::GetWorkloadStatusResponse> {
        let (api, request) = ApiCaller::split(call)?;
        let key = WorkloadKey::new(self.id, &request.id, &request.namespace)?;
        let missing = || {
            Status::not_found(format!(
                "this node has no workload with the id {:?}",
                request.id
            ))
        };
        let view = api.find(&key).await?.workload.ok_or_else(missing)?;
        Ok(Response::new(proto::GetWorkloadStatusResponse {
            status: Some(views::status(view)),
        }))
    }

    async fn list_workloads(
        &self,
        call: Request<proto::ListWorkloadsRequest>,
    ) -> CallResult<proto::ListWorkloadsResponse> {
        let (api, request) = ApiCaller::split(call)?;
        check_type(request.r#type)?;
        let label = format!("{NODE_LABEL}={}", self.id);
        let limit = prism_api::LIMIT_MAX.to_string();
        let query = [
            ("label", label.as_str()),
            ("limit", limit.as_str()),
            ("namespace", request.namespace.as_str()),
            ("cursor", request.page_token.as_str()),
        ];
        let page: Page<WorkloadView> = api.get("/workloads", &query).await?;
        Ok(Response::new(proto::ListWorkloadsResponse {
            workloads: page.items.into_iter().map(views::status).collect(),
            next_page_token: page.next.unwrap_or_default(),
        }))
    }

    async fn health_check(
        &self,
        call: Request<proto::HealthCheckRequest>,
    ) -> CallResult<proto::HealthCheckResponse> {
        let (api, _) = ApiCaller::split(call)?;
        let node: NodeView = api.get(&format!("/nodes/{}", self.id), &[]).await?;
        let health = api.get(&format!("/nodes/{}/health", self.id), &[]).await?;
        Ok(Response::new(views::health(
            *self,
            health,
            node.drivers.unwrap_or_default(),
        )))
    }

    async fn get_resources(
        &self,
        call: Request<proto::GetResourcesRequest>,
    ) -> CallResult<proto::GetResourcesResponse> {
        let (api, _) = ApiCaller::split(call)?;
        let resources = api
            .get(&format!("/nodes/{}/resources", self.id), &[])
            .await?;
        Ok(Response::new(views::resources(resources)))
    }
}
