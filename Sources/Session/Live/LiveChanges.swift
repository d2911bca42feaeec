package import Dataflow
internal import Synchronization

/// How the rows of a live query have changed. All subscribers of the query share this object, and the bytes that are made of it.
package final class LiveChanges: Sendable {
    /// Where the rows of an ordered query go and come. First remove, and then insert.
    package struct Order: Sendable {
        /// Positions in the former list of rows, ascending.
        package let removed: [Int]
        /// Positions in the new list, ascending. There is one for each of ``LiveChanges/rows``.
        package let inserted: [Int]
    }

    package let columns: [ColumnSchema]
    /// The retractions and then the insertions, with their weights. With an ``order``, only the inserted rows.
    package let rows: [Delta]
    /// nil unless the query has ORDER BY and the request has ``LiveRequest/keepsOrder``.
    package let order: Order?
    package let byteCount: Int
    private let made: Mutex<[any Sendable]> = Mutex([])

    init(_ rows: [Delta], columns: [ColumnSchema], order: Order? = nil) {
        self.rows = rows
        self.columns = columns
        self.order = order
        byteCount = rows.reduce(0) { $0 + $1.byteCount }
    }

    package var isEmpty: Bool { rows.isEmpty && order?.removed.isEmpty != false }

    /// What a protocol makes of the changes, such as their JSON text. It is made once for each type of value.
    package func shared<Value: Sendable>(_ make: (LiveChanges) -> Value) -> Value {
        made.withLock { made in
            for case let value as Value in made { return value }
            let value: Value = make(self)
            made.append(value)
            return value
        }
    }
}
