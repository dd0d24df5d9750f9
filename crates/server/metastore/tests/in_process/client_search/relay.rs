//! The network between one client and the members.

use std::io;
use std::time::Duration;

use metastore::Member;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// The delay in each direction, even without a fault.
pub(super) const DELAY: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Connections are closed, new ones too.
    Cut,
    /// Requests arrive when the fault ends, even if their client has given up.
    StallRequests,
    StallResponses,
    /// A response closes its connection instead of arriving.
    LoseResponses,
}

const FAULTS: [Fault; 4] =
    [Fault::Cut, Fault::StallRequests, Fault::StallResponses, Fault::LoseResponses];

/// The fault on the way to one member.
type Link = watch::Sender<Option<Fault>>;

pub(super) struct Relay {
    pub(super) endpoints: Vec<String>,
    links: Vec<Link>,
    listeners: JoinSet<()>,
}

impl Relay {
    pub(super) async fn start(members: &[Member]) -> Relay {
        let mut relay =
            Relay { endpoints: Vec::new(), links: Vec::new(), listeners: JoinSet::new() };
        for member in members {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let target = member.client_urls()[0].replace("http://", "");
            let link = Link::new(None);

            relay.endpoints.push(listener.local_addr().expect("it is bound").to_string());
            relay.listeners.spawn(accept(listener, target, link.clone()));
            relay.links.push(link);
        }
        relay
    }

    pub(super) fn set(&self, fault: Option<Fault>) {
        for link in &self.links {
            link.send_replace(fault);
        }
    }

    /// Alternates between faults on some of the links and a sound network.
    pub(super) fn disturb_until(&self, end: Instant, seed: u64) {
        let links = self.links.clone();
        let mut random = fastrand::Rng::with_seed(seed);
        let pause = move |ms| sleep_until(end.min(Instant::now() + Duration::from_millis(ms)));

        tokio::spawn(async move {
            while Instant::now() < end {
                let fault = random.choice(FAULTS);
                for link in &links {
                    link.send_replace(fault.filter(|_| random.u8(..4) > 0));
                }
                pause(10 << random.u8(..8)).await;

                for link in &links {
                    link.send_replace(None);
                }
                pause(random.u64(20..300)).await;
            }
        });
    }
}

async fn accept(listener: TcpListener, target: String, link: Link) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(relay(client, target.clone(), link.clone()));
    }
}

async fn relay(mut client: TcpStream, target: String, link: Link) -> io::Result<()> {
    let mut member = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;

    let (requests, to_client) = client.split();
    let (responses, to_member) = member.split();
    let mut faults = link.subscribe();
    tokio::select! {
        ended = copy(requests, to_member, &link, Fault::StallRequests, Fault::Cut) => ended,
        ended = copy(responses, to_client, &link, Fault::StallResponses, Fault::LoseResponses) => ended,
        _ = faults.wait_for(|fault| *fault == Some(Fault::Cut)) => Ok(()),
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    link: &Link,
    stalled_by: Fault,
    lost_by: Fault,
) -> io::Result<()> {
    let mut faults = link.subscribe();
    let mut buffer = vec![0; 256 << 10];
    loop {
        let count = from.read(&mut buffer).await?;
        sleep(DELAY).await;

        let fault = *faults.wait_for(|it| *it != Some(stalled_by)).await.expect("the link exists");
        if count == 0 || fault == Some(lost_by) {
            return Ok(());
        }
        to.write_all(&buffer[..count]).await?;
    }
}
