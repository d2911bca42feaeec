/// Applies the files of one former worker to one table of a ``PreparedState``, the oldest first.
///
/// It gives the blocks the same meaning as a ``StateLoader``, which reads the newest file first. Replaced rows are taken back
/// with negative weights, so that the files of several stores can lie in one store later.
final class PreparedStateWriter {
    private let table: PreparedUnit.Table
    private let derived: [(view: PreparedUnit.Derived, known: PreparedState.Rows)]
    private let shape: ColdShape?
    private let groups: [Int?]
    private let disk: ColdDisk
    /// By the number of their group of vnodes.
    private var stores: [Int: ColdStore] = [:]

    /// - Parameter known: the rows so far of the table, and then those of each derived view.
    init(
        _ table: PreparedUnit.Table, derived: [PreparedUnit.Derived], of shape: ColdShape?,
        from known: [PreparedState.Rows], groups: [Int?], on disk: ColdDisk
    ) {
        self.table = table
        self.derived = zip(derived, known.dropFirst()).map { ($0, $1) }
        self.shape = shape
        self.groups = groups
        self.disk = disk
        for (group, version) in known[0] {
            let store: ColdStore = store(of: group)
            store.attach(version)
            if !derived.isEmpty { _ = store.takeChanges() }
        }
    }

    private func store(of group: Int) -> ColdStore {
        if let known: ColdStore = stores[group] { return known }
        let new = ColdStore(key: table.storeKey, on: disk)
        stores[group] = new
        return new
    }

    /// Applies the blocks that the next file has for the table.
    func apply(_ all: [PreparedState.Block]) throws(StateError) {
        let blocks: [PreparedState.Block] = all.filter { $0.vnodes.contains { groups[$0] != nil } }
        func forEach(
            _ kinds: StateBlock.Kind..., body: (_ kind: StateBlock.Kind, _ list: Int, Delta) throws(StateError) -> Void
        ) throws(StateError) {
            for block in blocks where kinds.contains(block.kind) {
                for rows in try block.read() where rows.count > 0 { try body(block.kind, block.list, rows) }
                if let problem: String = disk.counters.problem { throw StateError(problem) }
            }
        }
        try forEach(.left) { _, _, rows throws(StateError) in try remove(vnodes: rows) }
        if !stores.isEmpty {
            try forEach(.gone, .rows) { kind, list, rows throws(StateError) in
                if kind == .gone { return remove(keys: rows.columns, count: rows.count) }
                try check(rows, list: list)
                remove(keys: table.blank.key.map { rows.columns[$0] }, count: rows.count)
            }
        }
        var sums: [Delta] = []
        try forEach(.rows, .added, .changed) { kind, list, rows throws(StateError) in
            try check(rows, list: list)
            if kind == .changed, list == 0, table.hasSums { sums.append(rows) } else { add(rows, list: list) }
        }
        if !sums.isEmpty { DecimalScratch.scoped { replace(sums: sums) } }
    }

    private func check(_ rows: Delta, list: Int) throws(StateError) {
        let count: Int = list == 0 ? table.blank.types.count : table.blank.key.count
        guard rows.columns.prefix(count).map(\.type) == Array(table.blank.types.prefix(count)) else {
            throw StateError("rows of \(table.blank.name) have other columns")
        }
    }

    private func add(_ rows: Delta, list: Int) {
        DecimalScratch.scoped {
            let own: [Int?] = table.blank.place.vnodes(of: rows).map { groups[$0] }
            for case let group? in Set(own) { store(of: group).add(rows.kept { own[$0] == group }, list: list) }
        }
    }

    /// A large group's journal has its new sums, but need not take back the former ones.
    private func replace(sums: [Delta]) {
        for net in Consolidation.consolidate(sums, types: sums[0].columns.map(\.type)) {
            let new: Delta = net.kept { net.weight(at: $0) > 0 }
            guard new.count > 0 else { continue }
            remove(keys: table.blank.key.map { new.columns[$0] }, count: new.count, onlyInList: 0)
            add(new, list: 0)
        }
    }

