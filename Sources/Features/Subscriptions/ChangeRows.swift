internal import Dataflow
internal import Log
internal import Session
internal import Synchronization

/// Turns the live changes of a query into the endless result set that a SQL client gets from `SUBSCRIBE`. Changes come
/// in numbered steps, called epochs. Each row of the result has the query's columns, preceded by `_epoch` and by
/// `_diff`, which is positive for an added row and negative for a removed one. Each epoch ends with a row whose `_diff`
/// is 0 and whose `_token` lets the client resume after that epoch. A row whose `_diff` is NULL tells the client to
/// discard all rows that it has.
final class ChangeRows: EndlessRows {
    /// The columns before those of the query.
    static func columns(showsPosition: Bool) -> [ColumnSchema] {
        [
            ColumnSchema(name: "_epoch", type: .bigint), ColumnSchema(name: "_diff", type: .bigint),
            ColumnSchema(name: "_token", type: .text),
        ] + (showsPosition ? [ColumnSchema(name: "_position", type: .text)] : [])
    }

    private let subscription: Subscription
    private let showsPosition: Bool
    /// The batches of the last event that are not sent yet. The event's changes count against the node's memory until
    /// then.
    private let rest: Mutex<(batches: ArraySlice<Delta>, of: LiveChanges?, isStale: Bool)> = Mutex(([], nil, false))
    private let staleMark = Atomic<Bool>(false)

    init(_ subscription: Subscription, showsPosition: Bool) {
        self.subscription = subscription
        self.showsPosition = showsPosition
    }

    var hasUpdates: Bool { rest.withLock { !$0.batches.isEmpty } || subscription.hasUpdates }

    var isStale: Bool { staleMark.load(ordering: .relaxed) }

    func listen(_ listener: @escaping @Sendable () -> Void) { subscription.listen(listener) }

    func next() async throws(SessionError) -> Delta {
        while true {
            let batch: Delta? = rest.withLock { rest in
                defer { if rest.batches.isEmpty { rest = ([], nil, false) } }
                // The rows are complete only with the last batch of the event that says so.
                if rest.batches.count == 1 { staleMark.store(rest.isStale, ordering: .relaxed) }
                return rest.batches.popFirst()
            }
            if let batch { return batch }
            let event: Subscription.LiveEvent = try await subscription.next()
            let batches: [Delta] = batches(of: event)
            if event.update.isStale { staleMark.store(true, ordering: .relaxed) }
            rest.withLock { $0 = (batches[...], event.update.changes, event.update.isStale) }
        }
    }

    private func batches(of event: Subscription.LiveEvent) -> [Delta] {
        func batch(_ diffs: Column, _ values: [Column], token: String? = nil, position: String? = nil) -> Delta {
            func text(_ value: String?) -> Column {
                value.map { .repeating(.text($0), type: .text, count: diffs.count) }
                    ?? Column(nulls: diffs.count, of: .text)
            }
            let epochs: Column = .repeating(.bigint(event.epoch.rawValue), type: .bigint, count: diffs.count)
            return Delta(
                columns: [epochs, diffs, text(token)] + (showsPosition ? [text(position)] : []) + values,
                count: diffs.count)
        }
        let nulls: [Column] = subscription.columns.map { Column(nulls: 1, of: $0.type) }
        let reset: [Delta] = event.update.isReset ? [batch(Column(nulls: 1, of: .bigint), nulls)] : []
        let rows: [Delta] = event.update.changes.rows.map { rows in
            batch(rows.weights ?? .repeating(.bigint(1), type: .bigint, count: rows.count), rows.columns)
        }
        let zero: Column = .repeating(.bigint(0), type: .bigint, count: 1)
        return reset + rows + [batch(zero, nulls, token: event.update.token, position: event.position)]
    }
}
