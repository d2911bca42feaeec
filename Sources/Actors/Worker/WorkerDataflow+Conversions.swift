internal import Dataflow
internal import Log

// A user can change a view "from now on": the new query applies only to later records, and old records are not
// replayed. The new version must still continue from the old results, such as the running totals of an aggregate. So
// when a worker restores the new version from a snapshot, this file converts the saved state of the former version's
// operators into state for the new ones. `StateConversion` describes the steps.

extension WorkerDataflow {
    /// The names of the state tables that a conversion fills, and that are therefore not loaded directly.
    func convertedTables(_ source: SnapshotSource) -> Set<String> {
        guard !source.conversions.isEmpty else { return [] }
        return Set(source.conversions.flatMap { tables(of: $0.successor).map(\.name) })
    }

    /// Runs the conversion steps that read the snapshot.
    func convert(_ source: SnapshotSource, from fetched: SnapshotStore.Fetched, _ isOver: @escaping () -> Bool)
        throws(SnapshotError)
    {
        func load(_ tables: [StateTable], needsAllRows: Bool) throws(SnapshotError) {
            let wanted: [Int32] = needsAllRows ? owners.map { _ in Int32(index) } : owners
            try read(.all, tables, owners: wanted, source, from: fetched, nil, isOver)
        }
        for conversion in source.conversions {
            let successors: [StateTable] = tables(of: conversion.successor)
            for step in conversion.steps where !successors.isEmpty {
                if case .requireNoDeadLetters(let views) = step {
                    for view in views {
                        let letters = ViewTable(types: TableSchema.rowErrorColumns.map(\.type), key: [])
                        let name: String = "\(ShardSet.Kind.errors.rawValue)/\(view.rawValue)"
                        try load([letters.stateTable(name: name, place: .anywhere)], needsAllRows: false)
                        guard letters.distinctCount > 0 else { continue }
                        throw SnapshotError(
                            "\"\(view.label)\"", "has dead letters, which cannot be carried over; mend their rows first"
                        )
                    }
                }
                guard
                    let state: PreviousState = try converting({ () throws(StateError) in
                        try formerState(step, for: conversion.successor, successors)
                    })
                else { continue }
                try load(state.tables, needsAllRows: state.needsAllRows)
                try converting(state.handOver)
            }
        }
    }

    /// Runs the conversion steps that read other operators. All of these operators must have their state by now.
    func refill(_ source: SnapshotSource) throws(SnapshotError) {
        for conversion in source.conversions {
            let successors: [StateTable] = tables(of: conversion.successor)
            // The right side comes first, because rows on the left may count their partners there.
            for case .refill(let port, let origin) in conversion.steps.reversed() where !successors.isEmpty {
                try converting { () throws(StateError) in
                    try worker.refill(successors[port], port: port, of: conversion.successor, from: origin)
                }
            }
        }
    }

    private func formerState(_ step: StateConversion.Step, for id: OperatorID, _ successors: [StateTable])
        throws(StateError)
        -> PreviousState?
    {
        switch step {
        case .groups(let former, let calls): try worker.formerGroups(former, calls: calls, for: id)
        case .rows(let former, let port, let values, let placedBy) where successors[port].needsRows:
            try worker.formerRows(
                former, port: port, values: values, placedBy: placedBy, for: id, into: successors[port],
                viewTable: Self.table)
        case .rows, .refill, .requireNoDeadLetters: nil
        }
    }

    private func converting<Value>(_ body: () throws(StateError) -> Value) throws(SnapshotError) -> Value {
        do throws(StateError) { return try body() } catch {
            throw SnapshotError("the state of the former version", "cannot be carried over: \(error)")
        }
    }

    /// The state tables of an operator or a view. The result is empty if this dataflow does not have the node.
    private func tables(of id: OperatorID) -> [StateTable] {
        let view: String? = worker.view(at: id).map { Self.table(ofView: $0.id) }
        return stateTables.filter { $0.name == view || $0.name.hasPrefix("\(id.rawValue).") }
    }
}

extension SnapshotSource {
    /// The conversions, one for each operator. A view also lists those of the views it reads, so duplicates are
    /// dropped.
    var conversions: [StateConversion] {
        var seen: Set<OperatorID> = []
        return (successors ?? [:]).sorted { $0.key < $1.key }.flatMap { $0.value.conversions ?? [] }.filter {
            seen.insert($0.successor).inserted
        }
    }
}
