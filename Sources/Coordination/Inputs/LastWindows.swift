internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// A window's result is emitted when the watermark (the event time that the input has reached) passes the window's end.
/// When a table's files have been read to their end, no later record will move the watermark, so the last windows would
/// stay open. This type chooses the time that closes them. The job ``Floors`` appends that time to the table's topic as
/// a marker record, called a floor.
///
/// A floor goes only as far as the last window needs, so that views which keep their newest windows still have them.
/// Only the gates, the operators that hold rows back until their windows close, know that time. So it is taken from the
/// workers' statistics.
struct LastWindows {
    /// A gate that emits rows when their windows close, and whose tables all read files once.
    struct Gate {
        let id: OperatorID
        let tables: [RelationID]
    }

    /// How far the tables of each gate were read when the gate was last found empty.
    private var emptyAt: [OperatorID: Int64] = [:]

    static func gates(in state: ControlState) -> [Gate] {
        state.nodes.compactMap { node in
            guard case .gate(let gate) = node.kind, gate.kind == .closes else { return nil }
            let tables: [RelationID] = FinishedTables.watchedTables(of: node, state)
            let readOnce: Bool = tables.allSatisfy { FinishedTables.readsFilesOnce($0, state) }
            return readOnce && !tables.isEmpty ? Gate(id: node.id, tables: tables) : nil
        }
    }

    /// Returns the gates whose tables have finished, and that may still hold rows.
    mutating func open(among gates: [Gate], _ reports: SourceReports, _ state: ControlState) -> [Gate] {
        emptyAt = emptyAt.filter { id, _ in gates.contains { $0.id == id } }
        return gates.filter { gate in
            gate.tables.allSatisfy { FinishedTables.hasEnded($0, reports, state) }
                && emptyAt[gate.id] != Self.position(of: gate, reports, state)
        }
    }

    /// The time to which the watermark of each table should go on.
    ///
    /// - Parameter operators: from all workers, and not older than the `reports`.
    mutating func floors(
        for open: [Gate], _ operators: [OperatorID: OperatorStatistics], _ reports: SourceReports, _ state: ControlState
    ) -> [RelationID: Int64] {
        var floors: [RelationID: Int64] = [:]
        for gate in open {
            // A view that is still being built has no figures yet.
            guard let figures: OperatorStatistics = operators[gate.id] else { continue }
            guard let time: Int64 = figures.lastClosing else {
                emptyAt[gate.id] = Self.position(of: gate, reports, state)
                continue
            }
            for table in gate.tables { floors[table] = max(floors[table] ?? time, time) }
        }
        return floors
    }

    /// A number that grows with each record and each floor of the gate's tables. Floors count because a floor for one
    /// gate may pass rows to a later gate.
    private static func position(of gate: Gate, _ reports: SourceReports, _ state: ControlState) -> Int64 {
        gate.tables.flatMap { FinishedTables.partitionReports(of: $0, reports, state) }.reduce(0) {
            $0 + ($1?.position ?? 0)
        }
    }
}
