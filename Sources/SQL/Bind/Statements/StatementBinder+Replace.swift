internal import Dataflow

/// CREATE OR REPLACE VIEW. One change drops the view and creates its successor.
extension StatementBinder {
    func createOrReplace(_ view: CreateViewSyntax) throws(Failure) -> BoundStatement {
        // The view is kept as a plain CREATE VIEW.
        let bytes: [UInt8] = Array(text.utf8)
        let rest: ArraySlice<Token> = Lexer.tokens(bytes).drop { !$0.isWord("replace", in: bytes) }.dropFirst()
        let plain: String = "CREATE " + SQLText.text(of: rest, in: bytes)
        let name: NameSyntax = try catalog.placed(view.name)
        guard let old: Relation = catalog[named: name.text] else {
            return try StatementBinder(catalog: catalog, connectors: connectors, text: plain).create(view)
        }
        guard old.kind == .view else {
            throw Failure(.wrongObjectType, "\"\(name.name)\" is not a view", at: name.location)
        }
        try catalog.check(.see, old.id, at: name.location)
        let readers: [RelationID] = catalog.readers()[old.id] ?? []
        guard readers.isEmpty else {
            throw Failure(
                .dependentObjectsStillExist, "cannot replace view \(name.text) because other objects depend on it",
                hint: "Drop them first, and create them again afterwards. One transaction can do all of it.",
                detail: "It is read by \(catalog.names(of: readers).joined(separator: ", ")).")
        }
        guard catalog.numbersIDs else {
            throw .unsupported("replacing a view", at: name.location, hint: "Upgrade all nodes first.")
        }
        var after: Catalog = catalog
        after.apply(.drop([old.id]))
        let created: BoundStatement = try StatementBinder(catalog: after, connectors: connectors, text: plain)
            .create(view)
        guard case .create(var new, _) = created else { return created }
        try Self.check(new.relation.columns, follow: old.columns)
        (new.relation.comment, new.relation.columnComments) = (old.comment, old.columnComments)
        (new.relation.owner, new.succeeds) = (old.owner, old.id)
        return .change([.drop([old.id]), .create(new)], tag: "CREATE VIEW")
    }

    /// Columns can only be added at the end.
    private static func check(_ new: [ColumnSchema], follow old: [ColumnSchema]) throws(Failure) {
        guard new.count >= old.count else { throw Failure(.invalidTableDefinition, "cannot drop columns from view") }
        for (was, now) in zip(old, new) where was.name != now.name || was.type != now.type {
            throw Failure(
                .invalidTableDefinition,
                was.name != now.name
                    ? "cannot change name of view column \"\(was.name)\" to \"\(now.name)\""
                    : "cannot change data type of view column \"\(was.name)\" from \(was.typeName) to \(now.typeName)",
                hint: "Drop the view first.")
        }
    }
}
