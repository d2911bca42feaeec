internal import Coordination
internal import Dataflow
internal import Log
internal import Session
internal import Synchronization

/// The changes of one epoch, as the rows that the client gets. The last has only the token.
struct ChangeBatches: Sendable {
    private(set) var all: [Delta]
    /// They count against the node's memory while this is kept.
    var charged: ViewChanges?

    init(_ changes: [Delta], of columns: [ColumnSchema], epoch: Epoch, token: String) {
        func batch(_ diffs: Column, _ tokens: Column, _ values: [Column]) -> Delta {
            let epochs: Column = .repeating(.bigint(epoch.rawValue), type: .bigint, count: diffs.count)
            return Delta(columns: [epochs, diffs, tokens] + values, count: diffs.count)
        }
        let rows: [Delta] = changes.map { rows in
            batch(
                rows.weights ?? .repeating(.bigint(1), type: .bigint, count: rows.count),
                Column(nulls: rows.count, of: .text), rows.columns)
        }
        let end: Delta = batch(
            .repeating(.bigint(0), type: .bigint, count: 1), .repeating(.text(token), type: .text, count: 1),
            columns.map { Column(nulls: 1, of: $0.type) })
        all = rows + [end]
    }

    mutating func set(token: String) { all[all.count - 1].columns[2] = .repeating(.text(token), type: .text, count: 1) }
}

protocol Feed: Sendable {
    var hasNews: Bool { get }
    /// nil if there was nothing to tell after all.
    func next() async throws(SessionError) -> ChangeBatches?
}

/// A feed as a stream of batches.
final class ChangeRows: Sendable {
    static let columns: [ColumnSchema] = [
        ColumnSchema(name: "_epoch", type: .bigint), ColumnSchema(name: "_diff", type: .bigint),
        ColumnSchema(name: "_token", type: .text),
    ]

    private let feed: any Feed
    /// What is left of the last changes.
    private let rest: Mutex<(batches: ArraySlice<Delta>, of: ViewChanges?)> = Mutex(([], nil))

    init(_ feed: any Feed) { self.feed = feed }

    var hasNews: Bool { rest.withLock { !$0.batches.isEmpty } || feed.hasNews }

    func next() async throws(SessionError) -> Delta {
        while true {
            let batch: Delta? = rest.withLock { rest in
                defer { if rest.batches.isEmpty { rest = ([], nil) } }
                return rest.batches.popFirst()
            }
            if let batch { return batch }
            if Task.isCancelled { throw .cancelled }
            if let own: ChangeBatches = try await feed.next() { rest.withLock { $0 = (own.all[...], own.charged) } }
        }
    }
}

extension [Delta] {
    /// The changes that lead from these rows to others.
    func changes(to new: [Delta], _ columns: [ColumnSchema]) -> [Delta] {
        Consolidation.consolidate(map { $0.negated() } + new, types: columns.map(\.type)).filter { $0.count > 0 }
    }
}
