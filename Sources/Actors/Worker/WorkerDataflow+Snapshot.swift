package import Dataflow
internal import Log

/// Saves one worker's state to a snapshot, and restores it from one, so that a restart need not replay the whole log.
///
/// The state consists of named *state tables*: those of the operators, and the rows of views and the unwritten changes
/// of sinks, which lie in *shards*. A snapshot begins at the end of a step, and is written bit by bit while later steps
/// run. A restore comes before the first step, and has two special cases:
///
/// - When the cluster assigns its work anew (a new *generation*), the previous worker leaves its state in memory. *Undo
///   logs* roll that state back to the snapshot, so that less must be read from files.
///
/// - A new version of a view or table (a *successor*) can start from the saved state of its former version.
extension WorkerDataflow {
    /// All state tables: those of the operators, and then the rows of views, row errors, dead letters and the unwritten
    /// changes of sinks.
    var stateTables: [StateTable] { worker.stateTables + shardTables }

    /// The state tables of all shards. Those of views come first.
    private var shardTables: [StateTable] { rowTables() + sinkTables }

    /// The rows of views, errors and dead letters. For `epoch`, see ``ViewTable/stateTable(name:place:epoch:)``.
    func rowTables(changingIn epoch: Epoch? = nil) -> [StateTable] {
        let places = worker.outputPlaces
        var tables: [StateTable] = []
        func add(_ shards: [RelationID: ViewShard], _ kind: ShardSet.Kind, _ place: (RelationID) -> StatePlacement) {
            for (name, shard) in shards.sorted(by: { $0.key < $1.key }) {
                let place = place(name)
                if let table = shard.assumeIsolated({
                    $0.stateTable("\(kind.rawValue)/\(name.rawValue)", place: place, epoch: epoch)
                }) {
                    tables.append(table)
                }
            }
        }
        add(shards.views, .views) { places[$0] ?? .unmovable }
        let derived = Set(worker.derivedViews.map { Self.table(ofView: $0.id) })
        for index in tables.indices { tables[index].isDerived = derived.contains(tables[index].name) }
        // Row errors may be on any worker, because readers add up the errors of all workers.
        add(shards.errors, .errors) { _ in .anywhere }
        add(shards.deadLetters.filter { $0.key != amended }, .deadLetters) { _ in .anywhere }
        return tables
    }

    var sinkTables: [StateTable] {
        let places = worker.outputPlaces
        var tables: [StateTable] = []
        for (name, shard) in shards.sinks.sorted(by: { $0.key < $1.key }) {
            tables.append(shard.changeTable("sinks/\(name.rawValue)", place: places[name] ?? .unmovable))
            if let given = shard.assumeIsolated({ $0.givenTable("sinks/\(name.rawValue)/given") }) {
                tables.append(given)
            }
            for (shape, former) in shard.assumeIsolated({ $0.formers }).sorted(by: { $0.key < $1.key }) {
                tables.append(former.changeTable("sinks/\(name.rawValue)/\(shape)", place: .anywhere))
            }
        }
        for (name, totals) in sinks.sorted(by: { $0.key < $1.key }) {
            tables.append(totals.stateTable(name: "totals/\(name.rawValue)"))
        }
        return tables
    }

    static func table(ofView name: RelationID) -> String { "\(ShardSet.Kind.views.rawValue)/\(name.rawValue)" }

    /// Begins a snapshot of the present state. Call it between two steps; ``writeOn(besideWork:)`` writes the rest.
    func beginSnapshot(_ order: SnapshotOrder, to queue: SnapshotQueue) {
        spillDerivedViews()
        let tables = stateTables
        snapshot?.state.giveUp()
        snapshot = nil
        forgetSnapshots(ofRenamed: tables)
        if order.isWhole {
            for table in tables { table.forgetSnapshots() }
            savedRows = 0
        }
        queue.begin()
        let number: Int = queue.number
        let state: StateSnapshot = StateSnapshot(
            tables, worker: index, cold: order.cold,
            largeRows: StateSnapshot.largeRows
        ) { queue.put($0, number) }
        snapshot = (state, queue, number)
        guard former != nil else { return }
        undos = undos.suffix(1)
        undos.append(StateUndo(tables, of: worker, mayBeBrief: true))
    }

