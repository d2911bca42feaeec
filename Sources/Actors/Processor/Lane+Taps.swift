internal import Dataflow
internal import Log

/// What a lane gets from the main lane's operators while it builds views. See ``Supply``.
struct LaneTaps {
    var rows: [(standIn: OperatorID, rows: TappedRows)] = []
    var types: [OperatorID: [DataType]] = [:]
    /// The shards of row errors of the donors (``LaneSetup/Start``).
    var donors: [(errors: ViewShard, heirs: Set<RelationID>)] = []
    /// After this time, the step leaves the rest of the tables' rows to the next one. In nanoseconds.
    var pausesAt: Int64?

    var backlogBytes: Int { rows.reduce(0) { $0 + $1.rows.backlogBytes } }
    var tableRows: TappedCount {
        rows.reduce(TappedCount()) { $0 + TappedCount(all: $1.rows.tableRows, left: $1.rows.tableRowsLeft) }
    }
    var donorsErr: Bool { donors.contains { $0.errors.assumeIsolated { $0.size.rows } > 0 } }
}

extension Lane {
    /// The main lane must be between two epochs.
    func tap(_ main: Lane, for setup: LaneSetup) throws(GraphError) {
        for tap in setup.taps ?? [] {
            let shard: ViewShard? = tap.view.flatMap { main.shards.views[$0] }
            let all: [Delta]? = shard?.assumeIsolated { $0.seed(asOf: .max) }
            guard tap.view == nil || all != nil, let rows: TappedRows = main.worker.open(tap, rows: all) else {
                throw GraphError("operator \(tap.node.rawValue), whose state it is built from, has stopped")
            }

            taps.types[tap.standIn] = tap.types
            taps.rows.append((tap.standIn, rows))
            main.lent.append(rows)
            if shard?.isCold ?? rows.isCold { cold.flooded.insert(tap.standIn) }
        }
        for (donor, heirs) in setup.donors ?? [:] {
            if let errors: ViewShard = main.shards.errors[donor] { taps.donors.append((errors, heirs)) }
        }
    }

    /// Another lane no longer reads its taps.
    func release(_ taps: LaneTaps) {
        guard !taps.rows.isEmpty else { return }
        worker.close(taps.rows.map(\.rows))
        lent.removeAll { own in taps.rows.contains { $0.rows === own } }
    }

    /// Passes on one batch. Returns false if the step has got all.
    func advanceTaps(upTo epoch: Epoch, atMost time: Int64?) -> Bool {
        if taps.rows.contains(where: { $0.rows.pushDifference(into: worker, source: $0.standIn) }) { return true }
        // Only tables may pause. A join needs all rows of a constant side in its first step.
        for (standIn, tapped) in taps.rows where tapped.tableRows == 0 {
            if tapped.push(upTo: epoch.rawValue, into: worker, source: standIn) { return true }
        }
        if taps.pausesAt == nil { taps.pausesAt = time.map { MonotonicClock.nanoseconds + 1_000 * $0 } }
        guard MonotonicClock.nanoseconds < taps.pausesAt ?? .max || taps.tableRows.left == 0 else { return false }
        return taps.rows.contains { $0.rows.push(upTo: epoch.rawValue, into: worker, source: $0.standIn) }
    }

    /// A checkpoint must know where the rows lie that come from the main lane. Call it before the nodes are installed.
    func placeStandIns(of setup: LaneSetup, asIn main: Lane) {
        for tap in setup.taps ?? [] { worker.place(tap.standIn, like: tap.node, port: tap.port, of: main.worker) }
        for node in setup.nodes where node.inputs.isEmpty && main.worker.view(at: node.id) != nil {
            worker.place(node.id, like: node.id, port: nil, of: main.worker)
        }
    }

    private static func table(ofTap standIn: OperatorID) -> String { "taps/\(standIn.rawValue)" }

    /// Writes more of what the taps have given. Returns false once the checkpoint has it all.
    func saveTapped(_ put: (StateBlock) -> Void) -> Bool {
        taps.rows.contains { standIn, tapped in
            DecimalScratch.scoped {
                tapped.saveMore { put(StateBlock(table: Self.table(ofTap: standIn), kind: .added, rows: $0)) }
            }
        }
    }

    /// These take that back from a checkpoint.
    var tapTables: [StateTable] {
        taps.rows.map { standIn, tapped in
            StateTable(
                name: Self.table(ofTap: standIn), place: worker.place(ofRowsOf: standIn),
                types: taps.types[standIn] ?? [], write: { _ in }, read: { rows, _ in tapped.noteEarlier(rows) })
        }
    }

    func copyErrors() {
        for (errors, heirs) in taps.donors {
            let rows: [Delta] = errors.assumeIsolated { $0.seed(asOf: .max) } ?? []
            for heir in heirs { shards.errors[heir]?.assumeIsolated { rows.forEach($0.apply) } }
        }
    }
}
