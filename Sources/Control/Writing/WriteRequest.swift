package import Actors
package import Dataflow
package import Log

/// A client's SQL transaction may run on any node, but one node, the driver, keeps the locks of all tables' topics and
/// appends the transaction's rows. These are the messages between nodes for that: taking and releasing locks,
/// committing rows, drawing the numbers of serial columns, and waiting until a node sees a commit. `holder` identifies
/// a transaction by the number of its ``TableLock``, and a ticket proves that it was granted a lock.
package enum WriteRequest: Sendable, Equatable, Codable {
    /// The ticket of each topic whose lock a transaction has.
    package typealias Tickets = [String: UInt64]

    /// Records for one partition.
    package struct Part: Sendable, Equatable, Codable {
        package let partition: TopicPartition
        package let records: PackedRecords

        package init(partition: TopicPartition, records: PackedRecords) {
            self.partition = partition
            self.records = records
        }
    }

    // The requests below go to the driver.

    /// Asks for a topic's lock, and waits only briefly. `since` is when the transaction began to wait, or nil if it
    /// does not wait.
    case take(holder: UInt64, topic: String, held: Tickets, since: Int64?)
    /// Brings the first parts of a commit that is too large for one message.
    case stage(holder: UInt64, held: Tickets, parts: [Part])
    /// Commits the staged parts and these `parts`. `count` is the number of all parts.
    case commit(holder: UInt64, held: Tickets, parts: [Part], count: Int)
    case release(holder: UInt64)
    case draw(draw: NumberDraw)
    /// What the workers have last reported of the partitions of a table.
    case reports(table: RelationID)

    // The requests below go to any node.

    /// Asks whether the transaction is still open.
    case isOpen(holder: UInt64)
    /// Returns when queries see this frontier, this version of the catalog, and the rows of these relations.
    case reach(frontier: String, version: Int64, relations: [RelationID])
    /// Makes pushes (records sent over HTTP) to these topics wait, or lets them go on if the list is empty. The
    /// frontier in the answer `granted` covers the earlier pushes.
    case holdPushes(holder: UInt64, topics: [String])
}

/// The answer to a ``WriteRequest``.
package enum WriteAnswer: Sendable, Equatable, Codable {
    /// The lock is granted. `frontier` covers all that earlier holders have written.
    case granted(ticket: UInt64, frontier: String)
    case deadlock
    case appended(result: AppendResult)
    case drawn(first: Int64)
    case reports(reports: [SourceReport])
    case yes
    case no
}

/// A request for the next numbers of a serial or identity column.
package struct NumberDraw: Sendable, Equatable, Codable {
    package var table: RelationID
    package var column: String
    /// How far the next number moves.
    package let span: Int64
    /// The first number, if none was drawn before.
    package var start: Int64?
    /// Whether ``start`` applies even if numbers were drawn before.
    package var restarts: Bool = false
    /// The difference between one number and the next. A restart skips numbers in multiples of it.
    package var step: Int64?

    package init(table: RelationID, column: String, span: Int64) {
        (self.table, self.column, self.span) = (table, column, span)
    }
}
