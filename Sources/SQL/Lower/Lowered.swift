package import Dataflow

/// *Lowering* is the compiler's last stage, which turns a query plan into dataflow operators. This type is the result
/// for one part of the plan: the operator that gives its rows, and the facts known about these rows, such as which
/// worker thread has which row, whether rows are only ever added, and which columns carry event time. ``Lowering`` uses
/// the facts to avoid moving rows between workers, and to let operators delete old state.
///
/// A *proof* here is an ``EventTimeColumn``: the guarantee that rows with an old value in that column no longer change
/// once the watermark has passed that value.
struct Lowered {
    /// Which workers have the rows.
    enum Placement: Equatable {
        case anywhere
        /// The rows are placed by the vnode of some columns. Each list describes the same placement, in the order in
        /// which the columns are hashed.
        case keyed([[Int]])
        case oneWorker
    }

    var id: OperatorID
    var types: [DataType]
    var names: [String]
    var isNullable: [Bool]
    var placement = Placement.anywhere
    /// Whether rows are only added, so that no weight is negative.
    var isAppendOnly: Bool
    /// Columns whose values show what can still come. See ``EventTimeColumn``.
    var eventTimes: [EventTimeColumn]
    /// The event-time columns that are bounds of windows. They have few distinct values.
    var windowBounds: Set<Int> = []
    /// Sets of columns that identify a row.
    var keys: [[Int]]
    /// Set if the rows are complete sessions.
    var sessions: Sessions?
    /// Set if the node `id` leaves out the columns that say on which worker its rows are. It holds for that node alone.
    /// `keep` gives the same rows with these columns.
    var unplaced: (id: OperatorID, keep: () -> (rows: Lowered, place: [Int]))?

    /// Where the sessions of the rows are. A session gets no more changes once the last of its times is past the
    /// expiry.
    struct Sessions: Equatable {
        var partitionBy: [Int]
        /// The column with the sessions' starts.
        var start: Int
        var time: Int
        var expiry: Expiry

        /// Returns the sessions after columns have moved. nil if one of their columns is lost.
        func moved(_ place: (Int) -> Int?) -> Sessions? {
            let partition = partitionBy.compactMap(place)
            guard partition.count == partitionBy.count, let start = place(start), let time = place(time) else {
                return nil
            }
            return Sessions(partitionBy: partition, start: start, time: time, expiry: expiry)
        }
    }

    func proof(of column: Int) -> EventTimeColumn? { eventTimes.first { $0.column == column } }

    /// Returns the proof that a timestamp column carries event time, or nil for a date. A date ends only the state that
    /// has the date in its key.
    func eventTime(_ column: Int) -> EventTimeColumn? { types[column] == .date ? nil : proof(of: column) }

    var storedEventTimes: [EventTimeColumn] {
        eventTimes.map { proof in
            var stored: EventTimeColumn = proof
            stored.isDate = types[proof.column] == .date ? true : nil
            return stored
        }
    }

    /// When the state of groups by these columns can be deleted: when the first of them with a proof has passed.
    func expiry(of columns: [Int]) -> Expiry? {
        guard let proof = columns.compactMap(eventTime).first ?? columns.compactMap(proof).first else { return nil }
        return Expiry(
            column: proof.column, offset: proof.offset, sources: proof.sources, isDate: types[proof.column] == .date)
    }

    /// Returns the proofs that still hold after a step, such as a ranking, in which a row affects only rows of its own
    /// partition that do not come before it in `order`.
    func times(per partition: [Int], lookingBackBy order: [SortKey]) -> (
        eventTimes: [EventTimeColumn], windowBounds: Set<Int>
    ) {
        let kept: [Int] =
            partition
            + order.drop { partition.contains($0.column) }.prefix(1).filter { !$0.descending && !$0.nullsFirst }.map(
                \.column)
        return (eventTimes.filter { kept.contains($0.column) }, windowBounds.intersection(kept))
    }

    /// Whether rows with equal values in `columns` are on the same worker.
    func isPlaced(by columns: [Int]) -> Bool {
        switch placement {
        case .anywhere: false
        case .oneWorker: true
        case .keyed(let lists): lists.contains { Set($0).isSubset(of: columns) }
        }
    }

    /// The smallest key. If there are several, the first.
    var bestKey: [Int]? {
        keys.enumerated().min { ($0.element.count, $0.offset) < ($1.element.count, $1.offset) }?.element
    }

    /// The facts after columns have moved. `place` says where each column went. Facts about lost columns are dropped.
    func moved(_ place: (Int) -> Int?) -> (
        placement: Placement, keys: [[Int]], eventTimes: [EventTimeColumn], windowBounds: Set<Int>
    ) {
        func list(_ columns: [Int]) -> [Int]? {
            let moved = columns.compactMap(place)
            return moved.count == columns.count ? moved : nil
        }
        var placement = placement
        if case .keyed(let lists) = placement {
            let kept = lists.compactMap(list)
            placement = kept.isEmpty ? .anywhere : .keyed(kept)
        }
        let times = eventTimes.compactMap { time in
            place(time.column).map { EventTimeColumn(column: $0, offset: time.offset, sources: time.sources) }
        }
        return (placement, keys.compactMap(list), times, Set(windowBounds.compactMap(place)))
    }
}

/// What the planner has proved of an operator's rows. Tests check it on the rows that flow.
package struct RowClaims: Sendable {
    package let keys: [[Int]]
    package let isAppendOnly: Bool
    package let isNullable: [Bool]
    package let eventTimes: [EventTimeColumn]

    init(_ rows: Lowered) {
        keys = rows.keys
        isAppendOnly = rows.isAppendOnly
        isNullable = rows.isNullable
        eventTimes = rows.eventTimes
    }
}

extension SQLCompiler {
    /// Returns the claims about the operators that `CREATE MATERIALIZED VIEW` gives. Empty for other statements.
    package static func claims(of statement: ParsedStatement, catalog: Catalog) throws(Failure) -> [OperatorID:
        RowClaims]
    {
        guard case .createView(let view) = statement.syntax, view.isMaterialized else { return [:] }
        return try DeepStack.run { () throws(Failure) in
            try ViewBinder.bind(view, statement.text, catalog: catalog).1.claims
        }
    }
}
