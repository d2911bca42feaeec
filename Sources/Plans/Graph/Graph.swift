// The dataflow graph: the stored plan that the SQL compiler produces and that worker threads run. A graph is a list of
// nodes (operators, not machines), and `OperatorKind` says what each node does. The parameters of the larger operators
// are in neighbouring files.
//
// Operators pass changes to each other as rows with a *weight*: +1 adds a row, and −1 retracts it. The whole graph
// advances in numbered steps, called *epochs*. A table's *watermark* is the event time that its input has reached.

/// The number of an operator in a deployment. It is never reused or changed.
package struct OperatorID: RawRepresentable, Hashable, Sendable, Codable, Comparable {
    package var rawValue: Int

    package init(rawValue: Int) { self.rawValue = rawValue }

    package init(_ rawValue: Int) { self.rawValue = rawValue }

    package static func < (first: OperatorID, second: OperatorID) -> Bool { first.rawValue < second.rawValue }
}

/// A dataflow graph: what the SQL compiler makes of a pipeline, once, and workers execute.
///
/// `nodes` is in topological order: inputs come before their consumers. A graph that is added to a deployment may name
/// inputs deployed earlier.
package struct Graph: Hashable, Sendable, Codable {
    package var nodes: [GraphNode]

    package init(nodes: [GraphNode] = []) { self.nodes = nodes }
}

/// One operator of a graph.
package struct GraphNode: Hashable, Sendable, Codable {
    package var id: OperatorID
    package var kind: OperatorKind
    package var inputs: [OperatorID]
    /// The types of the output columns.
    package var types: [DataType]
    /// The relation (view, sink or table) that the node was made for. The node's row errors go to its dead letters.
    package var owner: RelationID

    package init(id: OperatorID, kind: OperatorKind, inputs: [OperatorID], types: [DataType], owner: RelationID) {
        self.id = id
        self.kind = kind
        self.inputs = inputs
        self.types = types
        self.owner = owner
    }
}

