// The SQL compiler turns a query into a graph of operators, which is stored and which worker threads run. This file has
// the settings of four operators: `Expand` for functions that return rows, such as `unnest`; `Session` for session
// windows; `Over` for window functions, with their calls and frames; and `Temporal` for filters that compare with the
// clock, such as `WHERE time > now() - interval '1 hour'`.

extension OperatorKind {
    /// Makes rows from each input row with set-returning functions. Each output row has the weight of its input row (+1
    /// for an insertion, −1 for a removal).
    ///
    /// Output: the input's columns, then those of each function, then, if `hasOrdinality`, the row's number as bigint,
    /// from 1 for each input row. Several functions run in step: their i-th rows form one row, with NULL where a
    /// function has fewer.
    package struct Expand: Hashable, Sendable, Codable {
        package var functions: [Call]
        /// An input row that gives no rows appears once, with NULLs.
        package var keepsEmpty: Bool
        package var hasOrdinality: Bool
        /// If set, rows that fall into the same windows may be combined first.
        package var panes: Panes?
        /// nil if the rows for which a function fails are dead letters.
        package var failedRows: FailedRows?

        /// What else can become of the rows for which a function fails.
        package enum FailedRows: String, Hashable, Sendable, Codable {
            /// They give no rows.
            case dropped
            /// They appear once, with NULLs, and all other rows give nothing.
            case only
        }

        /// The planner has proved that only the time rounded down to a multiple of `step` matters, and that the other
        /// columns are read as `combine` says.
        package struct Panes: Hashable, Sendable, Codable {
            /// A timestamp column of the input.
            package var time: Int
            /// The step in microseconds.
            package var step: Int64
            package var combine: Combine

            package init(time: Int, step: Int64, combine: Combine) {
                self.time = time
                self.step = step
                self.combine = combine
            }
        }

        /// A ``TableFunction`` by its key, with its arguments over the input's columns.
        package struct Call: Hashable, Sendable, Codable {
            package var key: String
            package var arguments: [Expression]
            /// The types of its columns.
            package var types: [DataType]

            package init(key: String, arguments: [Expression], types: [DataType]) {
                self.key = key
                self.arguments = arguments
                self.types = types
            }
        }

        package init(functions: [Call], keepsEmpty: Bool = false, hasOrdinality: Bool = false) {
            self.functions = functions
            self.keepsEmpty = keepsEmpty
            self.hasOrdinality = hasOrdinality
        }
    }

    /// Session windows: rows of a partition whose times are no further apart than the gap form one session.
    ///
    /// Output: the input's columns, the time of the session's first row and, if `emitsEnd`, that of its last row plus
    /// the gap. A row without a time is in no session, so both are NULL.
    package struct Session: Hashable, Sendable, Codable {
        package var partitionBy: [Int]
        /// A timestamp column.
        package var time: Int
        /// Set if a row stands for several rows of one session: the column of their last time. `time` then has the
        /// first.
        package var until: Int?
        /// Microseconds, more than zero.
        package var gap: Int64
        package var emitsEnd: Bool
        /// Applies to the time column; its offset is at least the gap plus the lateness.
        package var expiry: Expiry?

        package init(
            partitionBy: [Int], time: Int, until: Int? = nil, gap: Int64, emitsEnd: Bool, expiry: Expiry? = nil
        ) {
            self.partitionBy = partitionBy
            self.time = time
            self.until = until
            self.gap = gap
            self.emitsEnd = emitsEnd
            self.expiry = expiry
        }
    }

    /// Window functions: for each row of a partition, in order, results over its neighbours.
    ///
    /// The sort keys give the order. Rows that are equal by them are peers; `tieBy` orders these, then all columns from
    /// left to right. Output: the input's columns, then one per call.
    package struct Over: Hashable, Sendable, Codable {
        package var partitionBy: [Int]
        package var orderBy: [SortKey]
        /// nil if all columns decide; empty if no call depends on the order of peers.
        package var tieBy: [SortKey]?
        package var calls: [OverCall]
        /// The expiry of a column of the partition key. When it passes, the whole partition is deleted.
        package var expiry: Expiry?
        /// The expiry of the first sort key, if the calls have a ``reach``. Rows that no change can need any more are
        /// deleted.
        package var rowExpiry: Expiry?

        package var anyExpiry: Expiry? { expiry ?? rowExpiry }

        package init(
            partitionBy: [Int], orderBy: [SortKey], tieBy: [SortKey]? = nil, calls: [OverCall], expiry: Expiry? = nil
        ) {
            self.partitionBy = partitionBy
            self.orderBy = orderBy
            self.tieBy = tieBy
            self.calls = calls
            self.expiry = expiry
        }

        /// The columns that the operator itself reads.
        package var columnsRead: Set<Int> {
            Set(partitionBy + (orderBy + (tieBy ?? [])).map(\.column)).union(calls.flatMap(\.columnsRead))
        }
    }

