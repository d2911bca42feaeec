package import Dataflow
package import Log
internal import SQL

/// The outcome of one statement, independent of the protocol. Each protocol turns it into its own messages.
package struct StatementResult: Sendable {
    package enum Effect: Sendable {
        case created(Relation.Kind)
        /// Relations were dropped, with everything that depended on them. Dependents come first.
        case dropped([String])
        /// This many rows were inserted.
        case inserted(Int)
        /// Another statement has written this many rows. The text is its tag: `UPDATE`, `DELETE`, `COPY`, or `SELECT`
        /// for CREATE TABLE AS.
        case wrote(String, Int)
        /// There was nothing to do, because the relation existed already or was missing. The notice says which.
        case skipped
        /// The rows of a SELECT, EXPLAIN or SHOW.
        case rows(Rows, of: Query)
        /// Any other statement, by its name: `BEGIN`, `SET`, `ALTER SINK` and so on.
        case session(String)
    }

    package enum Query: String, Sendable { case select = "SELECT", explain = "EXPLAIN", show = "SHOW" }

    package var effect: Effect
    package var notice: String?
    /// The zone in which its rows show their times. nil for UTC.
    package var zone: TimeZone?
    /// The rows of RETURNING.
    var returned: Rows?
    /// The epoch of the rows. nil if nothing was read.
    package var epoch: Epoch?
    /// The log offsets that cover everything that was read or written.
    package var frontier: Frontier?
    /// After a commit, one point of the log that covers all records of the transaction.
    package var point: Frontier?
    /// Stopped tables that the rows depend on. The rows show their last known state.
    package var stoppedTables: [String] = []
    /// The ``stoppedTables`` that are stale only until their source has loaded or copied them.
    package var loadingTables: [String] = []

    package init(_ effect: Effect, notice: String? = nil) {
        self.effect = effect
        self.notice = notice
    }

    /// The rows of a query, or of RETURNING.
    package var rows: Rows? {
        if case .rows(let rows, _) = effect { return rows }
        return returned
    }
}

extension Relation.Kind {
    /// The kind of relation as CREATE and DROP statements name it.
    package var statementName: String {
        word.uppercased()
    }
}

extension Relation {
    /// The result of the relation's CREATE statement.
    var creation: StatementResult.Effect {
        switch kind {
        case .table, .materializedView, .view, .sink: .created(kind)
        case .alert, .recordedFunction, .expectation, .function, .type, .sequence:
            .session("CREATE \(kind.statementName)")
        }
    }
}

extension StatementResult.Effect {
    package static func shown(_ columns: [(name: String, type: DataType)], _ rows: [[Datum]]) -> Self {
        .rows(Rows(columns.map { ColumnSchema(name: $0.name, type: $0.type) }, rows), of: .show)
    }
}
