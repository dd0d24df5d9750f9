//! A first member that has lost its data can ask nobody, and bootstraps again. When its cluster has fenced it, it starts over unless it
//! has accepted a write.

use config::Config;
use peer_dial::Dialer;
use replication::identity::has_bootstrapped_again;
use start_plan::{Ask, Purpose};
use storage::data_dir::DataDir;

use super::urls_of_others;
use crate::cluster::ask::{Asker, Seeker, texts};
use crate::error::CoreError;
use crate::handle::MemberHandle;
use crate::requests::messages::CoreInput;
use crate::startup::inspection::own_urls;

pub(super) async fn watch(handle: &MemberHandle, data_dir: &DataDir) {
    if data_dir.marks().was_restored() || data_dir.marks().was_forced() {
        return;
    }
    let (config, mut status) = (Config::clone(&handle.config()), handle.status.repair.subscribe());
    let listed = &config.initial_cluster;
    let seeker = Seeker {
        listed,
        own_urls: own_urls(&config, listed),
        resolves_names: true,
        joins: false,
        founder: None,
    };
    while status.wait_for(|it| has_bootstrapped_again(it, handle.reader())).await.is_ok() {
        let urls = [
            texts(&handle.peers.announced_urls()),
            texts(&listed.urls_of_others()),
            urls_of_others(data_dir),
        ]
        .concat();
        if let Ok(dialer) = Dialer::new(&config) {
            let mut asker = Asker::new(&config, &dialer);
            asker.seeker = Some(seeker);
            let round = asker.ask(&Ask::new(Purpose::Bootstrap, &urls)).await;
            if let Some(place) =
                round.place_of_founder(data_dir.stamp().cluster, handle.member_id())
            {
                // The core thread may have ended.
                let _ = handle.send(CoreInput::Failed(CoreError::BootstrappedAgain(
                    place.report.members.clone(),
                )));
                return;
            }
        }
        tokio::time::sleep(config.raft.election).await;
    }
}
