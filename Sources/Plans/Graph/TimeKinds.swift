// The settings that the SQL compiler stores in a plan for three operators that depend on time. `AsOf` joins each row
// with the partner that was valid at its time, such as an order with that moment's exchange rate. `Versions` gives such
// a join the history of a table with a primary key. `Gate` shows or hides rows as the *watermark* advances, which is
// the event time that a table's input has reached.
//
// The helpers at the end find the tables that a plan joins by the time at which their records were appended.

extension OperatorKind {
    /// Gives each left row the right row with the same keys whose time is nearest on one side of its own.
    ///
    /// Output: the left columns, then the right ones. A NULL key or time matches nothing.
    package struct AsOf: Hashable, Sendable, Codable {
        /// How the left time compares with that of its partner.
        package enum Comparison: String, Hashable, Sendable, Codable {
            case atOrAfter = ">="
            case after = ">"
            case atOrBefore = "<="
            case before = "<"

            package var looksBack: Bool { self == .atOrAfter || self == .after }
            package var isStrict: Bool { self == .after || self == .before }
        }

        package var leftKeys: [Int]
        package var rightKeys: [Int]
        package var leftTime: Int
        package var rightTime: Int
        package var comparison: Comparison
        /// A left row without a partner is shown with NULLs.
        package var isOuter: Bool
        /// Breaks ties between right rows with the same time: the last row in this order is the partner.
        package var tieBy: [SortKey] = []
        /// A left row comes only once its partner is final. So it is not kept.
        package var waits: Bool
        /// Set if both times are append times. No left row then waits: see ``Swift/Sequence/lookedUpTables``.
        package var isLookup: Bool?
        /// Set for a lookup between two tables that one connection captures.
        package var followsCommits: Bool?
        /// For such a lookup, the column of each side that numbers its transactions. Of the right rows with the left
        /// row's append time, those of later transactions do not count.
        package var leftCommit: Int?
        package var rightCommit: Int?
        /// When the partner of a left time is final. Only for a join that looks back.
        package var leftExpiry: Expiry?
        /// When no left row can come or go at a right time. Once both have passed, only the newest right row stays.
        package var rightExpiry: Expiry?

        package init(
            leftKeys: [Int], rightKeys: [Int], leftTime: Int, rightTime: Int, comparison: Comparison, isOuter: Bool,
            waits: Bool
        ) {
            (self.leftKeys, self.rightKeys, self.leftTime, self.rightTime) = (leftKeys, rightKeys, leftTime, rightTime)
            (self.comparison, self.isOuter, self.waits) = (comparison, isOuter, waits)
        }
    }

    /// Makes a version of each record of an upsert table, and of each row that a record deletes.
    ///
    /// Output: the source's columns, the time from which the version counts, and a boolean that is false for a
    /// deletion. That time is never more than the lateness behind the watermark, and no row is taken back.
    package struct Versions: Hashable, Sendable, Codable {
        package var key: [Int]
        package var newestBy: Int?
        /// nil if a version counts from its append time.
        package var time: TableSchema.EventTime?
        /// The number of the table's declared columns.
        package var width: Int
        /// Set if the versions of the first load, whose records have no watermark, count from the beginning of time.
        package var datesLoadBack: Bool?
        /// Set if the versions that are found when a source copies its table again count from the time at which the
        /// table became incomplete.
        package var datesCopiesBack: Bool?

        package init(key: [Int], newestBy: Int?, time: TableSchema.EventTime?, width: Int) {
            (self.key, self.newestBy, self.time, self.width) = (key, newestBy, time, width)
        }
    }

    /// A filter by the least watermark of some tables, as it is at the epoch's frontier.
    ///
    /// Input 0 has the rows. Input 1 has the rows of a ``OperatorKind/watermark(tables:)`` of all workers. A row's
    /// moment is the earliest of its `moments`. If one is NULL, the row is never shown.
    package struct Gate: Hashable, Sendable, Codable {
        package enum Kind: String, Hashable, Sendable, Codable {
            /// A row is shown from its moment on.
            case waits
            /// The same, and the planner has proved that the row is final then. No negative weight passes.
            case closes
            /// A row is shown until its moment.
            case keeps
        }

        /// The timestamp in `column` plus `offset` microseconds.
        package struct ShiftedTime: Hashable, Sendable, Codable {
            package var column: Int
            package var offset: Int64

            /// As in ``Expiry``.
            private var isDate: Bool?

            package init(column: Int, offset: Int64, isDate: Bool = false) {
                self.column = column
                self.offset = offset
                self.isDate = isDate ? true : nil
            }
        }

        package var kind: Kind
        package var moments: [ShiftedTime]

        package init(kind: Kind, moments: [ShiftedTime]) { (self.kind, self.moments) = (kind, moments) }
    }
}

extension OperatorKind {
    package var isLookup: Bool { if case .asOf(let join) = self { join.isLookup == true } else { false } }
}

extension Sequence<GraphNode> {
    /// The tables that these nodes join by append time. An event may be processed only together with all records that
    /// these tables had when the event was appended.
    package var lookedUpTables: Set<RelationID> { tables { $0.time == nil } }

    /// The ``lookedUpTables`` that come from the same database connection as the events. These events wait while the
    /// table is copied again.
    package var tablesLookedUpByCommits: Set<RelationID> { tables { $0.datesCopiesBack == true } }

    private func tables(withVersions fits: (OperatorKind.Versions) -> Bool) -> Set<RelationID> {
        var records: [OperatorID: RelationID] = [:]
        var tables: Set<RelationID> = []
        for node in self {
            switch node.kind {
            case .records(let table): records[node.id] = table
            case .exchange: records[node.id] = records[node.inputs[0]]
            case .versions(let own) where fits(own): records[node.inputs[0]].map { _ = tables.insert($0) }
            default: break
            }
        }
        return tables
    }
}

extension RelationID {
    /// A made-up table id. Its watermark is a time before which no record is appended any more. Operators use it only
    /// to drop old state.
    package static let appendTimes: RelationID = "_dataprism.appends"
}
