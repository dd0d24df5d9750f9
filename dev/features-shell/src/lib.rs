//! Extends `features-base`, which has the reasons, to the libraries for networks and TLS.
