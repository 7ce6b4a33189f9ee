//! Selects the containers that `docker ps` lists.

use container_engine::{Engine, Port};
use docker_api::Filters;
use docker_api::query::ListContainers;

use super::filters::{Patterns, optional_bool};
use crate::convert::container_inspect::Shown;
use crate::convert::ports::read_port;
use crate::reply::{ApiError, Result};

const FILTERS: [&str; 17] = [
    "ancestor",
    "before",
    "expose",
    "exited",
    "health",
    "id",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
    "is-task",
    "annotation",
    "label!",
];

/// The filters of `GET /containers/json`, with their values parsed and their names resolved.
pub(super) struct ContainerFilter<'a> {
    filters: &'a Filters,
    includes_stopped: bool,
    exit_codes: Vec<i32>,
    created_before: Option<i64>,
    created_since: Option<i64>,
    is_task: Option<bool>,
    published: Option<Vec<Port>>,
    exposed: Option<Vec<Port>>,
    image_ids: Option<Vec<String>>,
    names: Patterns,
}

impl<'a> ContainerFilter<'a> {
    pub fn read(engine: &Engine, query: &'a ListContainers) -> Result<Self> {
        let filters = &query.filters;
        validate(filters)?;
        let exit_codes = filters.get("exited").map(exit_code).collect::<Result<Vec<_>>>()?;
        let has_limit = query.limit.is_some_and(|limit| limit > 0);

        Ok(Self {
            filters,
            includes_stopped: query.all || has_limit || filters.contains("status") || !exit_codes.is_empty(),
            exit_codes,
            created_before: creation_time(engine, &query.before, filters.get("before").last())?,
            created_since: creation_time(engine, &query.since, filters.get("since").last())?,
            is_task: optional_bool(filters, "is-task")?,
            published: ports(filters, "publish")?,
            exposed: ports(filters, "expose")?,
            image_ids: ancestors(engine, filters),
            names: Patterns::of(filters, "name"),
        })
    }

    pub fn matches(&self, container: &Shown<'_>) -> bool {
        self.matches_state(container) && self.matches_identity(container) && self.matches_resources(container)
    }

    fn matches_state(&self, container: &Shown<'_>) -> bool {
        let status = container.state();
        let state = &container.inspect.state;
        let health = state.health.as_ref().map_or("none", |health| health.status.as_str());

        (self.includes_stopped || matches!(status, "running" | "paused" | "restarting"))
            && self.filters.matches_exactly("status", status)
            && self.filters.matches_exactly("health", health)
            && (self.exit_codes.is_empty() || (status == "exited" && self.exit_codes.contains(&state.exit_code)))
    }

    fn matches_identity(&self, Shown { inspect, record, .. }: &Shown<'_>) -> bool {
        (self.names.matches(&inspect.name) || self.names.matches(&format!("/{}", inspect.name)))
            && self.filters.matches_prefix("id", inspect.id.as_str())
            && self.filters.matches_labels("label", |key| inspect.labels.get(key).map(String::as_str))
            && self.is_task.is_none_or(|wanted| wanted == record.task.is_some())
            && self.created_before.is_none_or(|at| inspect.created_at < at)
            && self.created_since.is_none_or(|at| inspect.created_at > at)
            && self.image_ids.as_ref().is_none_or(|ids| ids.contains(&inspect.image_id))
    }

    fn matches_resources(&self, container: &Shown<'_>) -> bool {
        let mounts = &container.record.mounts;
        let is_mounted = |volume: &str| mounts.iter().any(|mount| mount.name == volume || mount.target == volume);

        (!self.filters.contains("volume") || self.filters.get("volume").any(is_mounted))
            && (!self.filters.contains("network") || self.filters.get("network").any(|name| container.is_on(name)))
            && self.published.as_ref().is_none_or(|wanted| container.has_port(wanted, true))
            && self.exposed.as_ref().is_none_or(|wanted| container.has_port(wanted, false))
    }
}

fn validate(filters: &Filters) -> Result<()> {
    filters.validate(&FILTERS)?;
    for unsupported in ["isolation", "annotation", "label!"] {
        if filters.contains(unsupported) {
            return Err(ApiError::bad_request(format!("filter {unsupported:?} is not supported by this engine")));
        }
    }
    for status in filters.get("status") {
        if !["created", "running", "paused", "restarting", "removing", "exited", "dead"].contains(&status) {
            return Err(ApiError::bad_request(format!("invalid filter 'status={status}'")));
        }
    }
    Ok(())
}

fn exit_code(text: &str) -> Result<i32> {
    text.parse().map_err(|_| ApiError::bad_request(format!("invalid filter 'exited={text}'")))
}

/// Returns the creation time of the container that a query parameter names, or else the filter of the same name.
fn creation_time(engine: &Engine, parameter: &str, filter: Option<&str>) -> Result<Option<i64>> {
    let name = if parameter.is_empty() { filter } else { Some(parameter) };
    let Some(name) = name else { return Ok(None) };
    Ok(Some(engine.runtime().inspect(&engine.resolve(name)?)?.created_at))
}

fn ports(filters: &Filters, key: &str) -> Result<Option<Vec<Port>>> {
    let ranges = filters.get(key).map(read_port).collect::<std::result::Result<Vec<_>, _>>()?;
    Ok(if ranges.is_empty() { None } else { Some(ranges.concat()) })
}

/// Resolves the `ancestor` filter to image IDs.
fn ancestors(engine: &Engine, filters: &Filters) -> Option<Vec<String>> {
    filters.contains("ancestor").then(|| {
        let find = |name: &str| engine.runtime().images().resolve(name).map(|image| image.id.clone()).ok();
        filters.get("ancestor").filter_map(find).collect()
    })
}
