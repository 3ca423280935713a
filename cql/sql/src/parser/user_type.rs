//! Parses CREATE, ALTER and DROP TYPE, starting after the keyword TYPE.

use sqlparser::tokenizer::Token;

use super::Parser;
use crate::{AlterType, CreateType, DropType, Name, SyntaxError, TypeAlteration, TypeName};

impl Parser {
    pub(super) fn create_type(&mut self) -> Result<CreateType, SyntaxError> {
        let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
        let name = self.qualified("a type")?;
        self.expect(&Token::LParen)?;
        let mut fields = Vec::new();
        self.definitions(|parser| {
            fields.push(parser.typed_field()?);
            Ok(())
        })?;
        if !self.takes(&Token::RParen) {
            return self.refuse("`,` or `)`");
        }
        Ok(CreateType { if_not_exists, name, fields })
    }

    pub(super) fn alter_type(&mut self) -> Result<AlterType, SyntaxError> {
        let if_exists = self.takes_words(&["IF", "EXISTS"]);
        let name = self.qualified("a type")?;
        Ok(AlterType { if_exists, name, alteration: self.type_alteration()? })
    }

    pub(super) fn drop_type(&mut self) -> Result<DropType, SyntaxError> {
        let if_exists = self.takes_words(&["IF", "EXISTS"]);
        Ok(DropType { if_exists, name: self.qualified("a type")? })
    }

    fn type_alteration(&mut self) -> Result<TypeAlteration, SyntaxError> {
        if self.takes_word("ADD") {
            let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
            let (field, kind) = self.typed_field()?;
            return Ok(TypeAlteration::Add { if_not_exists, field, kind });
        }
        if self.takes_word("RENAME") {
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let fields = self.conjunction(Self::renamed_field)?;
            return Ok(TypeAlteration::Rename { if_exists, fields });
        }
        if self.takes_word("ALTER") {
            let field = self.name("a field")?;
            self.expect_words(&["TYPE"])?;
            return Ok(TypeAlteration::Retype { field, kind: self.type_name()? });
        }
        self.refuse("ADD, RENAME or ALTER")
    }

    fn typed_field(&mut self) -> Result<(Name, TypeName), SyntaxError> {
        Ok((self.name("a field")?, self.declared_type()?))
    }

    /// `a TO b`.
    fn renamed_field(&mut self) -> Result<(Name, Name), SyntaxError> {
        let from = self.name("a field")?;
        self.expect_words(&["TO"])?;
        Ok((from, self.name("the new name of the field")?))
    }
}
