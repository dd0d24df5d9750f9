//! The rules that real members show only rarely. `dev/e2e` has the table of situations.

use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::{MemberProgress, RegionMember};

use super::*;
use crate::metrics::Metrics;

fn with_metrics(metrics: &str) -> Survey {
    let report =
        Report { name: "m1".to_owned(), metrics: Metrics::parse(metrics), ..Report::default() };
    Survey { endpoints: vec![report], ..Survey::default() }
}

/// Three members, of which the first ones respond.
fn of_three(running: u64, has_leader: bool) -> Survey {
    let mut survey = with_metrics(&format!(
        "etcd_server_id{{server_id=\"1\"}} 1\netcd_server_has_leader {}",
        u8::from(has_leader)
    ));

    survey.endpoints[0].cluster.members.extend((1..=3).map(|id| RegionMember {
        id,
        name: format!("m{id}"),
        client_urls: vec![format!("http://host:{id}")],
        progress: (id <= running).then(MemberProgress::default),
        ..RegionMember::default()
    }));
    survey
}

fn causes(survey: &Survey) -> Vec<String> {
    diagnose(survey).findings.into_iter().map(|it| it.what).collect()
}

fn handled(method: &str, code: &str, count: u32) -> String {
    format!("grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"{method}\"}} {count}\n")
}

fn slow(method: &str, count: u32) -> String {
    format!("{CALLS}_bucket{{grpc_method=\"{method}\",le=\"2\"}} {count}\n")
}

#[test]
fn a_leader_that_is_only_remembered_is_no_quorum_but_a_read_is() {
    let mut survey = of_three(1, true);
    assert_eq!(causes(&survey), ["No quorum: m2 and m3 do not answer"]);

    survey.endpoints[0].read = Some(Duration::ZERO);
    assert_eq!(causes(&survey), ["m2 does not answer", "m3 does not answer"]);
}

#[test]
fn only_a_member_that_has_never_started_may_be_removed_and_only_with_a_quorum() {
    for bits in 0..32_u64 {
        let [has_read, was_added, is_swapping, has_leader] = [1, 2, 4, 8].map(|it| bits & it != 0);
        let mut survey = of_three(1 + bits / 16, has_leader);

        survey.endpoints[0].read = has_read.then_some(Duration::ZERO);
        if was_added {
            survey.endpoints[0].cluster.members[2] = RegionMember { id: 3, ..Default::default() };
        }
        let takeover = is_swapping.then(|| "waiting".to_owned());
        survey.others.push(Report { name: "other".to_owned(), takeover, ..Report::default() });

        let said = format!("{:?}", diagnose(&survey));
        assert!(!said.contains("replace"), "{said}");
        assert_eq!(said.contains("member remove"), has_read && was_added && !is_swapping, "{said}");
    }
}

#[test]
fn a_member_without_metrics_that_rejects_a_login_for_lack_of_a_leader_is_not_blamed() {
    let error = "etcdserver: no leader".to_owned();
    let mut survey = with_metrics("");
    survey.endpoints[0].failure = Some(FailedCall { error, advice: None, is_refusal: false });

    assert_eq!(causes(&survey), ["No quorum: there is no leader"]);
}

#[test]
fn a_tenant_is_named_only_if_tenants_take_much_of_the_space() {
    for (bytes, is_named) in [(5, false), (50, true)] {
        let survey = with_metrics(&format!(
            "etcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_bytes 90\n\
             metastore_keyspace_size_bytes{{keyspace=\"shop\"}} {bytes}"
        ));

        assert_eq!(causes(&survey)[0].contains("shop"), is_named);
    }
}

#[test]
fn a_member_lags_only_if_its_data_is_old() {
    for (lag_ms, expected) in [(20, &[][..]), (3000, &["m3 is 5000 log entries behind the others"])]
    {
        let mut survey = of_three(3, true);
        for member in &mut survey.endpoints[0].cluster.members {
            let last_index = if member.id == 3 { 0 } else { 5000 };
            member.progress =
                Some(MemberProgress { last_index, lag_ms: Some(lag_ms), ..Default::default() });
        }

        assert_eq!(causes(&survey), expected);
    }
}

#[test]
fn waits_renewed_logins_and_a_single_slow_call_are_no_findings() {
    let ordinary = [
        slow("Lock", 9),
        slow("Authenticate", 9),
        slow("Range", 1),
        handled("Campaign", "DeadlineExceeded", 9),
        handled("Put", "Unauthenticated", 9),
        handled("Put", "OK", 9),
    ];
    assert_eq!(causes(&with_metrics(&ordinary.concat())), [""; 0]);

    for trouble in [slow("Range", 9), handled("Put", "Unauthenticated", 9)] {
        assert_eq!(causes(&with_metrics(&trouble)).len(), 1, "{trouble}");
    }
}

