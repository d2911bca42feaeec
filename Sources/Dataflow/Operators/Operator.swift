/// The base class of the operators in a worker's graph, such as filters, joins and aggregates. An operator turns
/// changes of its inputs into changes of its output, so that a view is updated without being computed again.
///
/// The pipeline advances in steps, called *epochs*. In each epoch, the ``Worker`` (a thread that computes views) passes
/// batches of changed rows to ``process(_:port:emit:)``. Each row has a *weight*: +1 inserts it, and −1 retracts it.
/// When all inputs have reached the *barrier*, which ends their rows for the epoch, the worker calls ``flush(_:)``. An
/// operator may emit rows as they come, or wait for the flush and emit only its net change. Subclasses override what
/// they need.
///
/// After any barrier, the sum of all that an operator has emitted depends only on the sum of all that it has taken.
package class Operator {
    /// Receives the errors of failed rows, in the columns `rowErrorColumns` and with the weight of the failed row.
    var errors: (any RowOutput)?

    /// Holds back errors while operators work on partial rows, which lack the columns that an error must show. The
    /// operators that get the same partial rows share one such object.
    final class HeldErrors {
        /// While this is set, errors are only counted here.
        var count: Int?
    }

    final var heldErrors: HeldErrors?
    final var holdsErrors: Bool { heldErrors?.count != nil }
    /// For each output column, how much of it the downstream operators read.
    final var outputNeeds: [Need]? {
        didSet { isReadWhole = outputNeeds?.allSatisfy { $0 == .whole } ?? true }
    }
    private(set) final var isReadWhole: Bool = true
    /// The columns that the next output rows must have, or nil for all. Columns that only an error would show can be
    /// left out while errors are held back.
    final var presentNeeds: [Need]? { holdsErrors ? outputNeeds : visibleNeeds }
    /// The output columns that are read downstream or shown in an error, or nil for all.
    final var visibleNeeds: [Need]?

    /// Set when nobody needs the operator's rows any more. It may then stop within a batch, so it checks this between
    /// the parts of long work.
    var stop: StopFlag?

    /// For a join or an index, the side that is looked up in a table instead of being stored. Set it between two
    /// epochs.
    var lookup: TableLookup?

    /// Set if a new version of a view has taken over this operator, and reads newer versions of its tables. The
    /// operator's expiry rules still name the old tables, so this maps each of them to its present version.
    final var presentTables: [RelationID: RelationID]?

    /// Takes a batch on input `port`. `emit` passes batches on at once, in order.
    func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        preconditionFailure("\(Self.self) takes no input")
    }

    /// Takes rows that belong to this worker. Only an exchange gets this call.
    func receive(_ delta: Delta, emit: (Delta) -> Void) { emit(delta) }

    /// Emits the changes that were held back. Called when all inputs have reached the barrier.
    func flush(_ emit: (Delta) -> Void) {}

    /// Whether ``flush(_:)`` may have anything to do.
    var needsFlush: Bool { true }

    /// If the next flush will emit only updates, the columns that these change. Read it before ``flushParts(_:)``.
    var changedColumns: ColumnSet { .all }

    /// Whether the subclass implements ``flushParts(_:)``.
    var flushesParts: Bool { false }

    /// Flushes in batches. For each batch, `body` gets a function that builds the rows with the needed columns, or with
    /// all.
    func flushParts(_ body: ((_ needs: [Need]?) -> Delta) -> Void) {
        preconditionFailure("\(Self.self) flushes whole rows")
    }

    /// Called when an epoch reaches the operator. `watermarks` are the tables' watermarks after the previous epoch.
    func beginEpoch(watermarks: [RelationID: Int64]) {}

    /// Tells the operator the clock at the frontier of the epoch that begins, if there is one. Called before
    /// ``beginEpoch(watermarks:)``.
    func advance(clock: Int64) {}

    /// Moves the state to disk, between two epochs. Returns false if a ``ColdOperator`` must replace the operator
    /// instead.
    func spill(to disk: ColdDisk) -> Bool { false }

    /// The number of keys or rows in the operator's state.
    var stateEntries: Int { 0 }

    /// The memory that the operator's state takes.
    var stateBytes: Int { 0 }

    /// The size of the state's files. nil unless the state has moved to disk.
    var diskBytes: Int? { nil }

    /// The state that is kept from epoch to epoch. Read it between two epochs. The number of tables never changes.
    var tables: [StateTable] { [] }

    /// Restores saved rows to the state. Their output was emitted when they first arrived, so only the listeners get
    /// it.
    func takeBack(_ rows: Delta) {
        process(rows, port: 0) { _ in }
        flush { changes in for listener in listeners { listener(changes) } }
    }

    /// Whether the operator's only table holds exactly the rows that it has emitted and not retracted; see
    /// ``DerivedView``.
    var showsWhatItReads: Bool { false }

    /// Emits all the operator's output rows again, if it keeps them all. Call it between two epochs.
    func showAll(_ emit: (Delta) -> Void) {}

    /// The listeners receive the output for the rows that are read from a snapshot.
    final var listeners: [(Delta) -> Void] = []

    /// Ends an epoch that will never be complete. Every key that the epoch has touched will be dropped: see
    /// ``StateUndo``.
    func abandonEpoch() { flush { _ in } }

    /// Reports the failed rows of a batch, as text, with their weights.
    final func report(_ failures: [RowError], of delta: Delta) {
        // A row whose evaluation was cancelled midway has not failed.
        guard let errors, !failures.isEmpty, stop?.isSet != true else { return }
        if let heldErrors, let count = heldErrors.count { return heldErrors.count = count + failures.count }
        let (codes, messages, inputs) = (
            ColumnBuilder(type: .text), ColumnBuilder(type: .text), ColumnBuilder(type: .text)
        )
        let weights = ColumnBuilder(type: .bigint)
        var text: [UInt8] = []
        for failure in failures {
            codes.append(failure.code.text)
            messages.append(failure.message)
            text.removeAll(keepingCapacity: true)
            RowText.append(delta.columns, row: failure.row, to: &text)
            text.withUnsafeBufferPointer { inputs.append(utf8: $0) }
            weights.append(delta.weight(at: failure.row))
        }
        errors.consume(
            Delta(
                columns: [codes.finish(), messages.finish(), inputs.finish()], weights: weights.finish(),
                count: failures.count))
    }

    /// Ends the operator's work if the batch has retractions and one of these plug-in functions was found to be impure.
    /// Call it after the functions have computed the rows. Returns whether the work has ended.
    final func refusesRetractions(in delta: Delta, calling plugins: [String]) -> Bool {
        guard !plugins.isEmpty, delta.weights?.withValues(as: Int64.self, { $0.contains { $0 < 0 } }) == true,
            case let impure = plugins.filter({ PluginPurity.finding(of: $0) != nil }), !impure.isEmpty
        else { return false }
        return stop?.end(because: PluginPurity.refusal(of: impure)) == true
    }

    /// Returns the timestamp up to which state can be dropped, or nil if none can. A row whose time is the watermark
    /// less the lateness is still accepted, so the limit is below that time.
    static func expiryLimit(_ expiry: Expiry?, _ watermarks: [RelationID: Int64]) -> Int64? {
        guard let expiry, !expiry.sources.isEmpty else { return nil }
        var watermark = Int64.max
        for source in expiry.sources {
            guard let mark = watermarks[source] else { return nil }
            watermark = min(watermark, mark)
        }
        let (limit, overflow) = watermark.subtractingReportingOverflow(expiry.offset)
        return overflow || limit == .min ? nil : limit - 1
    }
}