    /// Takes back the stored rows of keys. The table's key may have more columns than the one on disk.
    private func remove(keys columns: [Column], count: Int, onlyInList: Int? = nil) {
        let blank: StateTable = table.blank
        guard let encoder: KeyEncoder = blank.keys?.encoder else { return }
        DecimalScratch.scoped {
            let removed = KeyTable(encoder: encoder)
            var slots: [Int32] = Array(repeating: -1, count: count)
            removed.findOrInsert(blank.encode(columns, count), &slots)
            let hashes: [UInt64] = ColdCodec.keys(table.storeKey.compactMap(blank.key.firstIndex).map { columns[$0] })
            for store in stores.values {
                let version: ColdVersion = store.version
                version.codec.decode(version.read(hashes, on: disk)) { list, old in
                    guard list == onlyInList ?? list else { return }
                    var found: [Int32] = Array(repeating: -1, count: old.count)
                    removed.find(blank.encode(blank.key.map { old.columns[$0] }, old.count), &found)
                    store.add(old.kept { found[$0] >= 0 }.negated(), list: list)
                }
            }
        }
    }

    /// Drops the rows of vnodes that have left the former worker.
    private func remove(vnodes rows: Delta) throws(StateError) {
        guard let column: Column = rows.columns.first, column.type == .bigint else {
            throw StateError("it names vnodes that \(table.blank.name) does not have")
        }
        let left: Set<Int> = column.withValues(as: Int64.self) { Set($0.map { Int($0) }) }
        for (group, old) in stores where groups.indices.contains(where: { groups[$0] == group && left.contains($0) }) {
            let rest: ColdStore = old.fork(nil)
            old.version.forEachList(on: disk) { list, rows in
                let vnodes: [Int] = table.blank.place.vnodes(of: rows)
                rest.add(rows.kept { !left.contains(vnodes[$0]) }, list: list)
            }
            stores[group] = rest
        }
    }

    /// The rows of the table, and then those of each derived view.
    func finish() throws(StateError) -> [PreparedState.Rows] {
        var made: [PreparedState.Rows] = Array(repeating: [:], count: 1 + derived.count)
        for (group, store) in stores {
            let changes: ColdChanges? = derived.isEmpty ? nil : store.takeChanges()
            for (number, (view, known)) in derived.enumerated() {
                guard let changes else { break }
                made[1 + number][group] = try derive(view, from: changes, known: known[group])
            }
            made[0][group] = try store.settle()
        }
        return made
    }

    /// The rows of a derived view after the operator's rows have changed.
    private func derive(_ view: PreparedUnit.Derived, from changes: ColdChanges, known: ColdVersion?) throws(StateError)
        -> ColdVersion
    {
        let target = ColdStore(key: view.table.storeKey, on: disk)
        if changes.before != nil, let known { target.attach(known) }
        let maker = Worker(index: 0, workerCount: 1)
        let steps: [Operator]
        do throws(GraphError) {
            steps = try zip(view.steps, view.stepInputs).map { spec, inputs throws(GraphError) in
                try maker.makeOperator(spec, inputs)
            }
        } catch { throw StateError(error.message) }
        func pass(_ rows: Delta, through steps: ArraySlice<Operator>, isOld: Bool) {
            guard let step: Operator = steps.first else { return target.add(isOld ? rows.negated() : rows) }
            step.process(rows, port: 0) { pass($0, through: steps.dropFirst(), isOld: isOld) }
        }
        try changes.forEachBatch(cutsKeys: false, on: disk) { batch, codec, isOld throws(StateError) in
            guard let operation: Operator = shape?.make() else { return }
            try operation.tables[0].read(batch, codec)
            DecimalScratch.scoped { operation.flush { _ in } }
            operation.showAll { rows in rows.forEachBatch { pass($0, through: steps[...], isOld: isOld) } }
        }
        return try target.settle()
    }
}
