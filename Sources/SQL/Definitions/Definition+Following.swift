internal import Dataflow

/// When a user renames, adds or drops a column of a table, the views, functions, data-quality rules and alerts that
/// read it must go on working. As in PostgreSQL, each keeps reading the same columns, and its results keep their names.
/// But Dataprism stores their definitions as SQL text, so that text must be rewritten. This file finds the readers and
/// produces their new statements, with ``ColumnEditor``. It also tells whether a reader uses a column, and makes the
/// text edits for a renamed relation.
extension Relation {
    /// Whether the relation's query depends on the column of a table with this index.
    func uses(column index: Int, of table: Relation, in catalog: Catalog) -> Bool {
        // An alert that fails already has nothing to lose. A view that cannot be bound here might use any column.
        guard let definition: Definition = presentDefinition(in: catalog) else { return alert == nil }
        return definition.references.usedColumns(of: table.id).contains(index)
    }

    /// The statement that means the same after the change. nil if the present one does.
    ///
    /// - Throws: if no statement can keep the meaning.
    package func statement(following change: RelationChange, in catalog: Catalog) throws(Failure) -> String? {
        guard !change.keepsColumns, let definition: Definition = presentDefinition(in: catalog) else { return nil }
        // A function that returns the rows of a table returns whatever columns the table has, so its `*` stays.
        let followsStars: Bool =
            function?.returnsRow == true && columns.map(\.name) == change.old.columns.map(\.name)
            && !definition.syntax.declaresResultColumns
        func counted(_ references: References) -> References { followsStars ? references.withoutStars : references }
        let syntax: DefinitionSyntax = definition.syntax
        let editor = ColumnEditor(syntax.sourceOfNames, counted(definition.references), [change])
        guard editor.mayBeAffected else { return nil }
        let edited: ColumnEditor.Edited? = editor.firstThatKeepsMeaning(of: ColumnEditor.Method.allCases) {
            text throws(Failure) in
            let next = try Definition(
                syntax.statement(withEditedNames: text), style: style, in: catalog.forNextVersion(of: self),
                assuming: [change])
            return counted(next.references)
        }
        guard let edited else {
            throw Failure(
                .dependentObjectsStillExist,
                "\(kind.word) \"\(name)\" cannot keep its meaning with the new columns of \"\(change.old.name)\"",
                hint: "Replace it together with the table in one release, or drop it first.")
        }
        return edited.text == syntax.sourceOfNames.text ? nil : syntax.statement(withEditedNames: edited.text)
    }

    /// The relation's statement with the present names, bound as a release would bind it.
    private func presentDefinition(in catalog: Catalog) -> Definition? {
        let own: Catalog = catalog.forNextVersion(of: self)
        do throws(Failure) {
            return try Definition(DefinitionPrinter(self, own).presentStatement, style: style, in: own)
        } catch {
            return nil
        }
    }
}

extension Catalog {
    /// The relations and alerts whose queries name a relation. Sinks have no queries.
    func definitions(reading input: Relation) -> [Relation] {
        entries.filter { reader in
            reader.kind != .sink && reader.dependencies.contains(input.id)
                || reader.alert.map(inputs)?.contains(input.id) == true
        }.filter { !$0.isTemporary }
    }

    /// The statements by which the readers of a relation keep their meaning when its columns change.
    func statements(following change: RelationChange, besides dropped: Set<RelationID> = []) throws(Failure)
        -> [ReleaseDraft.Statement]
    {
        let sinks: [Relation] = entries(with: .sink)
        var statements: [ReleaseDraft.Statement] = []
        for reader in definitions(reading: change.old) + sinks where !dropped.contains(reader.id) {
            let text: String? =
                reader.kind == .sink
                ? try reader.statement(ofSinkFollowing: change, in: self)
                : try reader.statement(following: change, in: self)
            guard let text else { continue }
            var statement = ReleaseDraft.Statement(text, replaces: reader.id)
            statement.follows = true
            statement.searchPath = reader.function?.searchPath
            statements.append(statement)
        }
        return statements
    }

    /// The catalog against which a release compiles a version that only follows its inputs.
    fileprivate func forNextVersion(of relation: Relation) -> Catalog {
        var catalog: Catalog = self
        catalog.searchPath = relation.function?.searchPath ?? [Namespace.standard]
        catalog.replaced = relation.id
        catalog.keepsPlugins = true
        return catalog
    }
}

extension References {
    /// The edits that give the relations in a text other names. Their former names become aliases.
    ///
    /// - Parameter successor: the relation that a read is to name, and that name as SQL. nil leaves the read alone.
    func editsRenamingRelations(in source: SourceText, to successor: (Read) -> (relation: Relation, typed: String)?)
        -> [TextEdit]
    {
        var edits: [TextEdit] = []
        var formerNames: Set<String> = []
        for read in reads.values {
            guard let (relation, typed) = successor(read) else { continue }
            formerNames.insert(read.name.name)
            edits.append(TextEdit(read.range, with: typed))
            guard read.name.name != relation.localName, let place: Int = read.placeOfMissingAlias(in: source) else {
                continue
            }
            edits.append(TextEdit(inserting: " AS \(SQLText.typed(read.name.name))", at: place))
        }
        // `schema.table.column` would no longer find its table.
        for location in Set(columnNames.keys).union(stars.keys) {
            let qualifiers: [SourceText.NamePart] = source.name(at: location).dropLast()
            guard qualifiers.count > 1, let table = qualifiers.last, formerNames.contains(table.name) else { continue }
            edits.append(TextEdit(location..<table.range.lowerBound, with: ""))
        }
        return edits
    }
}

extension References.Read {
    /// Where an alias would stand, if the query calls this read by the name of its relation.
    func placeOfMissingAlias(in source: SourceText) -> Int? {
        switch position {
        case .item(nil): return source.tableKeyword(before: range.lowerBound) == nil ? range.upperBound : nil
        case .argument(let call, nil):
            let isWindow: Bool = source.name(at: call).contains { QueryBinder.windowNames.contains($0.name) }
            return isWindow ? source.brackets(after: call)?.upperBound : nil
        case .item, .argument: return nil
        }
    }
}
