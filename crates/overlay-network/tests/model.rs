//! Checks the simulator's model of a network namespace against a real kernel. For random sequences of plans and manual
//! changes, the model and the kernel must need the same steps and reach the same state.
#![allow(clippy::unwrap_used)]

use crate::kernel;
#[path = "../../network-plan/tests/plans/mod.rs"]
mod plans;

use std::collections::BTreeSet;
use std::path::Path;

use overlay_network::{NetNamespace, plan};
use plan::model::ModelNamespace;
use plan::{LinkKind, Namespace, NetPlan, Observed, Step, diff};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

const CASES: usize = 40;

/// An operation on a namespace.
#[derive(Debug, Clone)]
enum Op {
    Apply(Box<NetPlan>),
    Delete(&'static str),
    SetDown(&'static str),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let names: Vec<&str> = plans::BRIDGES.iter().chain(&plans::VXLANS).chain(&plans::VETHS).copied().collect();
    let name = || proptest::sample::select(names.clone());
    let op = prop_oneof![
        4 => plans::a_plan().prop_map(|plan| Op::Apply(Box::new(plan))),
        1 => name().prop_map(Op::Delete),
        2 => name().prop_map(Op::SetDown),
    ];
    proptest::collection::vec(op, 2..8)
}

/// Returns the steps as a set, because the kernel may list addresses in any order.
fn sorted(steps: &[Step]) -> BTreeSet<String> {
    steps.iter().map(|step| format!("{step:?}")).collect()
}

/// Resets a new namespace's sysctls to the model's defaults. A new namespace inherits the machine's IPv4 sysctls (see
/// `devinet_init_net` in the kernel's `devinet.c`), which Docker or other software may have changed.
async fn reset_sysctls(namespace: &NetNamespace, model: &ModelNamespace) {
    let of_links = ["promote_secondaries", "route_localnet", "rp_filter", "send_redirects"];
    let keys = of_links.iter().flat_map(|name| ["all", "default"].map(|scope| format!("net/ipv4/conf/{scope}/{name}")));
    let keys = keys.chain(["net/ipv4/ip_forward".to_owned(), "net/ipv6/conf/default/disable_ipv6".to_owned()]);
    let asked = NetPlan { sysctls: keys.map(|key| (key, String::new())).collect(), ..NetPlan::default() };
    let sysctls = model.observe(&asked).sysctls.into_iter().collect();
    namespace.apply(&NetPlan { sysctls, ..NetPlan::default() }).await.unwrap();
}

/// Reduces the observed state of a namespace to the parts that the plan specifies.
fn relevant(mut seen: Observed, plan: &NetPlan) -> Observed {
    seen.links.retain(|name, _| name != "lo" && plan.links.iter().any(|link| link.name == *name));
    for link in &plan.links {
        let Some(there) = seen.links.get_mut(&link.name) else { continue };
        there.index = 0;
        there.peer = None;
        there.carrier = false;
        there.mac = there.mac.filter(|_| link.mac.is_some());
        there.mtu = link.mtu.map_or(0, |_| there.mtu);
        there.addresses.sort();
    }
    seen.routes.retain(|route| plan.routes.contains(route));
    seen.routes.sort_by_key(|route| route.destination);
    seen
}

#[test]
fn the_model_does_what_the_kernel_does() {
    compare("0");
}

#[test]
fn the_model_also_holds_on_a_machine_that_forwards() {
    compare("1");
}

/// `forwards` is the value of `ip_forward` that each namespace starts with, as if it had inherited it.
fn compare(forwards: &str) {
    kernel::in_namespaces(async || {
        let dir = tempfile::tempdir().unwrap();
        let mut runner = TestRunner::deterministic();
        for case in 0..CASES {
            let pin = dir.path().join(case.to_string());
            let namespace = NetNamespace::pinned(&pin, None).unwrap();
            let sysctls = vec![("net/ipv4/ip_forward".into(), forwards.into())];
            namespace.apply(&NetPlan { sysctls, ..NetPlan::default() }).await.unwrap();
            let mut model = ModelNamespace::default();
            reset_sysctls(&namespace, &model).await;

            let ops = ops().new_tree(&mut runner).unwrap().current();
            for op in ops {
                match op {
                    Op::Delete(name) => {
                        namespace.delete_link(name).await.unwrap();
                        model.delete_link(name);
                    }
                    Op::SetDown(name) => {
                        if model.is_up(name) {
                            namespace.set_up(name, false).await.unwrap();
                            model.set_down(name);
                        }
                    }
                    Op::Apply(plan) => apply_to_both(&namespace, &mut model, &with_peers_in(*plan, &pin), case).await,
                }
            }
            NetNamespace::unpin(&pin).unwrap();
        }
    });
}

/// Puts the other ends of the plan's veth pairs into the namespace at `pin`.
fn with_peers_in(mut plan: NetPlan, pin: &Path) -> NetPlan {
    for link in &mut plan.links {
        if let LinkKind::Veth { peer_namespace, .. } = &mut link.kind {
            *peer_namespace = Namespace::Path(pin.to_owned());
        }
    }
    plan
}

/// Asserts that the kernel and the model take the same steps for a plan, and reach the same state.
async fn apply_to_both(namespace: &NetNamespace, model: &mut ModelNamespace, plan: &NetPlan, case: usize) {
    let due = diff(&model.observe(plan), plan);
    due.iter().for_each(|step| model.execute(step).unwrap());
    let made = namespace.apply(plan).await.unwrap();
    assert_eq!(sorted(&made), sorted(&due), "case {case}");

    let seen = namespace.observe(plan).await.unwrap();
    assert_eq!(relevant(seen.clone(), plan), relevant(model.observe(plan), plan), "case {case}");
    assert_eq!(diff(&seen, plan), vec![], "case {case}");
}