/// What a node does. Column numbers refer to its input; for a join, to the named side.
package indirect enum OperatorKind: Hashable, Sendable, Codable {
    /// The accepted records of a table. The columns are ``TableSchema/sourceColumns``: the declared ones, then
    /// `_partition` (integer), `_offset` (bigint), `_append_time` (timestamp) and, for some tables, the place in the
    /// request (integer). A tombstone of an upsert table is a row of weight −1 with its key columns set. See
    /// ``UpsertWeight`` for its other changes.
    case source(table: RelationID)
    /// The rows of a materialised view or table at the query's epoch; only in ad-hoc queries.
    case scan(relation: RelationID)
    /// Constant rows; only in ad-hoc queries and for `SELECT` without `FROM`.
    case values([[Datum]])
    /// Rows where the expression is true.
    case filter(Expression)
    /// One output column per expression.
    case project([Expression])
    /// All rows of all inputs, which have the same types.
    case unionAll
    /// The latest row per key: +1 replaces the key's row, −1 removes it. The rows of a key come in the order of
    /// arrival. With `newestBy`, a row does not replace one that has a greater value in that column.
    case upsert(key: [Int], newestBy: Int? = nil)
    case join(Join)
    /// Keeps rows by these columns for ``lookup(_:)``, and passes none on.
    case index(key: [Int])
    case lookup(Lookup)
    /// The changes of a join of many inputs: the sum of one path of lookups for each. In a first epoch, the first path
    /// gives all rows.
    case paths
    case recursion(Recursion)
    case aggregate(Aggregate)
    case topN(TopN)
    /// Rows that functions make of each input row.
    case expand(Expand)
    /// The session window that each row belongs to.
    case session(Session)
    /// What a processor of a plug-in makes of the rows of each key.
    case process(Process)
    /// Results over the rows around each row.
    case over(Over)
    /// Rows that are visible at the time of the clock.
    case temporal(Temporal)
    case asOf(AsOf)
    /// The rows of its input, which is the source of an upsert table, with a last bigint: the watermark of the record's
    /// partition just before it.
    case records(table: RelationID)
    /// The versions that ``records(table:)`` make of their keys.
    case versions(Versions)
    /// In every epoch, how far the worker has read these tables: a row with a bigint for each. Only for a gate.
    case watermark(tables: [RelationID])
    /// Rows that are visible at the watermark of some tables.
    case gate(Gate)
    /// Sends each row to the worker that owns the vnode of its key columns; without columns, one worker owns all rows.
    /// With `combine`, rows of frequent keys are combined first.
    case exchange(key: [Int], combine: Combine? = nil)
    /// Sends every row to every worker.
    case broadcast
    /// Repeats each row as many times as its bigint column `count` says, which is never NULL. The output
    /// has no such column.
    case repeated(count: Int)
    /// The rows of a materialised view, kept in view shards. They also pass on to the views built on it.
    case view(View)
    /// Hands the rows to an output of the sink's connector.
    case sink(Sink)

    /// Grouping. Output: the group columns, then one column per call. Without calls it is `DISTINCT`. With calls but
    /// without group columns there is always exactly one output row.
    package struct Aggregate: Hashable, Sendable, Codable {
        package var groupBy: [Int]
        package var calls: [AggregateCall]
        /// The planner has proved that no weight is ever negative.
        package var inputIsAppendOnly: Bool
        /// Refers to the input's columns; its column is one of `groupBy`.
        package var expiry: Expiry?
        /// Refers to the results: its column is the number of a call that gives a timestamp.
        package var resultExpiry: Expiry?
        /// Set if each worker groups its own rows, which may be retracted. The rows are distributed by the vnode of
        /// these columns, and groups of different vnodes are kept apart, so that a group can move with its rows.
        package var apart: [Int]?

        package init(
            groupBy: [Int], calls: [AggregateCall], inputIsAppendOnly: Bool, expiry: Expiry? = nil,
            resultExpiry: Expiry? = nil, apart: [Int]? = nil
        ) {
            self.apart = apart
            self.groupBy = groupBy
            self.calls = calls
            self.inputIsAppendOnly = inputIsAppendOnly
            self.expiry = expiry
            self.resultExpiry = resultExpiry
        }
    }

    /// How an exchange may combine rows, since only certain aggregates read them.
    package struct Combine: Hashable, Sendable, Codable {
        /// The role of each column as older versions of Dataprism read it. Those do not combine numerics and doubles.
        package var roles: [Role]
        /// The roles with numerics and doubles combined too. nil if they equal `roles`.
        private var withFractions: [Role]?

        package enum Role: String, Hashable, Sendable, Codable {
            /// Only rows with the same value may be combined.
            case kept
            /// Nothing reads the column.
            case ignored
            /// Only whether it is NULL matters.
            case presence
            /// A number of which only sums matter, and whether it is NULL.
            case sum
            /// A number or a time of which only the least or greatest value matters, and whose rows are never
            /// retracted.
            case least, greatest
        }

        package init(roles: [Role], types: [DataType] = []) {
            self.roles = roles
            for column in types.indices
            where [.numeric, .double].contains(types[column]) && [.sum, .least, .greatest].contains(roles[column]) {
                self.roles[column] = .kept
                withFractions = roles
            }
        }

        package func role(of column: Int) -> Role { (withFractions ?? roles)[column] }
    }

    /// The rows of each partition numbered up to `limit`, in order. Ties are broken by all columns, from left to right,
    /// ascending. Output: the input's columns, then, if `emitsRowNumber`, the number as bigint from 1.
    package struct TopN: Hashable, Sendable, Codable {
        package var partitionBy: [Int]
        package var orderBy: [SortKey]
        package var limit: Int
        package var ranking: Ranking
        package var emitsRowNumber: Bool
        package var inputIsAppendOnly: Bool
        package var expiry: Expiry?

        /// How rows are numbered: one by one, or with one number for rows that the order leaves equal: the number of
        /// rows before them plus one (rank), or of different values (dense rank).
        package enum Ranking: String, Hashable, Sendable, Codable {
            case rowNumber, rank, denseRank
        }

        package init(
            partitionBy: [Int], orderBy: [SortKey], limit: Int, ranking: Ranking = .rowNumber, emitsRowNumber: Bool,
            inputIsAppendOnly: Bool, expiry: Expiry? = nil
        ) {
            self.ranking = ranking
            self.partitionBy = partitionBy
            self.orderBy = orderBy
            self.limit = limit
            self.emitsRowNumber = emitsRowNumber
            self.inputIsAppendOnly = inputIsAppendOnly
            self.expiry = expiry
        }
    }

    package struct View: Hashable, Sendable, Codable {
        package var id: RelationID
        /// Columns that identify a row (a unique key that the planner has proved); empty if none is known.
        package var key: [Int]
        /// nil if no dead letter holds the view as a whole.
        package var failureHold: FailureHold?

        private enum CodingKeys: String, CodingKey {
            case id = "name"
            case key, failureHold
        }

        package init(id: RelationID, key: [Int]) {
            self.id = id
            self.key = key
        }
    }

    package struct Sink: Hashable, Sendable, Codable {
        package var id: RelationID
        package var connector: String
        package var options: [String: String]
        /// Set if it takes dead letters instead of the rows of its inputs. Its node has their types.
        package var deadLetters: DeadLetters?
        /// The columns that the sink had with former inputs, the oldest first. nil if its columns have never changed.
        package var shapes: [SinkShape]?
        /// true if its rows end with ``SinkShape/places``, and leave in that order. Otherwise nil.
        package var isOrdered: Bool?
        /// nil if no dead letter holds the sink as a whole.
        package var failureHold: FailureHold?

        /// Whether each node writes its own rows. An exchange before the sink then brings those of one key together.
        package var hasTasks: Bool { deadLetters == nil && Int(options["tasks"] ?? "") ?? 1 > 1 }

        package enum DeadLetters: String, Hashable, Sendable, Codable {
            /// The sink takes the records that its inputs, which are sources, refuse.
            case ofTable
            /// The sink takes the row errors of the operators before it, which compute the same as the operators of a
            /// view.
            case ofView
        }

        private enum CodingKeys: String, CodingKey {
            case id = "name"
            case connector, options, deadLetters, shapes, isOrdered, failureHold
        }

        package init(id: RelationID, connector: String, options: [String: String]) {
            self.id = id
            self.connector = connector
            self.options = options
        }
    }
}

