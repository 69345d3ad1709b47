//! Lists a node's containers and then its stacks, under one page token.

use prism_api::{Page, StackView, WorkloadView};
use prism_types::NodeId;
use tonic::Status;

use crate::api::ApiCaller;
use crate::key::NODE_LABEL;
use crate::proto::{ListWorkloadsRequest, ListWorkloadsResponse, WorkloadStatus, WorkloadType};
use crate::stacks::stack_labels;
use crate::translate::workload_type;
use crate::views;

/// Starts the page tokens that continue the list of stacks.
const STACKS_TOKEN: &str = "stacks:";
const STACKS_PER_PAGE: usize = 100;

impl ApiCaller {
    pub(crate) async fn list(
        &self,
        node: NodeId,
        request: &ListWorkloadsRequest,
    ) -> Result<ListWorkloadsResponse, Status> {
        let wanted = workload_type(request.r#type)?;
        let stack_cursor = request.page_token.strip_prefix(STACKS_TOKEN);
        let mut response = ListWorkloadsResponse::default();
        if wanted != WorkloadType::Compose && stack_cursor.is_none() {
            response = self.list_containers(node, request).await?;
        }
        if wanted != WorkloadType::Container && response.next_page_token.is_empty() {
            let cursor = stack_cursor.unwrap_or_default().to_owned();
            let stacks = self.list_stacks(node, &request.namespace, cursor).await?;
            response.workloads.extend(stacks.workloads);
            response.next_page_token = stacks.next_page_token;
        }
        Ok(response)
    }

    async fn list_containers(
        &self,
        node: NodeId,
        request: &ListWorkloadsRequest,
    ) -> Result<ListWorkloadsResponse, Status> {
        let label = format!("{NODE_LABEL}={node}");
        let limit = prism_api::LIMIT_MAX.to_string();
        let query = [
            ("label", label.as_str()),
            ("limit", limit.as_str()),
            ("namespace", request.namespace.as_str()),
            ("cursor", request.page_token.as_str()),
        ];
        let page: Page<WorkloadView> = self.get("/workloads", &query).await?;
        let containers = page.items.into_iter().filter(|view| view.stack.is_none());
        Ok(ListWorkloadsResponse {
            workloads: containers.map(views::status).collect(),
            next_page_token: page.next.unwrap_or_default(),
        })
    }

    /// Reads past the stacks of other nodes, so that only a full page has a token.
    async fn list_stacks(
        &self,
        node: NodeId,
        namespace: &str,
        mut cursor: String,
    ) -> Result<ListWorkloadsResponse, Status> {
        let node = node.to_string();
        let mut response = ListWorkloadsResponse::default();
        while response.workloads.len() < STACKS_PER_PAGE {
            let limit = (STACKS_PER_PAGE - response.workloads.len()).to_string();
            let query = [
                ("limit", limit.as_str()),
                ("namespace", namespace),
                ("cursor", cursor.as_str()),
            ];
            let page: Page<StackView> = self.get("/stacks", &query).await?;
            for stack in page.items {
                if stack_labels(&stack).and_then(|labels| labels.get(NODE_LABEL)) == Some(&node) {
                    response.workloads.push(WorkloadStatus {
                        services: Vec::new(),
                        ..views::stack_status(stack)
                    });
                }
            }
            match page.next {
                Some(next) => cursor = next,
                None => return Ok(response),
            }
        }
        response.next_page_token = format!("{STACKS_TOKEN}{cursor}");
        Ok(response)
    }
}
