package import Dataflow

/// All *shards* of one worker in one graph of operators, so that queries and sinks can find them. A shard stores one
/// worker thread's part of the rows of a view, table or sink (a *relation*). They are grouped by what they hold,
/// because a relation can have several: a view has one for its rows, and one for the rows on which its query has failed
/// (*row errors*).
package struct ShardSet: Sendable {
    /// Materialized views, by name.
    package var views: [RelationID: ViewShard] = [:]
    /// Tables with a key. Queries find them among the views.
    package var tables: [RelationID: ViewShard] = [:]
    /// Row errors, by the relation whose operators met them.
    package var errors: [RelationID: ViewShard] = [:]
    /// Refused records, by table.
    package var deadLetters: [RelationID: ViewShard] = [:]
    /// Changes that sinks have not written yet.
    package var sinks: [RelationID: ViewShard] = [:]

    package init() {}

    /// The content of a shard.
    package enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        case views, errors, deadLetters, sinks
    }

    /// The shard of a relation. nil if it has none.
    package func shard(_ kind: Kind, of name: RelationID) -> ViewShard? {
        switch kind {
        case .views: views[name] ?? tables[name]
        case .errors: errors[name]
        case .deadLetters: deadLetters[name]
        case .sinks: sinks[name]
        }
    }

    var all: [ViewShard] {
        [views, tables, errors, deadLetters, sinks].flatMap(\.values)
    }

    package mutating func merge(_ other: ShardSet) {
        views.merge(other.views) { $1 }
        tables.merge(other.tables) { $1 }
        // A view that begins anew also gets new errors. If others share a relation's operators, its errors stay.
        for (name, shard) in other.errors where errors[name] == nil || other.views[name] != nil { errors[name] = shard }
        deadLetters.merge(other.deadLetters) { $1 }
        sinks.merge(other.sinks) { $1 }
    }

    package mutating func remove(_ names: Set<RelationID>) {
        for name in names {
            views[name] = nil
            tables[name] = nil
            errors[name] = nil
            deadLetters[name] = nil
            sinks[name] = nil
        }
    }
}

/// The totals of a `blackhole` sink, which only counts: how many rows it has got, minus those removed, and their
/// checksum.
package struct SinkTotals: Hashable, Sendable, Codable {
    package var rows: Int64
    package var checksum: UInt64

    package init(rows: Int64 = 0, checksum: UInt64 = 0) {
        self.rows = rows
        self.checksum = checksum
    }

    package static func += (first: inout SinkTotals, second: SinkTotals) {
        first.rows += second.rows
        first.checksum &+= second.checksum
    }
}