/// One column of an order, with its direction and the position of NULLs.
package struct SortKey: Hashable, Sendable, Codable {
    package var column: Int
    package var descending: Bool
    package var nullsFirst: Bool
    /// Set for the only key of an index for `@@`.
    package var words: Words?

    /// Where the words come from: a `tsvector`, or a text in this language.
    package enum Words: String, Sendable, Codable { case stored, english, simple }

    package init(column: Int, descending: Bool, nullsFirst: Bool) {
        self.column = column
        self.descending = descending
        self.nullsFirst = nullsFirst
    }
}

/// The planner's proof that state can be dropped: an entry may go once the watermarks of all named sources have reached
/// the value in `column` (a timestamp of the operator's input) plus `offset`.
package struct Expiry: Hashable, Sendable, Codable {
    package var column: Int
    /// Microseconds: the allowed lateness, plus the window's length if `column` is the start of a window.
    package var offset: Int64
    /// The tables whose watermarks count: the least of them decides.
    package var sources: [RelationID]
    /// A date counts as its midnight. Older nodes cannot do that, and refuse a plan with this mark.
    private var isDate: Bool?

    package init(column: Int, offset: Int64, sources: [RelationID], isDate: Bool = false) {
        self.isDate = isDate ? true : nil
        self.column = column
        self.offset = offset
        self.sources = sources
    }
}
