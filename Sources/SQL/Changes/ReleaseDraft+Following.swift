package import Dataflow

/// A *source* is a table that Dataprism fills from an external system. When that system's schema changes, as when a
/// column is added to a PostgreSQL table, the source must follow. This file turns the detected changes into a
/// ``ReleaseDraft``, the description of a deployment that builds a new version of the table and of its readers. It also
/// tells which changes a table still lacks, and which relations depend on a column.
extension Relation {
    /// The CREATE statement after these changes, for a source whose columns were discovered instead of declared. Only
    /// the column list changes, so the statement still matches the one in the user's pipeline file.
    package func statement(following changes: [SchemaChange]) -> String {
        guard var start: String.Index = statement.firstRange(of: Self.foundMark)?.upperBound else { return statement }
        if statement[start...].hasPrefix(Self.followingMark) {
            start = statement.index(start, offsetBy: Self.followingMark.count)
        }
        let items: [Range<Int>] = SourceText("(" + statement[start...]).items(after: 0)
        guard let last: Range<Int> = items.dropFirst(columns.count - 1).first else { return statement }
        let end: String.Index = statement.utf8.index(start, offsetBy: last.upperBound - 1)
        var all: [ColumnSchema] = columns
        for change in changes {
            let place: Int? = all.firstIndex { $0.name == change.column.name }
            switch (change.kind, place) {
            case (.added, nil): all.append(change.column)
            case (.dropped, let place?): all.remove(at: place)
            case (.widened, let place?), (.retyped, let place?), (.relabeled, let place?):
                all[place].take(typeOf: change.column)
            default: break
            }
        }
        return statement[..<start] + SQLText.definitions(of: all, key: []) + statement[end...]
    }

    /// Whether its columns do not have this change yet.
    package func lacks(_ change: SchemaChange) -> Bool {
        let own: ColumnSchema? = columns.first { $0.name == change.column.name }
        return switch change.kind {
        case .unreadable: true
        case .added: own == nil
        case .dropped, .replaced: own != nil
        case .widened, .retyped: own?.standsFor(change.column) == false
        case .relabeled: own.map { $0.type == change.column.type && $0.modifier != change.column.modifier } == true
        }
    }

    /// The release of a source that follows these changes. What reads it follows too.
    package func release(following changes: [SchemaChange], _ catalog: Catalog, _ connectors: [ConnectorDescription])
        throws(SQLError) -> ReleaseDraft
    {
        var draft = ReleaseDraft(source: "", tag: "")
        let steps: [ColumnAlteration.Step] = changes.compactMap { change in
            let name: String = change.column.name
            let type: String = change.column.foundType
            return switch change.kind {
            case .dropped: .drop(name, ifExists: false, cascades: false)
            case .widened, .relabeled: .type(name, type, using: nil)
            case .retyped: .type(name, type, using: "CAST(CAST(\(SQLText.typed(name)) AS text) AS \(type))")
            case .added, .replaced, .unreadable: nil
            }
        }
        if hasFoundColumns {
            draft.statements = [ReleaseDraft.Statement(statement(following: changes), replaces: id)]
            draft.statements[0].searchPath = [schemaName]
            draft.droppedColumns[id] = changes.filter { $0.kind == .dropped }.map(\.column.name)
        } else if !steps.isEmpty {
            do throws(Failure) {
                var next = try AlteredTable(self, StatementBinder(catalog: catalog, connectors: connectors, text: ""))
                for step in steps { try next.apply(step) }
                if case .action(let own as ReleaseDraft) = try next.statement() { draft = own }
            } catch {
                throw SQLError(
                    code: error.code, message: [error.message, error.detail].compactMap(\.self).joined(separator: ". "))
            }
        }
        draft.source =
            "schema change of \(name): "
            + changes.prefix(5).map { "\($0.kind) \($0.column.name)" }.joined(separator: ", ")
        draft.tag = "ALTER SOURCE"
        draft.keep = 0
        draft.refill(changes, of: self, connectors)
        return draft
    }
}

extension ReleaseDraft {
    /// Marks the retyped and reused columns of a source that copies its table. The copy will bring their values again,
    /// so no row is refused because of an old value.
    package mutating func refill(_ changes: [SchemaChange], of table: Relation, _ connectors: [ConnectorDescription]) {
        guard !table.key.isEmpty,
            connectors.first(where: { $0.name == table.schema?.connector })?.source?.copiesTables == true
        else { return }
        refilledColumns[table.id] = Set(
            changes.filter {
                $0.kind == .retyped || $0.isReused == true || $0.kind == .relabeled && $0.column.valueModifier != nil
            }.map(\.column.name))
    }
}

extension ColumnSchema {
    fileprivate mutating func take(typeOf other: ColumnSchema) {
        let text: String? = defaultValue?.literalValue.map { TextFormat.string($0) }
        type = other.type
        modifier = other.modifier
        defaultValue = nil
        if let text, case .success(let value) = Result(catching: { try TextFormat.parse(text, as: other.type) }) {
            defaultValue = .literal(value, type: type)
        }
    }
}

extension Catalog {
    /// The ids of all relations that would be wrong or fail without this column of a table.
    package func users(of column: String, in table: Relation) -> [RelationID] {
        guard let place: Int = table.columns.firstIndex(where: { $0.name == column }) else { return [] }
        let plain: [Relation] = readers(of: table.id).compactMap { entry($0) }.filter {
            $0.isInlined && $0.function == nil && $0.uses(column: place, of: table, in: self)
        }
        let direct: Set<RelationID> = (state.columnReaders(of: table)[place] ?? []).union(plain.map(\.id))
        return relations(among: direct.union(state.dependents(of: direct))).filter { $0.inactive == nil }.map(\.id)
    }
}
