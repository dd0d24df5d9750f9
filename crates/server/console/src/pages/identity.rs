//! Which cluster a page shows, and which member serves it.

use maud::{Html, html};

use crate::Visit;

pub(super) struct Identity {
    /// As in the headers of responses, so a tenant has its own.
    cluster_id: String,
    member: String,
    /// The member's client URL. The browser's own URL may be that of a proxy or a tunnel.
    url: Option<String>,
}

impl Identity {
    /// `None` before the keyspace is known.
    pub(super) fn of(visit: &Visit) -> Option<Identity> {
        let Visit { api, caller, .. } = visit;
        if !visit.has_entered() {
            return None;
        }

        let config = api.config();
        let may_list_members = api.keyspace().is_default() && api.has_user_rights(caller);
        let url = config.advertise_client_urls.first().filter(|_| may_list_members);

        Some(Identity {
            cluster_id: format!("{:x}", api.header().cluster_id),
            member: config.name.clone(),
            url: url.map(ToString::to_string),
        })
    }

    /// The part of a page's title that tells the tabs of a browser apart.
    pub(super) fn title(&self) -> String {
        format!("{} · {}", self.member, self.cluster_id)
    }

    pub(super) fn show(&self, visit: &Visit) -> Html {
        html! { dl #identity {
            div { dt { (visit.t("Cluster", "集群")) } dd.key { (self.cluster_id) } }
            div {
                dt { (visit.t("Member", "成员")) }
                dd { (self.member) @if let Some(url) = &self.url { " " small { (url) } } }
            }
        } }
    }
}