    /// Reserves memory for copies of the views that can be rolled back to a snapshot.
    private func makeSpare() -> SpareMemory {
        let copied = shards.views.filter { view in undos.contains { $0.covers(Self.table(ofView: view.key)) } }
        return SpareMemory(copied.values.flatMap { $0.assumeIsolated { $0.blockSizes } })
    }

    /// Leaves the state to the next generation. No operator may be at work. Returns the memory for its copies.
    func leave() -> SpareMemory? {
        guard let former, !undos.isEmpty else { return nil }
        snapshot?.state.giveUp()
        snapshot = nil
        for undo in undos { undo.end() }
        for shard in shards.tables.values { shard.assumeIsolated { $0.leave() } }
        let views = shards.views.mapValues { $0.assumeIsolated { $0.finalRows } }
        let memory = makeSpare()
        former.leave(PreviousWorkers.State(worker: worker, views: views, undos: undos, spare: memory))
        return memory
    }

    /// Takes over the previous generation's state tables in memory, as far as they can be rolled back to the snapshot.
    private func inherit(_ source: SnapshotSource) -> (names: Set<String>, undo: StateUndo)? {
        guard let state = former?.take(), let undo = state.undos.first(where: { $0.name == source.name }) else {
            return nil
        }
        var names = worker.inherit(state.worker, undo)
        for (view, place) in worker.successors(after: names) {
            let name = Self.table(ofView: view)
            guard let rows = state.views[view], let shard = shards.views[view] else { continue }
            if shard.inherit(rows, name: name, place: place, undo, on: worker, spare: state.spare) {
                names.insert(name)
            }
        }
        former?.count(tables: names.count)
        return (names, undo)
    }

    /// The nanoseconds that one call of ``writeOn(besideWork:)`` may take. Other work evicts a run of keys from the
    /// CPU's cache, so beside other work a call is long enough to write a whole run.
    private static let writeTimes: (quiet: Int64, busy: Int64) = (1_000_000, 4_000_000)

    /// Writes the next part of the running snapshot. Returns whether more can be written at once.
    func writeOn(besideWork: Bool) -> Bool {
        guard let (state, queue, number) = snapshot else { return false }
        guard !queue.isFull else { return false }
        let end = MonotonicClock.nanoseconds + (besideWork ? Self.writeTimes.busy : Self.writeTimes.quiet)
        while saveImported({ queue.put($0, number) }) || state.advance(isBusy: besideWork) {
            if MonotonicClock.nanoseconds >= end { return true }
        }

        snapshot = nil
        queue.end(number, growth: min(1, Double(max(state.keptCount - savedRows, 0)) / Double(max(state.rowCount, 1))))
        savedRows = max(savedRows, state.keptCount)
        return false
    }

    /// Restores the state that the operators and shards had at the end of an epoch. Call it before the first step.
    func restore(_ source: SnapshotSource, from fetched: SnapshotStore.Fetched, isOver: @escaping @Sendable () -> Bool)
        throws(SnapshotError)
    {
        if let only = source.only {
            return try worker.restore(tables: only.tables) { (tables) throws(SnapshotError) in
                try load(tables, source, from: fetched, nil, isOver)
                cold.flooded.formUnion(try attachCold(tables, source, from: fetched, nil, isOver))
            }
        }
        guard importTables.allSatisfy(\.place.isByVNode) else {
            throw SnapshotError("the rows that a view is built from name no vnode")
        }
        let inherited = inherit(source)
        for shard in shards.all { shard.assumeIsolated { $0.resume(at: source.epoch) } }
        // The rows of views are often half of the state, and no operator touches them now.
        let shardTables = shardTables
        let converted: Set<String> = convertedTables(source)
        func isLoaded(_ table: StateTable) -> Bool { !table.isDerived && !converted.contains(table.name) }
        let (views, others) = (Array(shardTables[..<shards.views.count]), shardTables[shards.views.count...])
        try worker.restore(clock: source.clock) { (operators) throws(SnapshotError) in
            let tables = Dictionary(views.map { ($0.name, $0) }) { first, _ in first }
            try worker.fillDerivedViews({ tables[Self.table(ofView: $0)] }, inherited: inherited?.names ?? []) {
                () throws(SnapshotError) in
                try convert(source, from: fetched, isOver)
                // Waiting for a second thread would hold up the main dataflow.
                if isBesideMain {
                    return try load(
                        (operators + views).filter(isLoaded) + others + importTables, source, from: fetched,
                        inherited, isOver)
                }
                try SecondThread.run { () throws(SnapshotError) in
                    try load(views.filter(isLoaded), source, from: fetched, inherited, isOver)
                } beside: { () throws(SnapshotError) in
                    try load(operators.filter(isLoaded) + others, source, from: fetched, inherited, isOver)
                }
            }
        }
        if cold.keepsFiles { _ = try attachCold(stateTables, source, from: fetched, inherited, isOver) }
        try refill(source)
        try checkRowErrors(source)
        cutSinks(source)
        resume(at: source.epoch)
        if id != .main {
            for stateImport in imports.rows { stateImport.rows.skipEarlier() }
            for shard in shards.sinks.values { shard.assumeIsolated { $0.forgetVersions() } }
            // The main dataflow's next snapshot builds on earlier ones, which lack these tables.
            for table in stateTables { table.forgetSnapshots() }
        } else if source.successors == nil {
            savedRows = stateTables.reduce(0) { $0 + $1.continueLoadedFiles() }
        }
        guard former != nil else { return }
        let moved = worker.tablesMoved(since: Set(source.spread ?? []), table: Self.table)
        undos = [StateUndo(stateTables.filter { !moved.contains($0.name) }, of: worker)]
        undos[0].name = source.name
    }

