//! Tests of what users install and read.
//!
//! | module | what it tests |
//! |---|---|
//! | [`portable`] | the static programs |
//! | [`packages`] | the debs and the rpm |
//! | [`image`] | the container image |
//! | [`chart`] | what the Helm chart renders |
//! | [`pods`] | installs and upgrades of the chart, with its pods as processes |
//! | [`deployment`] | the other files in `deploy` |
//! | [`manual`] | the commands of the documentation |
//! | [`setup`] | `metastore setup`, on machines with networks of their own |

mod chart;
mod container;
mod deployment;
mod image;
mod manual;
mod packages;
mod pods;
mod portable;
mod setup;
