//! Checks of swarm objects: a service, node, network, secret, config or stack, or the swarm itself. These checks refer
//! to an object's properties by everyday names instead of API field paths.
//!
//! The runner fetches [`Object::sources`] from a manager and passes the responses to [`Object::observe`]. Only the
//! standard Engine API is used, so these checks work on every engine.

mod health;
pub(crate) mod placement;
pub(crate) mod service;
pub(crate) mod snapshot;

use core::borrow::Borrow;

use serde_json::Value;

pub use health::HealthCheck;
use snapshot::Responses;

use crate::model::Check;
use crate::object_kind::{ObjectKind, Property};
use crate::observation::Observation;

/// The object that a check is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Object<'c> {
    pub(crate) kind: ObjectKind,
    /// The object's name. Empty if the object is the swarm itself.
    pub(crate) name: &'c str,
}

impl<'c> Object<'c> {
    /// Returns the object's name, which is empty for the swarm itself.
    pub fn name(&self) -> &'c str {
        self.name
    }

    /// Returns whether the object is a node.
    pub fn is_node(&self) -> bool {
        self.kind == ObjectKind::Node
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
        let expects_any = |keys: &[&str]| keys.iter().any(|key| check.expects(key));
        match (self.kind, source) {
            (_, "/swarm") => expects_any(&["certificate_days", "autolock"]),
            (ObjectKind::Swarm, "/networks" | "/secrets" | "/configs") => check.expects(&source[1..]),
            (ObjectKind::Service, "/networks") => {
                expects_any(&["networks", "unencrypted_networks", "open_networks", "peers"])
            }
            _ => true,
        }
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
    pub fn observe_with(&self, responses: &[impl Borrow<Value>], health: HealthCheck) -> Observation {
        self.describe(responses, health, &|_| true)
    }

    /// Like [`observe_with`](Self::observe_with), but describes only the properties that `check` tests.
    pub fn observe_for(&self, check: &Check, responses: &[impl Borrow<Value>], health: HealthCheck) -> Observation {
        self.describe(responses, health, &|key| check.expects(key))
    }

    fn describe(
        &self,
        responses: &[impl Borrow<Value>],
        health: HealthCheck,
        wants: &dyn Fn(&str) -> bool,
    ) -> Observation {
        let snapshot = Responses::new(self.sources(), responses);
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

        let Some(Value::Object(mut properties)) = described else {
            return Observation::Missing(format!("there is no {} `{name}`", self.kind.name()));
        };
        properties.retain(|key, _| wants(key));
        Observation::Response { status: 200, body: Value::Object(properties).to_string() }
    }

    /// Returns the task whose health check must be tried for `check`, if any, and the name of its node.
    pub fn task_to_try<'r>(&self, check: &Check, responses: &'r [impl Borrow<Value>]) -> Option<(&'r Value, &'r str)> {
        if !self.tries_health_check(check) {
            return None;
        }

        let snapshot = Responses::new(self.sources(), responses);
        service::current_task(&snapshot, snapshot.service(self.name)?)
    }

    /// Returns the sorted IDs of the service's running tasks, or `None` unless `check` expects them to keep running.
    pub fn tasks_to_follow(&self, check: &Check, responses: &[impl Borrow<Value>]) -> Option<Vec<String>> {
        let snapshot = Responses::new(self.sources(), responses);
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
