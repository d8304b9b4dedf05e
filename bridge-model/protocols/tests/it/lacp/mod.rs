//! LACP tests: one LAG against a scripted partner, and LAGs against each other over links that lose, delay and reorder.
//! Numbered tests are cases from other implementations' test suites.

mod links;
mod multi;
mod pairs;
mod properties;
mod refused;
mod scripted;
mod world;
