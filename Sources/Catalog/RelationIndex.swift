/// An index of a table or a materialized view, as the catalog records it. An index can make a query faster, but never
/// changes the query's result.
package struct RelationIndex: Hashable, Sendable, Codable {
    /// The index's name without a schema. An index is always in the schema of its relation.
    package var name: String
    /// The index's order, over the relation's columns. Empty if it has expressions or another method than `btree` or
    /// `hash`.
    package var keys: [SortKey]
    /// Whether the index was created with UNIQUE.
    package var isUnique: Bool
    /// Whether the index has all columns of the relation's key. Only then are its values sure to be unique.
    package var coversKey: Bool
    /// Whether the index is really built, by the shards (the workers' parts of the relation). It is not built for a
    /// table without a key, or if it has no ``keys``.
    package var isKept: Bool
    /// The text that `pg_get_indexdef` prints after the relation's name, such as `USING btree (a, b DESC)`.
    package var definition: String
    package var comment: String?

    package init(name: String, keys: [SortKey], isUnique: Bool, coversKey: Bool, isKept: Bool, definition: String) {
        (self.name, self.keys, self.isUnique) = (name, keys, isUnique)
        (self.coversKey, self.isKept, self.definition) = (coversKey, isKept, definition)
    }

    /// The most indexes of one relation, and the most columns of one index.
    package static let (countMax, keysMax): (Int, Int) = (64, 32)
}

extension Relation {
    /// Whether shards hold the relation's rows, as they do for a materialized view and for a table with a key.
    package var hasShards: Bool { isQueryable || schema?.primaryKey.isEmpty == false }

    /// The indexes that shards keep. A UNIQUE constraint has one, too.
    package var keptIndexes: [RelationIndex] {
        var kept: [RelationIndex] = indexes?.filter(\.isKept) ?? []
        for constraint in constraints ?? [] where constraint.kind == .unique && hasShards {
            let keys: [SortKey] = constraint.columns.map { SortKey(column: $0, descending: false, nullsFirst: false) }
            kept.append(
                RelationIndex(
                    name: constraint.name, keys: keys, isUnique: true, coversKey: false, isKept: true, definition: ""))
        }
        return kept
    }

    /// Replaces the index with this name, or adds it. nil removes the index.
    mutating func setIndex(named name: String, to index: RelationIndex?) {
        var all: [RelationIndex] = indexes ?? []
        let place: Int = all.firstIndex { $0.name == name } ?? all.count
        all.replaceSubrange(place..<min(place + 1, all.count), with: index.map { [$0] } ?? [])
        indexes = all.isEmpty ? nil : all
    }
}
