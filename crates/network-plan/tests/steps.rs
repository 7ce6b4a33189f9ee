//! Checks that the steps from `diff` bring a namespace from any state to the planned state, even if their execution is
//! interrupted and the remaining steps are recomputed.
#![allow(clippy::unwrap_used)]

mod plans;

use std::collections::BTreeSet;

use network_plan as plan;
use network_plan::model::ModelNamespace;
use network_plan::*;
use plans::*;
use proptest::prelude::*;

/// Computes the steps that make the model match `plan`, and executes at most `limit` of them. Returns the number of
/// steps computed.
fn advance(model: &mut ModelNamespace, plan: &NetPlan, limit: usize) -> usize {
    let steps = diff(&model.observe(plan), plan);
    for step in steps.iter().take(limit) {
        model.execute(step).unwrap_or_else(|error| panic!("{error}: {step:?} of {steps:#?}"));
    }
    steps.len()
}

/// Checks that the namespace matches the plan, without using [`diff`].
fn satisfies(model: &ModelNamespace, plan: &NetPlan) -> Result<(), TestCaseError> {
    let seen = model.observe(plan);
    for link in &plan.links {
        has_planned_link(&seen, link)?;
    }

    for (key, value) in &plan.sysctls {
        prop_assert_eq!(seen.sysctls.get(key), Some(value), "{}", key);
    }
    for (key, value) in &plan.sysctls_if_present {
        prop_assert!(seen.sysctls.get(key).is_none_or(|current| current == value), "{key}");
    }

    prop_assert!(plan.routes.iter().all(|route| seen.routes.contains(route)), "{:?}", seen.routes);
    prop_assert_eq!(&seen.neighbors, &plan.neighbors);
    prop_assert_eq!(&seen.forwarding, &plan.forwarding);
    Ok(())
}

fn has_planned_link(seen: &Observed, link: &LinkPlan) -> Result<(), TestCaseError> {
    let observed_link = seen.links.get(&link.name);
    prop_assert!(observed_link.is_some(), "{} is missing", link.name);
    let observed_link = observed_link.unwrap();
    prop_assert!(observed_link.up);
    prop_assert!(link.mac.is_none() || observed_link.mac == link.mac);
    prop_assert!(link.mtu.is_none_or(|mtu| observed_link.mtu == mtu));

    if link.master.is_some() {
        prop_assert_eq!((&observed_link.master, observed_link.port), (&link.master, link.port));
    }
    if let LinkKind::Vxlan(vxlan) = link.kind {
        prop_assert_eq!(observed_link.vxlan, Some(vxlan));
    }

    let wanted: BTreeSet<_> = link.addresses.iter().collect();
    let has: BTreeSet<_> = observed_link.addresses.iter().collect();
    prop_assert!(wanted.is_subset(&has), "{}: {wanted:?}, has {has:?}", link.name);
    prop_assert!(!link.only_these_addresses || wanted == has, "{}: {wanted:?}, has {has:?}", link.name);

    for (key, value) in &link.sysctls {
        prop_assert_eq!(seen.sysctls.get(key), Some(value), "{}", key);
    }
    Ok(())
}

/// A manual change to the namespace.
#[derive(Debug, Clone)]
enum Drift {
    Delete(&'static str),
    Unplug(&'static str),
    SetDown(&'static str),
    Step(Step),
}

fn any_drift() -> impl Strategy<Value = Drift> {
    let name = || {
        let index = 0..BRIDGES.len() + VXLANS.len() + VETHS.len();
        index.prop_map(|n| *BRIDGES.iter().chain(&VXLANS).chain(&VETHS).nth(n).unwrap())
    };
    let entry = (a_mac(), proptest::option::of(1..4_u8)).prop_map(|(mac, remote)| {
        let to = remote.map_or(ForwardTo::Port, |n| ForwardTo::Remote(ip(192, n)));
        ForwardingEntry { mac, to }
    });
    let neighbor = (a_mac(), 1..4_u8).prop_map(|(mac, n)| Neighbor { ip: ip(10, n), mac });

    let change = prop_oneof![
        (name(), entry.clone()).prop_map(|(name, item)| Step::Forwarding(name.into(), vec![item], vec![])),
        (name(), entry).prop_map(|(name, item)| Step::Forwarding(name.into(), vec![], vec![item])),
        (name(), neighbor.clone()).prop_map(|(name, item)| Step::Neighbors(name.into(), vec![item], vec![])),
        (name(), neighbor).prop_map(|(name, item)| Step::Neighbors(name.into(), vec![], vec![item])),
        (name(), any_address()).prop_map(|(name, item)| Step::AddAddress(name.into(), item)),
        (name(), any_address()).prop_map(|(name, item)| Step::RemoveAddress(name.into(), item)),
        (name(), a_mac()).prop_map(|(name, mac)| Step::SetMac(name.into(), mac)),
        (name(), Just(BridgePort::default())).prop_map(|(name, port)| Step::SetPort(name.into(), port)),
    ];

    prop_oneof![
        name().prop_map(Drift::Delete),
        name().prop_map(Drift::Unplug),
        name().prop_map(Drift::SetDown),
        change.prop_map(Drift::Step),
    ]
}

fn drift(model: &mut ModelNamespace, drift: Drift) {
    match drift {
        Drift::Delete(name) => drop(model.delete_link(name)),
        Drift::Unplug(name) => drop(model.unplug(name)),
        Drift::SetDown(name) => drop(model.set_down(name)),
        // The model may reject the step, in which case nothing changes.
        Drift::Step(step) => drop(model.execute(&step)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn from_any_plan_the_steps_lead_to_any_other(a in a_plan(), b in a_plan()) {
        let mut model = ModelNamespace::default();
        for plan in [&a, &b] {
            advance(&mut model, plan, usize::MAX);
            satisfies(&model, plan)?;
            prop_assert_eq!(diff(&model.observe(plan), plan), vec![]);
        }
    }

    #[test]
    fn interrupted_steps_are_resumed(
        a in a_plan(),
        b in a_plan(),
        breaks in proptest::collection::vec(0..30_usize, 0..4),
    ) {
        let mut model = ModelNamespace::default();
        advance(&mut model, &a, usize::MAX);
        for limit in breaks {
            advance(&mut model, &b, limit);
        }
        advance(&mut model, &b, usize::MAX);
        satisfies(&model, &b)?;
        prop_assert_eq!(diff(&model.observe(&b), &b), vec![]);
    }

    #[test]
    fn external_changes_are_repaired(
        a in a_plan(),
        b in a_plan(),
        drifts in proptest::collection::vec(any_drift(), 1..6),
        limit in 0..30_usize,
    ) {
        let mut model = ModelNamespace::default();
        advance(&mut model, &a, usize::MAX);
        advance(&mut model, &b, limit);
        drifts.into_iter().for_each(|change| drift(&mut model, change));
        advance(&mut model, &b, usize::MAX);
        satisfies(&model, &b)?;
        prop_assert_eq!(diff(&model.observe(&b), &b), vec![]);
    }
}
