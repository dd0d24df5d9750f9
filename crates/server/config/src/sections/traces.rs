//! The settings of traces.

use crate::settings::Settings;

/// The default of OpenTelemetry, for an empty address.
const COLLECTOR: &str = "localhost:4317";

/// See `telemetry::traces`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceSettings {
    /// The collector, as `host:port`.
    pub address: String,
    /// The name of the service in traces.
    pub service: String,
    /// The name of this member; empty if it has none.
    pub instance: String,
    /// Of a million requests without a trace of the client, so many begin one.
    pub rate_per_million: u32,
}

/// `None` if traces are off.
pub(crate) fn read(settings: &Settings) -> Option<TraceSettings> {
    settings.switch("enable-distributed-tracing").then(|| TraceSettings {
        address: settings.nonempty("distributed-tracing-address").unwrap_or(COLLECTOR).to_owned(),
        service: settings.text("distributed-tracing-service-name").to_owned(),
        instance: settings.text("distributed-tracing-instance-id").to_owned(),
        // A negative number means none, as in etcd.
        rate_per_million: u32::try_from(settings.int("distributed-tracing-sampling-rate").max(0))
            .unwrap_or(u32::MAX),
    })
}