#[test]
fn symptoms_stand_below_their_cause_and_other_trouble_beside_it() {
    let metrics = [
        handled("Put", "PermissionDenied", 7),
        handled("Put", "Unavailable", 7),
        slow("Txn", 3),
        format!("{SYNCS}_bucket{{le=\"1\"}} 100\nprocess_open_fds 90\nprocess_max_fds 100\n"),
        "process_start_time_seconds 0\netcd_server_leader_changes_seen_total 9\n".to_owned(),
    ];
    let found = diagnose(&with_metrics(&metrics.concat())).findings;

    let kinds = |all: &[Finding]| all.iter().map(|it| it.kind).collect::<Vec<_>>();
    assert_eq!(kinds(&found), [Kind::SlowDisk, Kind::OpenFiles, Kind::Other]);
    assert_eq!(kinds(&found[0].symptoms), [Kind::Elections, Kind::SlowCalls, Kind::Timeouts]);
}

#[test]
fn errors_before_the_baseline_are_no_findings() {
    let old = format!(
        "metastore_refused_total{{limit=\"watches\"}} 4\n{SYNCS}_bucket{{le=\"8\"}} 100\n\
         metastore_damaged_files_total 1\nmetastore_rewritten_files_total 1\n"
    );
    let mut survey = with_metrics(&(handled("Put", "Unavailable", 9) + &old));
    survey.endpoints[0].baseline = Metrics::parse(&(handled("Put", "Unavailable", 7) + &old));

    assert_eq!(causes(&survey), ["m1 has answered 2 calls of Put with Unavailable recently"]);
}

#[test]
fn a_certificate_is_reported_from_its_warning_time_on() {
    let metrics = "metastore_certificate_expiry_timestamp_seconds{flag=\"cert-file\"} 900000\n\
                   metastore_certificate_warning_seconds 300000\n";
    let at = |now_seconds| causes(&Survey { now_seconds, ..with_metrics(metrics) });

    let found = [599_999.0, 600_000.0, 900_001.0].map(at).concat();
    let states = found.iter().filter_map(|it| it.split(" that ").nth(1));
    assert_eq!(states.collect::<Vec<_>>(), ["expires within 4 days", "has expired"]);
}

/// A healthy cluster of one that has none of the newer metrics, as etcd.
fn older_single(name: &str, cluster_id: u64) -> Report {
    let header = pb::ResponseHeader { cluster_id, member_id: cluster_id, ..Default::default() };
    let status = pb::StatusResponse { header: Some(header), leader: 1, ..Default::default() };

    let mut report = Report { name: name.to_owned(), status: Some(status), ..Report::default() };
    report.read = Some(Duration::ZERO);
    report.cluster.members.push(RegionMember { id: cluster_id, ..RegionMember::default() });
    report
}

#[test]
fn older_releases_are_told_apart_by_their_headers() {
    let endpoints = vec![older_single("a", 0xa), older_single("b", 0xb), older_single("c", 0xb)];

    assert_eq!(
        causes(&Survey { endpoints, ..Survey::default() }),
        ["The endpoints belong to different clusters: b and c to b; a to a"]
    );
}

#[test]
fn clusters_with_one_id_are_told_apart_by_their_first_terms() {
    let single = |(name, term): (&str, Option<&str>)| {
        let mut report = older_single(name, 0xa);
        if let Some(term) = term {
            report.metrics.insert("metastore_first_term_id", &[("term_id", term.to_owned())], 1.0);
        }
        report
    };
    let found = |terms: [Option<&str>; 3]| {
        let endpoints = ["x", "y", "z"].into_iter().zip(terms).map(single).collect();
        causes(&Survey { endpoints, ..Survey::default() })
    };

    assert_eq!(found([Some("1"), Some("1"), None]), [""; 0]);
    assert_eq!(
        found([None, Some("1"), Some("2")]),
        [
            "The endpoints belong to different clusters: x and y to a; z to another one with the ID a"
        ]
    );
}

#[test]
fn a_tenant_and_a_member_that_tells_no_cluster_id_are_no_other_cluster() {
    let mut tenant = older_single("tenant", 0xb);
    tenant.cluster.members.clear();
    let metrics = Metrics::parse("etcd_server_has_leader 1");
    let older = Report { name: "older".to_owned(), metrics, ..Report::default() };

    let endpoints = vec![older_single("a", 0xa), tenant, older];
    assert_eq!(causes(&Survey { endpoints, ..Survey::default() }), [""; 0]);
}

#[test]
fn a_member_that_serves_its_cluster_is_not_blamed_for_a_wrong_address() {
    for (running, is_blamed) in [(2, true), (3, false)] {
        let mut survey = of_three(running, true);
        let mismatch = [("Remote", "3".to_owned())];
        survey.endpoints[0].metrics.insert("metastore_peer_cluster_id_mismatch", &mismatch, 1.0);

        let found = causes(&survey);
        assert_eq!(found.len(), usize::from(is_blamed), "{found:?}");
        assert!(found.iter().all(|it| it.starts_with("m3 belongs to another cluster than m1")));
    }
}