    func cutSinks(_ source: SnapshotSource) {
        for (name, epochs) in source.cuts {
            for epoch in epochs.sorted() { shards.sinks[name]?.assumeIsolated { $0.cut(upTo: epoch) } }
        }
    }

    private func load(
        _ tables: [StateTable], _ source: SnapshotSource, from fetched: SnapshotStore.Fetched,
        _ inherited: (names: Set<String>, undo: StateUndo)?, _ isOver: @escaping () -> Bool
    ) throws(SnapshotError) {
        var tables: [StateTable] = tables
        tables = try readLentRows(cold.keepsFiles ? .hot : .all, among: tables, source, from: fetched, isOver)
        for (id, successor) in source.successors ?? [:] {
            guard let plan: Inheritance.Rows = successor.rows, let (new, old) = successor.operators.first,
                let place: Int = tables.firstIndex(where: { $0.name == "\(new).0" }),
                let rows: CarriedRows = CarriedRows(plan, from: OperatorID(old), to: OperatorID(new), on: worker)
            else { continue }
            tables.remove(at: place)
            let wanted: [Int32] = rows.moves ? owners.map { _ in Int32(index) } : owners
            try read(.all, [rows.table], owners: wanted, source, from: fetched, nil, isOver)
            do throws(StateError) { try rows.handOver() } catch {
                throw SnapshotError("a row of \"\(id.label)\"", "cannot be carried over: \(error)")
            }
        }
        for plan in source.reshapings {
            guard let place: Int = tables.firstIndex(where: { $0.name == "\(plan.successor.rawValue).0" }),
                let rows = ReshapedVersions(plan, to: tables.remove(at: place))
            else { continue }
            try read(.all, [rows.table], owners: owners, source, from: fetched, nil, isOver)
            do throws(StateError) { try rows.handOver() } catch {
                throw SnapshotError(
                    "the state of operator \(plan.equivalent.id.rawValue) cannot be carried over: \(error)")
            }
        }
        for round in source.underFormerNames(tables) {
            try read(cold.keepsFiles ? .hot : .all, round, owners: owners, source, from: fetched, inherited, isOver)
        }
    }

    /// Loads the tables that take another version's rows without computing anything, and returns the other tables.
    func readLentRows(
        _ share: SnapshotFile.Share, among tables: [StateTable], _ source: SnapshotSource,
        from fetched: SnapshotStore.Fetched, _ isOver: @escaping () -> Bool
    ) throws(SnapshotError) -> [StateTable] {
        var others: [StateTable] = tables
        for successor in (source.successors ?? [:]).values {
            guard let origins: ColumnOrigins = successor.columnOrigins, let (new, old) = successor.operators.first,
                let place: Int = others.firstIndex(where: { $0.name == "\(new).0" })
            else { continue }
            var table: StateTable = others.remove(at: place)
            table.name = "\(old).0"
            try read(share, [table], as: origins, owners: owners, source, from: fetched, nil, isOver)
        }
        return others
    }

