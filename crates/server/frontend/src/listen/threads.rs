//! The threads behind the endpoints.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::thread::JoinHandle;

use admission::Pool;
use admission::connections::ConnectionLimits;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use member::core::core_thread::CoreRuntime;
use telemetry::shutdown::Shutdown;
use telemetry::supervised;
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_util::either::Either;

use super::accept::{AcceptedConnection, Acceptor, Dispatcher, Socket};
use super::connection::{PlainSocket, Server};
use super::{Endpoint, ListenSettings, tenant_ports};

/// Tasks that a thread runs before it looks at its sockets and at answers of other threads again. The
/// library's number, 61, is for short tasks: behind a few long lists a put would wait for milliseconds to be
/// seen. Each look is a system call.
const TASKS_PER_IO_POLL: u32 = 16;

/// Threads that serve. They end when the shutdown says so and the connections have ended.
#[derive(Debug)]
pub struct Frontend {
    threads: Vec<JoinHandle<()>>,
    /// The task that serves on the core thread instead.
    on_core: Option<(CoreRuntime, tokio::task::JoinHandle<()>)>,
    limits: ConnectionLimits,
}

/// The work of one thread.
type Serving = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Frontend {
    /// Begins to serve what comes through the endpoints.
    ///
    /// # Errors
    /// A thread or its runtime could not be started.
    pub fn start(
        endpoints: Vec<Endpoint>,
        shutdown: &Shutdown,
        settings: &ListenSettings,
    ) -> io::Result<Frontend> {
        let (mut frontend, work) = Frontend::prepare(endpoints, shutdown, settings)?;
        for (number, serving) in work.into_iter().enumerate() {
            let runtime = thread_group::runtime()
                .enable_all()
                .event_interval(TASKS_PER_IO_POLL)
                .global_queue_interval(TASKS_PER_IO_POLL)
                .build()?;
            frontend.threads.push(thread_group::spawn(&format!("client-{number}"), move || {
                run_thread(runtime, serving)
            })?);
        }
        Ok(frontend)
    }

    /// The same on the core thread, so that messages of other members reach the consensus without a hand-over.
    ///
    /// # Errors
    /// The thread for handshakes could not be started.
    pub fn start_on_core(
        runtime: &CoreRuntime,
        endpoints: Vec<Endpoint>,
        shutdown: &Shutdown,
        settings: &ListenSettings,
    ) -> io::Result<Frontend> {
        let (frontend, work) = Frontend::prepare(endpoints, shutdown, settings)?;
        let task = runtime.handle().spawn(join_all(work).map(drop).boxed());
        Ok(Frontend { on_core: Some((runtime.clone(), task)), ..frontend })
    }

    fn prepare(
        endpoints: Vec<Endpoint>,
        shutdown: &Shutdown,
        settings: &ListenSettings,
    ) -> io::Result<(Frontend, Vec<Serving>)> {
        assert!(settings.threads > 0, "no thread would serve");
        let kinds = endpoints.iter().map(Endpoint::is_for_clients);
        let limits = ConnectionLimits::new(kinds, &settings.admission);
        limits.resize(&settings.connections, settings.source_connections_max);
        // A handshake takes up to two milliseconds of CPU time, and anybody can ask for one. On the connection threads, a
        // thousand per second would stop the requests of all established connections.
        let handshakes = Pool::new("handshakes", settings.threads)?;
        let (listeners, servers): (Vec<_>, Vec<_>) = endpoints
            .into_iter()
            .zip(limits.0.iter())
            .map(|(Endpoint { bound, routes, tls, plain_routes, tenants }, slots)| {
                let server = Server::new(
                    routes,
                    tls,
                    plain_routes,
                    handshakes.clone(),
                    shutdown.clone(),
                    settings,
                );
                ((bound, Arc::clone(slots), tenants), server)
            })
            .unzip();
        let servers: Arc<[Server]> = servers.into();
        let (senders, receivers): (Vec<_>, Vec<_>) =
            (0..settings.threads).map(|_| mpsc::unbounded_channel()).unzip();
        let dispatcher = Dispatcher::new(senders);
        // The first thread accepts as well: a hand-over to itself costs next to nothing.
        let mut accepting = Some((listeners, dispatcher));
        let serving = |connections| -> Serving {
            let (servers, accepting) = (Arc::clone(&servers), accepting.take());
            let Shutdown { draining, aborted, .. } = shutdown.clone();
            Box::pin(async move {
                if let Some((listeners, dispatcher)) = accepting {
                    for (endpoint, (bound, slots, tenants)) in listeners.into_iter().enumerate() {
                        let (dispatcher, stop) = (dispatcher.clone(), draining.clone());
                        let acceptor =
                            Acceptor { endpoint, port_offset: 0, slots, dispatcher, stop };
                        if let Some((api, base)) = tenants.zip(bound.address()) {
                            let listening = tenant_ports::listen(api, base, acceptor.clone());
                            tokio::spawn(supervised::vital("tenant-ports", listening).boxed());
                        }
                        acceptor.spawn(bound);
                    }
                }
                aborted.run_until_cancelled(serve(&servers, connections)).await;
            })
        };
        let work = receivers.into_iter().map(serving).collect();
        Ok((Frontend { threads: Vec::new(), on_core: None, limits }, work))
    }

    /// The limits on connections, which can change.
    pub fn limits(&self) -> ConnectionLimits {
        self.limits.clone()
    }

    /// Waits until every thread has ended. Blocks; bounded once the shutdown has begun.
    ///
    /// # Panics
    /// If a thread has panicked: that is a defect here, for requests cannot make one panic.
    pub fn join(mut self) {
        if let Some((runtime, task)) = self.on_core {
            // The core thread has ended, and the caller may be within another runtime.
            let finish = move || runtime.block_on(task).expect("the task does not panic");
            self.threads
                .push(thread_group::spawn("peer-listener", finish).expect("a thread starts"));
        }
        for thread in self.threads {
            thread.join().expect("threads of the client port do not panic");
        }
    }
}

fn run_thread(runtime: Runtime, serving: Serving) {
    runtime.block_on(async {
        member::requests::replies::start_reply_task();
        serving.await;
    });
    // The clean-up of a lock request may have proposed a deletion.
    member::requests::submissions::flush();
    // Work beside the runtime is not waited for: its client has gone.
    runtime.shutdown_background();
}

/// Serves the connections that are assigned to this thread, until there will be no more and all have
/// ended.
async fn serve(servers: &[Server], mut connections: mpsc::UnboundedReceiver<AcceptedConnection>) {
    // Every connection holds a sender: when all are gone, the receiver says so.
    let (running, mut all_ended) = mpsc::channel::<()>(1);
    while let Some(AcceptedConnection { socket, peer, endpoint, port_offset, slot }) =
        connections.recv().await
    {
        let (server, running) = (servers[endpoint].clone(), running.clone());
        let slot = Arc::new(slot);
        tokio::spawn(async move {
            match register(socket) {
                Ok(socket) => server.accept(socket, peer, port_offset, &slot).await,
                Err(error) => tracing::warn!(%error, "failed to register a connection"),
            }
            drop((slot, running));
        });
    }
    drop(running);
    let nothing = all_ended.recv().await;
    assert!(nothing.is_none(), "connections send nothing");
}

fn register(socket: Socket) -> io::Result<PlainSocket> {
    Ok(match socket {
        Socket::Tcp(socket) => Either::Left(TcpStream::from_std(socket)?),
        Socket::Unix(socket) => Either::Right(UnixStream::from_std(socket)?),
    })
}
