//! Prints CREATE, ALTER and DROP TYPE.

use std::fmt::{self, Display, Formatter};

use super::{Ands, Commas, if_some};
use crate::{AlterType, CreateType, DropType, TypeAlteration};

impl Display for CreateType {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_not_exists, "IF NOT EXISTS ");
        let fields: Vec<_> =
            self.fields.iter().map(|(name, kind)| format!("{name} {kind}")).collect();
        write!(f, "CREATE TYPE {exists}{} ({})", self.name, Commas(&fields))
    }
}

impl Display for AlterType {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER TYPE {}{} ", if_some(self.if_exists, "IF EXISTS "), self.name)?;
        match &self.alteration {
            TypeAlteration::Add { if_not_exists, field, kind } => {
                write!(f, "ADD {}{field} {kind}", if_some(*if_not_exists, "IF NOT EXISTS "))
            }
            TypeAlteration::Rename { if_exists, fields } => {
                let fields: Vec<_> =
                    fields.iter().map(|(from, to)| format!("{from} TO {to}")).collect();
                write!(f, "RENAME {}{}", if_some(*if_exists, "IF EXISTS "), Ands(&fields))
            }
            TypeAlteration::Retype { field, kind } => write!(f, "ALTER {field} TYPE {kind}"),
        }
    }
}

impl Display for DropType {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP TYPE {}{}", if_some(self.if_exists, "IF EXISTS "), self.name)
    }
}
