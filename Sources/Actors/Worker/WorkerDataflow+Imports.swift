internal import Dataflow
internal import Log

// A new view is normally built by replaying the log (a *backfill*), which is slow, and impossible once old records are
// deleted. But a running operator may already hold the rows that the view needs. This file lets the backfill *import*
// them: it feeds the rows of an operator in the main dataflow (the graph that runs the active views) to a *stand-in*, a
// source operator in the backfill's own graph. It also saves the imported rows in the backfill's checkpoints.
// `ImportPlan` chooses the imports.

/// The imports of a dataflow that builds views.
struct DataflowImports {
    var rows: [(standIn: OperatorID, rows: ImportedRows)] = []
    var types: [OperatorID: [DataType]] = [:]
    /// The row errors of the donors, which are the views whose state is imported (``DataflowSetup/Start``).
    var donors: [(errors: ViewShard, successors: Set<RelationID>)] = []
    /// After this time, the step leaves the rest of the tables' rows to the next one. In nanoseconds.
    var pausesAt: Int64?

    var backlogBytes: Int { rows.reduce(0) { $0 + $1.rows.backlogBytes } }
    var tableRows: ImportedCount {
        rows.reduce(ImportedCount()) { $0 + ImportedCount(all: $1.rows.tableRows, left: $1.rows.tableRowsLeft) }
    }
    var donorsErr: Bool { donors.contains { $0.errors.assumeIsolated { $0.size.rows } > 0 } }
}

extension WorkerDataflow {
    /// Opens the setup's imports from the main dataflow, which must be between two epochs.
    func importState(_ main: WorkerDataflow, for setup: DataflowSetup) throws(GraphError) {
        for stateImport in setup.imports ?? [] {
            let shard: ViewShard? = stateImport.view.flatMap { main.shards.views[$0] }
            let all: [Delta]? = shard?.assumeIsolated { $0.seed(asOf: .max) }
            guard stateImport.view == nil || all != nil,
                let rows: ImportedRows = main.worker.open(stateImport, rows: all)
            else {
                throw GraphError("operator \(stateImport.node.rawValue), whose state it is built from, has stopped")
            }

            imports.types[stateImport.standIn] = stateImport.types
            imports.rows.append((stateImport.standIn, rows))
            main.lent.append(rows)
            if shard?.isCold ?? rows.isCold { cold.flooded.insert(stateImport.standIn) }
        }
        for (donor, successors) in setup.donors ?? [:] {
            if let errors: ViewShard = main.shards.errors[donor] { imports.donors.append((errors, successors)) }
        }
    }

    /// Closes the imports that another dataflow had opened on this dataflow's operators.
    func release(_ imports: DataflowImports) {
        guard !imports.rows.isEmpty else { return }
        worker.close(imports.rows.map(\.rows))
        lent.removeAll { own in imports.rows.contains { $0.rows === own } }
    }

    /// Pushes one batch of imported rows into the operators. Returns false if the step needs no more.
    func advanceImports(upTo epoch: Epoch, atMost time: Int64?) -> Bool {
        if imports.rows.contains(where: { $0.rows.pushDifference(into: worker, source: $0.standIn) }) { return true }
        // Only tables may pause. A join needs all rows of a constant side in its first step.
        for (standIn, imported) in imports.rows where imported.tableRows == 0 {
            if imported.push(upTo: epoch.rawValue, into: worker, source: standIn) { return true }
        }
        if imports.pausesAt == nil { imports.pausesAt = time.map { MonotonicClock.nanoseconds + 1_000 * $0 } }
        guard MonotonicClock.nanoseconds < imports.pausesAt ?? .max || imports.tableRows.left == 0 else { return false }
        return imports.rows.contains { $0.rows.push(upTo: epoch.rawValue, into: worker, source: $0.standIn) }
    }

    /// Tells the worker how the rows from the main dataflow are distributed, because a checkpoint must know that. Call
    /// it before the operators are installed.
    func placeStandIns(of setup: DataflowSetup, asIn main: WorkerDataflow) {
        for stateImport in setup.imports ?? [] {
            worker.place(stateImport.standIn, like: stateImport.node, port: stateImport.port, of: main.worker)
        }
        for node in setup.nodes where node.inputs.isEmpty && main.worker.view(at: node.id) != nil {
            worker.place(node.id, like: node.id, port: nil, of: main.worker)
        }
    }

    private static func table(ofImport standIn: OperatorID) -> String { "taps/\(standIn.rawValue)" }

    /// Writes the next part of the imported rows to a checkpoint. Returns false once all of them are written.
    func saveImported(_ put: (StateBlock) -> Void) -> Bool {
        imports.rows.contains { standIn, imported in
            DecimalScratch.scoped {
                imported.saveMore { put(StateBlock(table: Self.table(ofImport: standIn), kind: .added, rows: $0)) }
            }
        }
    }

    /// The state tables through which a checkpoint restores what the imports had already given.
    var importTables: [StateTable] {
        imports.rows.map { standIn, imported in
            StateTable(
                name: Self.table(ofImport: standIn), place: worker.place(ofRowsOf: standIn),
                types: imports.types[standIn] ?? [], write: { _ in }, read: { rows, _ in imported.noteEarlier(rows) })
        }
    }

    /// Gives the new views the row errors of their donors, since the rows that failed there are missing from the
    /// imports too.
    func copyErrors() {
        for (errors, successors) in imports.donors {
            let rows: [Delta] = errors.assumeIsolated { $0.seed(asOf: .max) } ?? []
            for successor in successors { shards.errors[successor]?.assumeIsolated { rows.forEach($0.apply) } }
        }
    }
}
