//! The alert rules and the dashboard of etcd, as `compat/mixin` renders them from etcd's Go module.

use serde_json::Value;
use testkit::programs::built;

use crate::cluster::prometheus::{Prometheus, is_ours, list, poll, text};

pub(crate) struct Mixin {
    rules: Value,
    dashboard: Value,
}

impl Mixin {
    /// `None` without Go or jsonnet.
    pub(crate) fn render() -> Option<Mixin> {
        let folder = built("compat/mixin", &[])?;
        let read = |name: &str| {
            let json = std::fs::read(folder.join(name)).expect("the script has written it");
            serde_json::from_slice(&json).expect("JSON")
        };
        Some(Mixin { rules: read("rules.json"), dashboard: read("dashboard.json") })
    }

    /// The file for Prometheus, without the time for which a fault has to last.
    pub(crate) fn rules_without_delay(&self) -> String {
        let mut rules = self.rules.clone();
        for group in rules["groups"].as_array_mut().expect("a list") {
            for rule in group["rules"].as_array_mut().expect("a list") {
                rule["for"] = "0s".into();
            }
        }
        rules.to_string()
    }

    /// Waits until Prometheus has evaluated each rule, and each rule and each query of the dashboard has a value. `load` sends
    /// requests to the members of `job`.
    pub(crate) fn await_values(&self, prometheus: &Prometheus, job: &str, mut load: impl FnMut()) {
        let groups = list(&self.rules["groups"]).iter();
        let rules: Vec<&Value> = groups.flat_map(|group| list(&group["rules"])).collect();
        let mut queries = Vec::new();
        collect_queries(&self.dashboard, &mut queries);
        assert!(rules.len() > 10 && queries.len() > 10, "{rules:?} {queries:?}");
        // With `bool`, a comparison has a value below its threshold as well.
        let compared = rules.iter().map(|rule| {
            let operators = ["> ", ">= ", "< "].iter();
            let expression = text(&rule["expr"]).replace("== 0", "== bool 0");
            operators.fold(expression, |expression, operator| {
                expression.replace(operator, &format!("{operator}bool "))
            })
        });
        let shown = queries
            .iter()
            .map(|query| query.replace("$cluster", job).replace("$__rate_interval", "30s"));
        let planted = "etcd_no_such_metric > bool 0".to_owned();
        let mut without_value: Vec<String> = compared.chain(shown).collect();
        without_value.push(planted.clone());
        poll(|| {
            load();
            without_value.retain(|expression| prometheus.query(expression).is_empty());
            match &without_value[..] {
                [only] if *only == planted => Ok(()),
                _ => Err(format!("without a value: {without_value:#?}")),
            }
        });
        poll(|| {
            let mut loaded = prometheus.rules();
            loaded.retain(|rule| !is_ours(text(&rule["name"])));
            let is_sound = loaded.iter().all(|rule| rule["health"] == "ok");
            if is_sound && loaded.len() == rules.len() {
                Ok(())
            } else {
                Err(format!("{loaded:?}"))
            }
        });
    }
}

fn collect_queries<'a>(dashboard: &'a Value, queries: &mut Vec<&'a str>) {
    queries.extend(dashboard["expr"].as_str());
    let fields = dashboard.as_object().into_iter().flat_map(|fields| fields.values());
    for part in fields.chain(dashboard.as_array().into_iter().flatten()) {
        collect_queries(part, queries);
    }
}