extension Delta {
    /// Returns a copy of a range of consecutive rows.
    func neighbours(_ rows: Range<Int>) -> Delta {
        Delta(columns: columns.map { $0.neighbours(rows) }, weights: weights?.neighbours(rows), count: rows.count)
    }
}

extension Column {
    fileprivate func neighbours(_ rows: Range<Int>) -> Column {
        func copy(_ source: UnsafeRawPointer, _ size: Int) -> ColumnBuffer {
            let buffer: ColumnBuffer = ColumnBuffer(capacity: size)
            buffer.base.copyMemory(from: source, byteCount: size)
            return buffer
        }
        let (first, count): (Int, Int) = (rows.lowerBound, rows.count)
        let valid: Validity? = validity.map { all in Validity(count: count) { all.isValid(first &+ $0) } }
        guard type.storage == .bytes else {
            return withExtendedLifetime(self) {
                let part: ColumnBuffer = copy(values.base + first * type.storage.stride, count * type.storage.stride)
                let column: Column = Column(type: type, count: count, validity: valid, values: part, bytes: nil)
                return wides == nil ? column : column.owningWides()
            }
        }
        return withText { offsets, source in
            let (start, ends): (UInt32, ColumnBuffer) = (offsets[first], ColumnBuffer(capacity: 4 * (count + 1)))
            let target: UnsafeMutablePointer<UInt32> = ends.base.assumingMemoryBound(to: UInt32.self)
            for row in 0..<count + 1 { target[row] = offsets[first &+ row] &- start }
            return Column(
                type: type, count: count, validity: valid, values: ends,
                bytes: copy(source + Int(start), Int(target[count])))
        }
    }
}

extension [Expression] {
    /// The keys of the plug-in functions that the expressions call.
    package var plugins: [String] {
        var found: Set<String> = []
        var open: [Expression] = self
        while let part: Expression = open.popLast() {
            if case .call(let key, _, _) = part, key.hasPrefix(PluginSignature.keyPrefix) { found.insert(key) }
            open += part.children
        }
        return found.sorted()
    }
}
