package import Dataflow

// Users keep their tables and views in a file of SQL, and deploy the whole file again after each edit. Besides the
// relations' definitions, the file may have COMMENT and CREATE INDEX statements, called its *additions*. Running these
// again must not fail or create duplicates. So this file turns such a statement into operations on the catalog, and
// leaves out the operations whose effect the catalog already has.

extension Catalog {
    /// Returns the operations of a COMMENT or CREATE INDEX statement, as if the catalog had no indexes yet.
    package func operations(of statement: ReleaseDraft.Statement, _ connectors: [ConnectorDescription])
        throws(SQLError) -> [CatalogOperation]
    {
        var bare: Catalog = self
        for relation in statement.createsIndex ? ordered : [] {
            for index in relation.indexes ?? [] { bare.apply(.index(relation.id, name: index.name, nil)) }
        }
        // A file may repeat an index that is there, even if the rules for new indexes would refuse it.
        var lenient: Catalog = bare
        lenient.mayLackStoredTables = true
        guard case .change(let found, _) = try statement.bind(lenient, connectors) else { return [] }
        for case .index(let id, _, let index?) in found where self[id]?.indexes?.contains(where: index.isLike) != true {
            _ = try statement.bind(bare, connectors)
        }
        return found
    }

    /// Returns the operations of a COMMENT or CREATE INDEX statement, without those whose effect the catalog has
    /// already.
    package func additions(of statement: ReleaseDraft.Statement, _ connectors: [ConnectorDescription]) throws(SQLError)
        -> [CatalogOperation]
    {
        try operations(of: statement, connectors).filter { operation in
            switch operation {
            case .index(let id, _, let index?) where statement.createsIndex:
                return self[id]?.indexes?.contains(where: index.isLike) != true
            case .index(let id, _, _), .comment(let id, _, _):
                var next: Catalog = self
                next.apply(operation)
                return next[id] != self[id]
            case .setSchema(let namespace): return namespaces[namespace.name] != namespace
            default: return true
            }
        }
    }
}

extension ReleaseDraft.Statement {
    /// Whether the statement creates an index.
    package var createsIndex: Bool {
        guard case .success(let parsed) = Result(catching: { try SQLCompiler.parse(text) }) else { return false }
        return parsed.contains { $0.own is CreateIndex || $0.own is CreateUniqueIndex }
    }
}

extension RelationIndex {
    package func isLike(_ other: RelationIndex) -> Bool {
        definition == other.definition && isUnique == other.isUnique
    }
}
