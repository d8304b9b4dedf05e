//! Tests of the API over a real socket: gRPC with the generated clients, REST with raw HTTP.

mod admin;
mod changes;
mod conditions;
mod documents;
mod gate;
mod known_site;
mod limits;
mod limits_page;
mod listing;
mod metadata;
mod objects;
mod old_clients;
mod openapi;
mod owners;
mod readiness;
mod rebalance;
mod rest;
mod undo;
mod watching;
mod web;
