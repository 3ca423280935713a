//! Selections, attributes, relations and assignments.

use sqlparser::tokenizer::Token;
use types::{Consistency, Order};

use super::Parser;
use crate::{
    Assignment, Attribute, Change, Comparison, Condition, InList, Literal, Name, OrderBy, Relation,
    Selection, Selector, Subject, SyntaxError, Target, Term, TermKind, Test, TypeName, Using,
    with_cql_types,
};
use types::words::{is_duration, is_reserved};

impl Parser {
    /// The list after SELECT or RETURNING.
    pub(super) fn selections(&mut self) -> Result<Vec<Selection>, SyntaxError> {
        self.list(|parser| {
            if parser.takes(&Token::Mul) {
                return Ok(Selector::All.into());
            }
            let selector = parser.selector()?;
            let alias = if parser.takes_word("AS") { Some(parser.name("an alias")?) } else { None };
            Ok(Selection { selector, alias })
        })
    }

    /// Parses an optional RETURNING clause.
    pub(super) fn returning(&mut self) -> Result<Vec<Selection>, SyntaxError> {
        if self.takes_word("RETURNING") { self.selections() } else { Ok(Vec::new()) }
    }

    /// Parses a complete selector.
    pub(super) fn selector(&mut self) -> Result<Selector, SyntaxError> {
        self.selection = self.index();
        self.sum()
    }

    /// A column, a call, a marker or a constant.
    pub(super) fn plain_selector(&mut self) -> Result<Selector, SyntaxError> {
        if self.is_call() {
            return self.selector_call();
        }
        // A word that parses as a duration is a column only at the start of a selection.
        let is_duration = matches!(self.peek(), Token::Word(word)
            if word.quote_style.is_none() && is_duration(&word.value));
        if self.is_name() && (!is_duration || self.index() == self.selection) {
            return self.name("a column").map(Selector::Column);
        }
        let at = self.position().into();
        if matches!(self.peek(), Token::Placeholder(_) | Token::Colon) {
            return Ok(Selector::Term(Term { kind: TermKind::Marker(self.marker()?), at }));
        }
        match self.literal()? {
            Some(literal) => Ok(Selector::Term(Term { kind: TermKind::Literal(literal), at })),
            None => self.refuse("a column, a function or a value"),
        }
    }

    /// Parses the field and element accesses after a selector. Constants cannot have any.
    pub(super) fn selector_steps(
        &mut self,
        mut selector: Selector,
    ) -> Result<Selector, SyntaxError> {
        let outside = self.depth;
        while !matches!(selector, Selector::Term(_))
            && matches!(self.peek(), Token::Period | Token::LBracket)
        {
            self.deepen()?; // Each step makes the tree one level deeper.
            selector = self.selector_step(selector)?;
        }
        self.depth = outside;
        Ok(selector)
    }

