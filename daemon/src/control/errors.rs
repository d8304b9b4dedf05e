//! Converts the control thread's errors to API errors.

use bridge_model::compile::CompileError;
use fwd::ImageError;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::drivers::site_store::ReadError;

/// Error for a site that cannot be compiled for this host.
pub fn compile(error: &CompileError) -> Failure {
    let reason = match error {
        CompileError::TooManyTransparentBridges { .. }
        | CompileError::FidsExhausted { .. }
        | CompileError::TooManyBridgePorts { .. }
        | CompileError::BridgePortIdsExhausted { .. }
        | CompileError::TooManyBridgePortsInAll { .. }
        | CompileError::TooManyPorts { .. } => ErrorReason::LimitExceeded,
    };
    Failure::new(reason, error.to_string())
}

/// Error for compiled tables that cannot be built into an image for the workers.
pub fn image(error: &ImageError) -> Failure {
    let reason = match error {
        ImageError::Dangling { .. } => ErrorReason::Internal,
        ImageError::TooMany { .. } => ErrorReason::LimitExceeded,
    };
    Failure::new(reason, error.to_string())
}

/// Error for a site file that cannot be read.
pub fn read(error: &ReadError) -> Failure {
    let reason = match error {
        ReadError::Missing { .. } => ErrorReason::SiteFileMissing,
        ReadError::TooLong { .. } | ReadError::NotText { .. } => ErrorReason::SiteInvalid,
        ReadError::Io { .. } => ErrorReason::StorageFailed,
    };
    Failure::new(reason, error.to_string())
}

/// Error for a full command queue.
pub fn busy() -> Failure {
    Failure::new(ErrorReason::Stopping, "too many requests are waiting: try again in a moment")
}

/// Error for a request to a daemon that is stopping.
pub fn stopping() -> Failure {
    Failure::new(ErrorReason::Stopping, "sluiced is stopping: try again when it is back")
}
