//! Checks of swarm objects: a service, node, network, secret, config or stack, or the swarm itself. These checks refer
//! to an object's properties by everyday names instead of API field paths.
//!
//! Such a check is stored as a [`CheckKind::Api`] check with a made-up path that no daemon serves. The runner
//! recognises the path with [`Object::of`], fetches [`Object::sources`] from a manager and passes the responses to
//! [`Object::observe`]. Only the standard Engine API is used, so these checks work on every engine.

mod health;
mod placement;
mod service;
mod snapshot;

use serde_json::Value;

pub use health::HealthCheck;
use snapshot::Snapshot;

use crate::model::{Check, CheckKind};
use crate::object_kind::{ObjectKind, Property};
use crate::observation::Observation;

/// The prefix of the made-up API paths that identify checks of swarm objects.
const PREFIX: &str = "/swarmlab/";

/// The object that a check is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Object<'c> {
    pub(crate) kind: ObjectKind,
    /// The object's name. Empty if the object is the swarm itself.
    pub(crate) name: &'c str,
}

impl<'c> Object<'c> {
    /// Returns the check's object, or `None` if it isn't an object check.
    pub fn of(check: &'c Check) -> Option<Self> {
        let CheckKind::Api { path, .. } = &check.kind else { return None };
        let (kind, name) = path.strip_prefix(PREFIX)?.split_once('/')?;
        let (_, kind) = ObjectKind::ALL.into_iter().find(|(known, _)| *known == kind)?;
        Some(Self { kind, name })
    }

    pub(crate) fn path(&self) -> String {
        format!("{PREFIX}{}/{}", self.kind.name(), self.name)
    }

    /// Returns the Engine API paths whose responses [`observe`](Self::observe) needs.
    pub fn sources(&self) -> &'static [&'static str] {
        match self.kind {
            ObjectKind::Service => &["/services", "/nodes", "/tasks", "/networks"],
            ObjectKind::Swarm => &["/nodes", "/services", "/networks", "/secrets", "/configs", "/swarm"],
            ObjectKind::Node => &["/nodes", "/services", "/tasks"],
            ObjectKind::Stack | ObjectKind::Network => &["/services", "/networks"],
            ObjectKind::Secret => &["/secrets", "/services"],
            ObjectKind::Config => &["/configs", "/services"],
        }
    }

    /// Returns whether the result of `check` may depend on one of the [`sources`](Self::sources). If not, null can stand in for
    /// its response.
    pub fn depends_on(&self, check: &Check, source: &str) -> bool {
        source != "/swarm" || check.expects("certificate_days") || check.expects("autolock")
    }

    /// Returns whether `check` runs the health check in one of the service's containers.
    pub fn tries_health_check(&self, check: &Check) -> bool {
        check.expects("health_check") || check.expects("bad_release")
    }

    /// Describes the object. `responses` are the JSON bodies of [`sources`](Self::sources), in that order.
    pub fn observe(&self, responses: &[Value]) -> Observation {
        self.observe_with(responses, HealthCheck::Untried)
    }

    /// Like [`observe`](Self::observe), with the result of trying the health check of [`task_to_try`](Self::task_to_try).
    pub fn observe_with(&self, responses: &[Value], health: HealthCheck) -> Observation {
        let snapshot = Snapshot::new(self.sources(), responses);
        let name = self.name;
        let described = match self.kind {
            ObjectKind::Service => service::describe(&snapshot, name).map(|mut properties| {
                properties["bad_release"] = health::bad_release(&properties, health).into();
                properties["health_check"] = health.words().into();
                properties
            }),
            ObjectKind::Swarm => Some(snapshot.swarm()),
            ObjectKind::Node => snapshot.node(name),
            ObjectKind::Stack => snapshot.stack(name),
            ObjectKind::Network => snapshot.network(name),
            ObjectKind::Secret => snapshot.secret(name),
            ObjectKind::Config => snapshot.config(name),
        };
        match described {
            Some(properties) => Observation::Response { status: 200, body: properties.to_string() },
            None => Observation::Missing(format!("there is no {} `{name}`", self.kind.name())),
        }
    }

    /// Returns the task whose health check must be tried for `check`, if any, and the name of its node.
    pub fn task_to_try<'r>(&self, check: &Check, responses: &'r [Value]) -> Option<(&'r Value, &'r str)> {
        if !self.tries_health_check(check) {
            return None;
        }

        let snapshot = Snapshot::new(self.sources(), responses);
        service::current_task(&snapshot, snapshot.service(self.name)?)
    }

    /// Returns the sorted IDs of the service's running tasks, or `None` unless `check` expects them to keep running.
    pub fn tasks_to_follow(&self, check: &Check, responses: &[Value]) -> Option<Vec<String>> {
        let snapshot = Snapshot::new(self.sources(), responses);
        let service = snapshot.service(self.name).filter(|_| check.expects("keeps_running"))?;
        let running = service::running(&snapshot, service);
        Some(snapshot::sorted(running.into_iter().map(|task| snapshot::text(task, "/ID"))))
    }

    /// Returns a command that shows the learner this property of the object.
    pub(crate) fn inspect_command(&self, property: &Property) -> String {
        let name = self.name;
        match (property.inspect_command, self.kind) {
            (Some(inspect_command), _) => inspect_command.replace("{}", name),
            (None, ObjectKind::Swarm) => "docker node ls".to_owned(),
            (None, ObjectKind::Stack) => format!("docker stack services {name}"),
            (None, ObjectKind::Network) => format!("docker network inspect {name}"),
            (None, kind) => format!("docker {} inspect --pretty {name}", kind.name()),
        }
    }

    /// Returns the command that lists the objects of this kind.
    pub(crate) fn list(&self) -> String {
        let kind = if self.kind == ObjectKind::Swarm { ObjectKind::Node } else { self.kind };
        format!("docker {} ls", kind.name())
    }
}
