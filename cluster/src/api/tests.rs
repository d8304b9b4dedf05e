//! The API over a real socket: gRPC by the generated clients, REST by hand.

mod admin;
mod documents;
mod limits;
mod limits_page;
mod listing;
mod metadata;
mod objects;
mod openapi;
mod rest;
mod watching;
mod web;
