//! Programs written against the `proto` crate of each release, which must keep compiling.
//!
//! `contract.txt` guards the wire. These modules guard what only Rust sees: `Copy`, the variants of an enum, the
//! methods of a server trait, and the hand-written items. Each lists what its release added. Remove an entry only if
//! there is no other way, and name it in CHANGELOG.md.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// A user's implementation of the server traits.
struct Server;

/// Implements a trait with exactly these streams and methods. Each method fails with its own name.
macro_rules! server {
    (
        $service:path;
        $(type $stream:ident = $item:ty;)*
        $(fn $method:ident($request:ty) -> $response:ty;)*
    ) => {
        #[tonic::async_trait]
        impl $service for crate::releases::Server {
            $(type $stream = tonic::codegen::BoxStream<$item>;)*
            $(async fn $method(
                &self,
                _: tonic::Request<$request>,
            ) -> Result<tonic::Response<$response>, tonic::Status> {
                let reason = proto::v1::ErrorReason::ResourceNotFound;
                Err(proto::failure::Failure::new(reason, stringify!($method)).into())
            })*
        }
    };
}

/// Requires each type to be `Copy`, which prost no longer derives once a message gains a string or a list.
macro_rules! copy {
    ($($message:ty,)*) => {
        $(const _: fn(&$message) -> $message = |message| *message;)*
    };
}

/// Matches each enum without a wildcard.
macro_rules! exhaustive {
    ($($name:ty { $($variant:ident),* $(,)? })*) => {
        $(const _: fn(&$name) = |value| {
            type Enum = $name;
            match value {
                $(Enum::$variant { .. })|* => {}
            }
        };)*
    };
}

mod v0_1;
mod v0_2;

/// Runs a call from a generated client straight to a generated server, which needs no runtime.
fn block_on<T>(call: impl Future<Output = T>) -> T {
    let mut call = pin!(call);
    loop {
        if let Poll::Ready(result) = call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}