    pub(super) fn cast<T>(
        &mut self,
        of: impl FnOnce(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<(Box<T>, TypeName), SyntaxError> {
        self.expect_words(&["CAST"])?;
        self.expect(&Token::LParen)?;
        let of = Box::new(of(self)?);
        self.expect_words(&["AS"])?;
        let start = self.index();
        let mut kind = self.type_name()?;
        // Nothing can be cast to a user-defined type, so such a type cannot hide SQL's name.
        if let TypeName::Other { text, .. } = &kind
            && let Ok(known) = with_cql_types(text, |_| false).parse()
        {
            kind = TypeName::Known(known);
        }
        if kind.of_values().is_none() {
            return self.refuse_since(start, "one of CQL's own types");
        }
        self.expect(&Token::RParen)?;
        Ok((of, kind))
    }

    fn selector_call(&mut self) -> Result<Selector, SyntaxError> {
        let function = self.function()?;
        self.expect(&Token::LParen)?;
        let counts = function.keyspace.is_none() && function.name.text == "count";
        let is_one = matches!(self.peek(), Token::Number(digits, false) if digits == "1");
        let is_all = *self.peek() == Token::Mul || is_one;
        if counts && is_all && *self.peek_nth(1) == Token::RParen {
            self.advance();
            self.advance();
            return Ok(Selector::CountRows);
        }
        let arguments = self.list_until(&Token::RParen, Self::sum)?;
        Ok(Selector::Call { function, arguments })
    }

    /// `.field`, `[key]` or `[from..to]` after a selector.
    fn selector_step(&mut self, selector: Selector) -> Result<Selector, SyntaxError> {
        let of = Box::new(selector);
        if self.takes(&Token::Period) {
            return Ok(Selector::Field { of, field: self.name("a field")? });
        }
        self.expect(&Token::LBracket)?;
        let from = if self.is_range() { None } else { Some(self.term()?) };
        let selector = match from {
            Some(key) if !self.is_range() => Selector::Element { of, key },
            from => {
                self.advance();
                self.advance();
                let is_open = from.is_some() && *self.peek() == Token::RBracket;
                let to = if is_open { None } else { Some(self.term()?) };
                Selector::Slice { of, from, to }
            }
        };
        self.expect(&Token::RBracket)?;
        Ok(selector)
    }

    /// Whether `..` comes next.
    fn is_range(&self) -> bool {
        *self.peek() == Token::Period && *self.peek_nth(1) == Token::Period
    }

    /// `[key]`.
    fn key(&mut self) -> Result<Term, SyntaxError> {
        self.expect(&Token::LBracket)?;
        let key = self.term()?;
        self.expect(&Token::RBracket)?;
        Ok(key)
    }

    /// Parses an optional USING clause.
    pub(super) fn using(&mut self) -> Result<Using, SyntaxError> {
        if !self.takes_word("USING") {
            return Ok(Using::default());
        }
        let mut using = Using::default();
        loop {
            let start = self.index();
            let attribute = self.attribute()?;
            let kind = std::mem::discriminant(&attribute);
            if using.attributes.iter().any(|other| std::mem::discriminant(other) == kind) {
                return self.refuse_since(start, "each attribute at most once");
            }
            using.attributes.push(attribute);
            if !self.takes_word("AND") {
                return Ok(using);
            }
        }
    }

    fn attribute(&mut self) -> Result<Attribute, SyntaxError> {
        if self.takes_word("TTL") {
            return self.integer_or_marker().map(Attribute::Ttl);
        }
        if self.takes_word("EXPIRY") {
            return self.term().map(Attribute::Expiry);
        }
        if self.takes_word("TIMESTAMP") {
            return self.integer_or_marker().map(Attribute::Timestamp);
        }
        if self.takes_word("CONTEXT") {
            let context = if self.is_word(0, "NULL") { self.term() } else { self.blob_or_marker() };
            return context.map(Attribute::Context);
        }
        if self.takes_word("IDEMPOTENCY") {
            self.expect_words(&["KEY"])?;
            return self.blob_or_marker().map(Attribute::IdempotencyKey);
        }
        if self.takes_word("CHANGES") {
            self.expect_words(&["AFTER"])?;
            return self.term().map(Attribute::ChangesAfter);
        }
        if self.takes_word("CONSISTENCY") {
            return self.consistency();
        }
        self.refuse("TTL, EXPIRY, TIMESTAMP, CONTEXT or CONSISTENCY")
    }

    fn blob_or_marker(&mut self) -> Result<Term, SyntaxError> {
        let is_one = matches!(
            self.peek(),
            Token::HexStringLiteral(_) | Token::Placeholder(_) | Token::Colon
        );
        if is_one { self.term() } else { self.refuse("a blob or a bind marker") }
    }

    fn consistency(&mut self) -> Result<Attribute, SyntaxError> {
        let level = match self.peek() {
            Token::Word(word) if word.quote_style.is_none() => word.value.parse().ok(),
            _ => None,
        };
        let Some(level): Option<Consistency> = level else {
            return self.refuse("a consistency level");
        };
        let at = self.position().into();
        self.advance();
        Ok(Attribute::Consistency(level, at))
    }

    /// Parses a required WHERE clause.
    pub(super) fn relations(&mut self) -> Result<Vec<Relation>, SyntaxError> {
        self.expect_words(&["WHERE"])?;
        self.all_relations()
    }

    fn all_relations(&mut self) -> Result<Vec<Relation>, SyntaxError> {
        let mut relations = Vec::with_capacity(1);
        self.conjunction(|parser| parser.relation(&mut relations))?;
        Ok(relations)
    }

    /// Parses an optional IF clause.
    pub(super) fn condition(&mut self) -> Result<Option<Condition>, SyntaxError> {
        if !self.takes_word("IF") {
            return Ok(None);
        }
        if self.is_word(0, "EXISTS") && !self.is_comparison(1) {
            self.advance();
            return Ok(Some(Condition::Exists));
        }
        self.all_relations().map(Condition::All).map(Some)
    }

    /// Returns whether the `n`-th token ahead continues a relation, which makes the word before it
    /// a column.
    fn is_comparison(&self, n: usize) -> bool {
        let is_sign = matches!(
            self.peek_nth(n),
            Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq
        );
        is_sign
            || matches!(self.peek_nth(n), Token::LBracket | Token::Period)
            || ["IN", "NOT", "CONTAINS", "LIKE", "IS", "BETWEEN"]
                .iter()
                .any(|word| self.is_word(n, word))
    }

    /// Adds the next relation to `relations`. BETWEEN adds one for each bound.
    fn relation(&mut self, relations: &mut Vec<Relation>) -> Result<(), SyntaxError> {
        self.nested(|parser| {
            let at = parser.position().into();
            let is_tuple = matches!(parser.peek_nth(1), Token::Word(_))
                && matches!(parser.peek_nth(2), Token::Comma | Token::RParen);
            if *parser.peek() == Token::LParen && !is_tuple {
                parser.advance();
                parser.relation(relations)?;
                return parser.expect(&Token::RParen);
            }
            let markers = parser.markers;
            let subject = parser.subject()?;
            // A subject with a bind marker cannot be repeated.
            let test = if parser.markers == markers && parser.takes_word("BETWEEN") {
                let test = Test::Compare(Comparison::GreaterOrEqual, parser.term()?);
                relations.push(Relation { subject: subject.clone(), test, at });
                parser.expect_words(&["AND"])?;
                Test::Compare(Comparison::LessOrEqual, parser.term()?)
            } else {
                parser.test()?
            };
            relations.push(Relation { subject, test, at });
            Ok(())
        })
    }

    fn subject(&mut self) -> Result<Subject, SyntaxError> {
        let column = |parser: &mut Self| parser.name("a column");
        if *self.peek() == Token::LParen {
            return self.parenthesised(column).map(Subject::Tuple);
        }
        if self.takes_word("TOKEN") {
            return self.parenthesised(column).map(Subject::Token);
        }
        Ok(match self.target()? {
            Target::Column(column) => Subject::Column(column),
            Target::Element { column, key } => Subject::Element { column, key },
            Target::Field { column, field } => Subject::Field { column, field },
        })
    }

    /// A column, an element or a field of one.
    pub(super) fn target(&mut self) -> Result<Target, SyntaxError> {
        let column = self.name("a column")?;
        if *self.peek() == Token::LBracket {
            return Ok(Target::Element { column, key: self.key()? });
        }
        if self.takes(&Token::Period) {
            return Ok(Target::Field { column, field: self.name("a field")? });
        }
        Ok(Target::Column(column))
    }

    fn test(&mut self) -> Result<Test, SyntaxError> {
        let comparison = match self.peek() {
            Token::Eq => Comparison::Equal,
            Token::Neq => Comparison::NotEqual,
            Token::Lt => Comparison::Less,
            Token::LtEq => Comparison::LessOrEqual,
            Token::Gt => Comparison::Greater,
            Token::GtEq => Comparison::GreaterOrEqual,
            _ => return self.test_in_words(),
        };
        self.advance();
        Ok(Test::Compare(comparison, self.term()?))
    }

    fn test_in_words(&mut self) -> Result<Test, SyntaxError> {
        if self.takes_word("IN") {
            return self.in_list().map(Test::In);
        }
        if self.takes_word("NOT") {
            self.expect_words(&["IN"])?;
            return self.in_list().map(Test::NotIn);
        }
        if self.takes_word("CONTAINS") {
            // `key(…)` without a space is a call.
            if self.is_call() && self.is_joined(0) || !self.takes_word("KEY") {
                return self.term().map(Test::Contains);
            }
            return self.term().map(Test::ContainsKey);
        }
        if self.takes_word("LIKE") {
            return self.term().map(Test::Like);
        }
        if self.takes_word("IS") {
            let test = if self.takes_word("NOT") { Test::IsNotNull } else { Test::IsNull };
            self.expect_words(&["NULL"])?;
            return Ok(test);
        }
        self.refuse("an operator (=, !=, <, <=, >, >=, IN, NOT IN, CONTAINS, LIKE or IS)")
    }

    fn in_list(&mut self) -> Result<InList, SyntaxError> {
        if self.takes(&Token::LParen) {
            return self.list_until(&Token::RParen, Self::term).map(InList::Terms);
        }
        match self.peek() {
            Token::Placeholder(_) | Token::Colon => self.marker().map(InList::Marker),
            _ => self.refuse("`(` or a bind marker"),
        }
    }

    /// One assignment of UPDATE.
    pub(super) fn assignment(&mut self) -> Result<Assignment, SyntaxError> {
        let target = self.target()?;
        let change = match (&target, self.peek()) {
            (Target::Column(_), Token::Plus) => {
                self.advance();
                self.expect(&Token::Eq)?;
                Change::Add(self.term()?)
            }
            (Target::Column(_), Token::Minus) => {
                self.advance();
                self.expect(&Token::Eq)?;
                Change::Subtract(self.term()?)
            }
            (Target::Column(column), Token::Eq) => {
                self.advance();
                self.change(column)?
            }
            (_, Token::Eq) => {
                self.advance();
                Change::Set(self.term()?)
            }
            (Target::Column(_), _) => return self.refuse("`=`, `+=` or `-=`"),
            _ => return self.refuse("`=`"),
        };
        Ok(Assignment { target, change })
    }

    /// Parses the right-hand side of `column =`.
    fn change(&mut self, column: &Name) -> Result<Change, SyntaxError> {
        if self.is_name() && matches!(self.peek_nth(1), Token::Plus | Token::Minus) {
            self.same(column)?;
            if self.takes(&Token::Plus) {
                return self.term().map(Change::Add);
            }
            self.expect(&Token::Minus)?;
            return self.term().map(Change::Subtract);
        }
        let term = self.sum_until(Self::is_prepended)?;
        if !self.takes(&Token::Plus) {
            return Ok(Change::Set(term));
        }
        self.same(column)?;
        Ok(Change::Prepend(term))
    }

    /// Whether `+ column` comes next.
    fn is_prepended(&self) -> bool {
        let is_column = matches!(self.peek_nth(1), Token::Word(word)
            if word.quote_style.is_some() || !is_reserved(&word.value) && !is_duration(&word.value));
        let is_call = matches!(self.peek_nth(2), Token::LParen | Token::Period);
        *self.peek() == Token::Plus && is_column && !is_call
    }

    /// Parses the repeated name of the assigned column, as in `c = c + 1`.
    fn same(&mut self, column: &Name) -> Result<(), SyntaxError> {
        let start = self.index();
        match self.name("the column that is set") {
            Ok(name) if name == *column => Ok(()),
            _ => self.refuse_since(start, format!("`{column}`, the column that is set")),
        }
    }

    /// One item after ORDER BY.
    pub(super) fn order_by(&mut self) -> Result<OrderBy, SyntaxError> {
        let column = self.name("a column")?;
        if self.takes_words(&["ANN", "OF"]) {
            return Ok(OrderBy::Nearest { column, to: self.term()? });
        }
        Ok(OrderBy::Column { column, order: self.order() })
    }

    /// Parses ASC or DESC. The default is ASC.
    pub(super) fn order(&mut self) -> Order {
        if self.takes_word("DESC") {
            return Order::Descending;
        }
        self.takes_word("ASC");
        Order::Ascending
    }

    /// Parses a required constant.
    pub(super) fn constant(&mut self) -> Result<Literal, SyntaxError> {
        match self.literal()? {
            Some(literal) => Ok(literal),
            None => self.refuse("a constant"),
        }
    }
}