    /// See ``EquivalenceTerms/needsNoRowErrors``.
    private func checkRowErrors(_ source: SnapshotSource) throws(SnapshotError) {
        for (id, successor) in source.successors ?? [:] where successor.terms?.needsNoRowErrors == true {
            guard shards.errors[id]?.assumeIsolated({ $0.size.rows > 0 }) == true else { continue }
            throw SnapshotError("the dead letters of \"\(id.label)\" show rows with the former columns")
        }
    }

    func read(
        _ share: SnapshotFile.Share, _ tables: [StateTable], as origins: ColumnOrigins? = nil, owners: [Int32],
        _ source: SnapshotSource,
        from fetched: SnapshotStore.Fetched,
        _ inherited: (names: Set<String>, undo: StateUndo)?, _ isOver: @escaping () -> Bool
    ) throws(SnapshotError) {
        let names = tables.map(\.name)
        let loader = StateLoader(tables, worker: index, workerCount: workerCount, owners: owners)
        loader.origins = origins
        if let inherited { loader.skip(inherited.names, restoredBy: inherited.undo) }
        loader.isOver = { [self] in
            if isBesideMain { worker.pause?() }
            return isOver()
        }
        for (former, files) in source.files.enumerated() {
            loader.begin(former: former, owners: source.owners, placesAnew: source.isSpreadFurther == true)
            for (age, file) in files.enumerated() where age == 0 || share != .cold {
                if age > 0 { loader.beginFile() }
                let file = try fetched.file(file)
                try file.checkName()
                if age == 0, share != .hot { try file.loadCold(names, into: loader, from: fetched) }
                if share != .cold { try file.load(names, into: loader, isOver: loader.isOver) }
            }
            do throws(StateError) { try loader.endFiles() } catch {
                throw SnapshotError("\(fetched.folder)/\(files.first ?? "")", "does not fit: \(error)")
            }
        }
    }
}

extension Inheritance {
    /// For a table with a key, the origin of each column among the former version's columns. It is nil if the rows must
    /// be computed or checked.
    ///
    /// Rows on disk that are taken this way get a format that Dataprism 0.6.0 cannot read. No table gets
    /// ``sameColumns`` while a node with that version is a member of the cluster.
    package var columnOrigins: ColumnOrigins? {
        sameColumns == nil ? nil : rows.flatMap { ColumnOrigins($0.values) }
    }
}

extension SnapshotSource {
    var reshapings: [EquivalenceTerms.Reshaping] { (successors ?? [:]).values.flatMap { $0.terms?.reshapings ?? [] } }

    /// Renames the tables to their names in the snapshot. Several successors may read the same saved table, so the
    /// result is split into rounds, and a name occurs at most once in a round.
    func underFormerNames(_ tables: [StateTable]) -> [[StateTable]] {
        guard successors != nil else { return [tables] }
        var rounds: [[StateTable]] = [[]]
        var counts: [String: Int] = [:]
        for var table in tables {
            table.name = formerName(ofTable: table.name)
            let round: Int = counts[table.name, default: 0]
            counts[table.name] = round + 1
            if round == rounds.count { rounds.append([]) }
            rounds[round].append(table)
        }
        return rounds
    }

    /// The name under which the snapshot has one of the dataflow's state tables.
    func formerName(ofTable name: String) -> String {
        let number: Substring = name.prefix { $0 != "." }
        for (id, successor) in successors ?? [:] {
            // A table that has borrowed another version's rows (a lease) has `rows` but no `values`. It has validated
            // its records itself, so it has its own dead letters.
            let isLease: Bool = successor.rows != nil && successor.values == nil
            if successor.sameColumns != nil, !isLease, name == "\(ShardSet.Kind.deadLetters.rawValue)/\(id.rawValue)" {
                return "\(ShardSet.Kind.deadLetters.rawValue)/\(successor.from.rawValue)"
            }
            if let old = Int(number).flatMap({ successor.operators[$0] }) {
                return "\(old)\(name.dropFirst(number.count))"
            }
            for kind in [ShardSet.Kind.views, .errors, .sinks] where name == "\(kind.rawValue)/\(id.rawValue)" {
                return "\(kind.rawValue)/\(successor.from.rawValue)"
            }
            // The tables with this prefix hold the changes of a sink with its former columns.
            let prefix: String = "\(ShardSet.Kind.sinks.rawValue)/\(id.rawValue)/"
            if name.hasPrefix(prefix) {
                return "\(ShardSet.Kind.sinks.rawValue)/\(successor.from.rawValue)/\(name.dropFirst(prefix.count))"
            }
        }
        return name
    }
}
