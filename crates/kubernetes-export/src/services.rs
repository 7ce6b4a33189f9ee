//! Creates the Kubernetes Services through which a workload is reached.

use docker_cli::spec::json::{set, strings};
use serde_json::{Value, json};

use crate::names::Kind;
use crate::{Export, list};

impl Export {
    /// Adds a headless Service for the service's name and for each alias, and a LoadBalancer for its published ports.
    ///
    /// One Service can't do both jobs. Other pods expect `web:80` and outside clients expect port 8080, but a
    /// LoadBalancer would publish both ports.
    pub(crate) fn services(&mut self, name: &str, object_name: &str, service: &Value) {
        let internal = ports(list(service, "ports").map(|port| (port, &port["target"])));
        let mut headless = json!({ "selector": { "app": object_name }, "clusterIP": "None" });
        set(&mut headless, "ports", internal.into());
        self.add_headless(name, name, &headless);

        for alias in aliases(name, service) {
            if self.names.has(Kind::Service, &alias) {
                self.note(name, &format!("the alias {alias} was not converted, because another service has that name"));
            } else {
                self.add_headless(name, &alias, &headless);
            }
        }
        self.add_load_balancer(object_name, service);
    }

    /// Adds a Service through which other pods reach the service `name` as `host`.
    fn add_headless(&mut self, name: &str, host: &str, spec: &Value) {
        let assigned = self.names.get(Kind::Service, host);
        if assigned != host.to_lowercase() {
            self.note(name, &format!("other pods must use the name {assigned} instead of {host}"));
        }
        self.objects.push(object(&assigned, spec));
    }

    fn add_load_balancer(&mut self, object_name: &str, service: &Value) {
        let ingress = list(service, "ports").filter(|port| port["mode"] != "host");
        // Swarm picks a number for a port without `published`; the container's own number is as good as any.
        let ingress = ingress.map(|port| (port, port.get("published").filter(|n| **n != 0).unwrap_or(&port["target"])));
        let published = ports(ingress);
        if !published.is_empty() {
            // No Compose name has a space.
            let assigned = self.names.get(Kind::Service, &format!("{object_name} published"));
            let spec = json!({ "selector": { "app": object_name }, "type": "LoadBalancer", "ports": published });
            self.objects.push(object(&assigned, &spec));
        }
    }
}

/// Returns a service's other names on all its networks.
fn aliases(name: &str, service: &Value) -> Vec<String> {
    let networks = service["networks"].as_object().into_iter().flatten();
    let mut aliases: Vec<String> = networks.flat_map(|(_, network)| strings(network, "aliases")).collect();
    aliases.sort();
    aliases.dedup();
    aliases.retain(|alias| alias != name);
    aliases
}

fn object(name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": spec })
}

/// Converts Compose ports, each with the number that the Service listens on.
fn ports<'a>(ports: impl Iterator<Item = (&'a Value, &'a Value)>) -> Vec<Value> {
    let mut converted: Vec<Value> = Vec::new();
    for (port, number) in ports {
        let protocol = port["protocol"].as_str().unwrap_or("tcp").to_lowercase();
        let name = format!("{protocol}-{number}");
        if converted.iter().all(|other| other["name"] != name) {
            let protocol = protocol.to_uppercase();
            converted.push(json!({ "name": name, "protocol": protocol, "port": number, "targetPort": port["target"] }));
        }
    }
    converted
}
