// Lets a new view start from the rows that running operators already keep, instead of replaying the log. The new view
// is built in a separate dataflow, a *backfill*. An *import* feeds that backfill with a running operator's present
// rows, and then with the changes of each later epoch, until it has caught up. `ImportPlan` chooses the imports.

/// The queue of one import: first all rows that the running operator has so far, and then the changes of each epoch.
package final class ImportedRows {
    /// The epoch of the changes that are arriving now.
    package var epoch: Int64 = .min
    /// The bytes of the changes that wait.
    package private(set) var backlogBytes: Int = 0
    /// Whether the operator keeps its rows on disk.
    package fileprivate(set) var isCold: Bool = false
    /// The node whose output is imported.
    fileprivate weak var source: Worker.Node?
    private var waiting: [(epoch: Int64, rows: Delta?)] = []
    /// Reads the rows of a table lazily, when they are pushed.
    fileprivate var table: TableCursor?
    /// The number of rows that `table` had.
    package fileprivate(set) var tableRows: Int = 0
    private var taken: Int = 0
    private var isTableRead: Bool = false
    /// Whether the rows that were passed on are saved in checkpoints, from which an interrupted backfill continues. The
    /// continued backfill then passes on only what differs from the saved rows.
    package var isSaved: Bool = false {
        didSet { if !isSaved { unsaved = [] } }
    }
    /// The rows that were passed on since the last checkpoint, without the table's rows.
    private var unsaved: [Delta] = []
    /// While a checkpoint is read, this has its rows, unless `table` takes them. Afterwards it has the changes that
    /// must be pushed first to bring these rows up to date.
    private var earlier: [Delta] = []

    func add(_ rows: Delta) {
        guard rows.count > 0 else { return }
        if epoch > .min { backlogBytes += rows.byteCount }
        waiting.append((epoch, rows))
    }

    /// How many of a table's rows are still to be passed on. It is 0 only when the changes come next.
    package var tableRowsLeft: Int { isTableRead ? 0 : table.map { max($0.rowCount - $0.rowsRead, 1) } ?? 0 }

    /// Pushes the next batch. Returns false if there is none, or if it is of a later epoch.
    package func push(upTo last: Int64, into worker: Worker, source: OperatorID) -> Bool {
        if table?.push(into: worker, source: source) == true { return true }
        isTableRead = true
        if !isSaved { table = nil }
        guard let rows = next(upTo: last) else { return false }
        if isSaved { unsaved.append(rows) }
        worker.push(rows, source: source)
        return true
    }

    /// Passes on more rows for a checkpoint. Returns false if it has all.
    package func saveMore(_ body: (Delta) -> Void) -> Bool {
        if table?.saveMore(body) == true { return true }
        if isTableRead { table = nil }
        return unsaved.popLast().map(body) != nil
    }

    /// Takes the rows of a checkpoint.
    package func noteEarlier(_ rows: Delta) { if let table { table.noteEarlier(rows) } else { earlier.append(rows) } }

    /// Call it once all rows of the checkpoint have been passed to ``noteEarlier(_:)``.
    package func skipEarlier() {
        if let table { return earlier = table.skipEarlier() }
        guard let types: [DataType] = earlier.first?.columns.map(\.type) else { return }
        unsaved = waiting.prefix { $0.epoch == .min }.compactMap(\.rows)
        waiting.removeFirst(unsaved.count)
        earlier = Consolidation.consolidate(unsaved + earlier.map { $0.negated() }, types: types)
    }

    /// Pushes the next batch of the changes that bring a checkpoint up to date. Returns false if there is none.
    package func pushDifference(into worker: Worker, source: OperatorID) -> Bool {
        earlier.popLast().map { worker.push($0, source: source) } != nil
    }

    /// The next batch after a table's rows, unless it is of a later epoch.
    package func next(upTo last: Int64) -> Delta? {
        guard taken < waiting.count, waiting[taken].epoch <= last, let rows: Delta = waiting[taken].rows.take() else {
            waiting.removeFirst(exchange(&taken, with: 0))
            return nil
        }
        if waiting[taken].epoch > .min { backlogBytes -= rows.byteCount }
        taken += 1
        return rows
    }
}

extension Worker {
    /// Opens an import, between two epochs. `rows` are the rows of the import's view, if it has one. Returns nil if the
    /// operator was given up.
    package func open(_ stateImport: ImportPlan.StateImport, rows: [Delta]?) -> ImportedRows? {
        guard let node: Node = nodes[stateImport.node], !node.stop.isSet else { return nil }
        let imported = ImportedRows()
        let lookup: TableLookup? = node.operation.lookup.flatMap { $0.port == stateImport.port ? $0 : nil }
        imported.isCold = isCold((lookup?.node ?? node).spec.id)
        var held = HeldRows(isLimited: imported.isCold)
        if rows == nil, let lookup {
            lookup.showAll { held.append($0) }
        } else if rows == nil, let port: Int = stateImport.port {
            let table: StateTable = node.operation.tables[port]
            table.showAll {
                held.append(
                    Delta(columns: Array($0.columns[..<stateImport.types.count]), weights: $0.weights, count: $0.count))
            }
        } else if rows == nil, let table = TableCursor(node.operation) {
            imported.table = table
            imported.tableRows = table.rowCount
        } else if rows == nil {
            node.operation.showAll { held.append($0) }
        }
        (rows ?? held.all).forEach(imported.add)
        imported.source = nodes[stateImport.port.map { node.spec.inputs[$0] } ?? stateImport.node]
        imported.source?.imports.append(imported)
        forgetDemands()
        return imported
    }

    /// Declares that the rows of `standIn`, the node that receives an import, are distributed over the workers like the
    /// rows of the imported node in the `other` dataflow. Call it before the nodes are installed.
    package func place(_ standIn: OperatorID, like node: OperatorID, port: Int?, of other: Worker) {
        givenPlaces[standIn] = other.places[port.flatMap { other.nodes[node]?.spec.inputs[$0] } ?? node]
        knownPlaces = nil
    }

    package func place(ofRowsOf id: OperatorID) -> StatePlacement { places.place(of: id) }

    package func close(_ imported: [ImportedRows]) {
        for rows in imported { rows.source?.imports.removeAll { $0 === rows } }
        forgetDemands()
    }
}

extension StateTable {
    /// Passes on the rows of all keys.
    func showAll(_ emit: (Delta) -> Void) { forEachList { emit($1) } }

    /// Passes on the rows of all keys, each batch with the number of its list.
    func forEachList(_ body: (_ list: Int, Delta) -> Void) {
        if let cold { return cold.version.forEachList(on: cold.disk, body) }
        guard let keys else { return }
        withoutActuallyEscaping(body) { body in
            for start in stride(from: 0, to: keys.slotEnd, by: Delta.rowsMax) {
                keys.liveSlots(in: start..<start + Int32(Delta.rowsMax)).withUnsafeBufferPointer { slots in
                    if !slots.isEmpty { DecimalScratch.scoped { write(slots, body) } }
                }
            }
        }
    }
}
