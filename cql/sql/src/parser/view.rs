//! Parses CREATE, ALTER and DROP MATERIALIZED VIEW, after the keyword VIEW.

use super::Parser;
use crate::{AlterView, CreateView, DropView, Properties, SyntaxError};

impl Parser {
    pub(super) fn create_view(&mut self) -> Result<CreateView, SyntaxError> {
        let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
        let view = self.qualified("a view")?;
        self.expect_words(&["AS", "SELECT"])?;
        let selections = self.selections()?;
        self.expect_words(&["FROM"])?;
        let base = self.qualified("a table")?;
        let relations = if self.is_word(0, "WHERE") { self.relations()? } else { Vec::new() };
        self.expect_words(&["PRIMARY", "KEY"])?;
        let primary_key = self.primary_key()?;
        let (mut clustering_order, mut properties) = (Vec::new(), Properties::default());
        if self.takes_word("WITH") {
            self.conjunction(|it| it.order_or_property(&mut clustering_order, &mut properties))?;
        }
        Ok(CreateView {
            if_not_exists,
            view,
            selections,
            base,
            relations,
            primary_key,
            clustering_order,
            properties,
        })
    }

    pub(super) fn alter_view(&mut self) -> Result<AlterView, SyntaxError> {
        let if_exists = self.takes_words(&["IF", "EXISTS"]);
        let view = self.qualified("a view")?;
        Ok(AlterView { if_exists, view, properties: self.properties()? })
    }

    pub(super) fn drop_view(&mut self) -> Result<DropView, SyntaxError> {
        let if_exists = self.takes_words(&["IF", "EXISTS"]);
        Ok(DropView { if_exists, view: self.qualified("a view")? })
    }
}