    /// A filter by the clock: a row is visible from its last `from` until its first `until`, both of which are clock
    /// times.
    ///
    /// Input 0 has the rows, which pass with all their columns. A NULL bound means never.
    package struct Temporal: Hashable, Sendable, Codable {
        package var bounds: [Bound]

        /// One bound: the timestamp in `column` plus `offset` microseconds.
        package struct Bound: Hashable, Sendable, Codable {
            package enum Kind: String, Hashable, Sendable, Codable {
                /// Visible once the clock is at or after the time.
                case from
                /// Visible once the clock is after the time.
                case after
                /// Visible while the clock is before the time.
                case before
                /// Visible while the clock is at or before the time.
                case until
            }

            package var kind: Kind
            package var column: Int
            package var offset: Int64

            package init(kind: Kind, column: Int, offset: Int64) {
                self.kind = kind
                self.column = column
                self.offset = offset
            }
        }

        package init(bounds: [Bound]) { self.bounds = bounds }
    }
}

/// One window function of an ``OperatorKind/Over``.
package struct OverCall: Hashable, Sendable, Codable {
    package enum Function: Hashable, Sendable, Codable {
        case rowNumber, rank, denseRank, percentRank, cumeDist
        /// The first argument has the number of buckets.
        case ntile
        /// The arguments are the value, the distance (integer) and the default for rows outside of the partition.
        case lag, lead
        case firstValue, lastValue
        /// The second argument is the position (integer).
        case nthValue
        /// An aggregate over the frame; its arguments and filter are columns of the input.
        case aggregate(AggregateCall)
    }

    package var function: Function
    /// The input columns that are the call's arguments.
    package var arguments: [Int]
    package var frame: WindowFrame
    package var type: DataType
    /// `IGNORE NULLS`; nil for no.
    package var ignoresNulls: Bool?
    /// The distance of `lag` or `lead`, if that is a constant and not negative.
    package var distance: Int?

    package init(function: Function, arguments: [Int], frame: WindowFrame, type: DataType) {
        self.function = function
        self.arguments = arguments
        self.frame = frame
        self.type = type
    }

    /// The columns that the call reads.
    package var columnsRead: Set<Int> {
        var columns = Set(arguments)
        if case .aggregate(let call) = function { columns.formUnion(call.columnsRead) }
        return columns
    }

    /// The same call with its columns renumbered.
    package func mappingColumns(_ number: (Int) -> Int) -> OverCall {
        var call = self
        call.arguments = arguments.map(number)
        if case .aggregate(let aggregate) = function { call.function = .aggregate(aggregate.mappingColumns(number)) }
        return call
    }
}

/// The rows around the current one that a window function sees.
package struct WindowFrame: Hashable, Sendable, Codable {
    package enum Unit: String, Hashable, Sendable, Codable { case rows, range, groups }

    package enum Bound: Hashable, Sendable, Codable {
        case unboundedPreceding
        case preceding(Datum)
        case currentRow
        case following(Datum)
        case unboundedFollowing
    }

    package enum Exclusion: String, Hashable, Sendable, Codable { case none, currentRow, group, ties }

    package var unit: Unit
    package var start: Bound
    package var end: Bound
    package var exclusion: Exclusion
    /// The time zone whose days and months the bounds count. nil for UTC.
    package var zone: String?

    package init(unit: Unit, start: Bound, end: Bound, exclusion: Exclusion = .none) {
        self.unit = unit
        self.start = start
        self.end = end
        self.exclusion = exclusion
    }

    /// SQL's default frame: up to the row's last peer.
    package static let standard = WindowFrame(unit: .range, start: .unboundedPreceding, end: .currentRow)
}
