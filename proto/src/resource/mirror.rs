//! The two port mirroring fields that trunks and access ports share.

use bridge_model::topology::{Direction, Mirror};

use crate::failure::BadField;
use crate::field::{bad, optional_name};
use crate::v1::TrafficDirection;

impl From<Option<Direction>> for TrafficDirection {
    fn from(direction: Option<Direction>) -> Self {
        match direction {
            None => Self::Unspecified,
            Some(Direction::Rx) => Self::Rx,
            Some(Direction::Tx) => Self::Tx,
            Some(Direction::Both) => Self::Both,
        }
    }
}

/// Decodes a traffic direction from its protobuf enum number. Unspecified yields `None`.
pub fn direction(path: &str, number: i32) -> Result<Option<Direction>, BadField> {
    match TrafficDirection::try_from(number) {
        Ok(TrafficDirection::Unspecified) => Ok(None),
        Ok(TrafficDirection::Rx) => Ok(Some(Direction::Rx)),
        Ok(TrafficDirection::Tx) => Ok(Some(Direction::Tx)),
        Ok(TrafficDirection::Both) => Ok(Some(Direction::Both)),
        Err(_) => Err(bad(path, &format!("{number} has no meaning here"))),
    }
}

/// Decodes the mirror settings of the port at `path`.
pub(super) fn mirror(path: &str, to: &str, number: i32) -> Result<Mirror, BadField> {
    Ok(Mirror {
        to: optional_name(&format!("{path}.mirror_to"), to)?,
        direction: direction(&format!("{path}.mirror_direction"), number)?,
    })
}
