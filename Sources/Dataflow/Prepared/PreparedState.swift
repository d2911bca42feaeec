/// The state that a node would need if any one other node failed, as of one snapshot, in the format of state on disk.
///
/// Loading a snapshot into memory takes time in proportion to the state. Opening these files does not, so a recovery can
/// replay its tail at once, and a ``WarmUp`` loads the rows meanwhile. The value never changes: each new snapshot gives a new
/// one, which shares the files of the one before. See docs/decisions/0142-prepared-state.md.
package struct PreparedState: Sendable {
    /// One frame of a snapshot's file.
    package struct Block {
        let kind: StateBlock.Kind
        let list: Int
        let vnodes: ClosedRange<Int>
        let read: () throws(StateError) -> [Delta]

        package init(
            kind: StateBlock.Kind, list: Int, vnodes: ClosedRange<Int>, read: @escaping () throws(StateError) -> [Delta]
        ) {
            self.kind = kind
            self.list = list
            self.vnodes = vnodes
            self.read = read
        }
    }

    /// Gives the blocks that a file has for a table. It throws to end the work.
    package typealias Files = (_ file: String, _ table: String) throws(StateError) -> [Block]

    /// The rows of one former worker, by the number of their group of vnodes.
    typealias Rows = [Int: ColdVersion]

    private struct Table {
        let place: StatePlace
        /// By the name of each former worker's newest file.
        var rows: [String: Rows] = [:]
    }

    /// For each vnode, the number of its group; nil if the node never needs it.
    ///
    /// The vnodes of a group go to the same worker in each failure. Each group has files of its own, so that a worker takes whole
    /// files, whichever columns place the rows.
    let groups: [Int?]
    package let disk: ColdDisk
    private var tables: [String: Table] = [:]

    /// It has no rows yet.
    ///
    /// - Parameter shares: for each failure and each worker of this node, which vnodes that worker would have.
    package init(shares: [[Bool]], on disk: ColdDisk) {
        groups = Self.groups(of: shares)
        self.disk = disk
    }

    private static func groups(of shares: [[Bool]]) -> [Int?] {
        var numbers: [[Int]: Int] = [:]
        return (0..<VNode.count).map { vnode in
            let holders: [Int] = shares.indices.filter { shares[$0][vnode] }
            guard !holders.isEmpty else { return nil }
            if numbers[holders] == nil { numbers[holders] = numbers.count }
            return numbers[holders]
        }
    }

    /// Whether the state of a snapshot with these files can go on from this one, so that not all files are read again.
    package func leads(to files: [[String]], shares: [[Bool]]) -> Bool {
        let names: Set<String> = Set(files.joined())
        return groups == Self.groups(of: shares)
            && tables.values.contains { $0.rows.keys.contains(where: names.contains) }
    }

    /// Whether it has all rows that a worker with these vnodes needs for the unit.
    package func has(_ unit: PreparedUnit, own: [Bool]) -> Bool {
        let wanted: Set<Int?> = Set(zip(groups, own).filter(\.1).map(\.0))
        return !wanted.contains(nil) && zip(groups, own).allSatisfy { wanted.contains($0) == $1 }
            && unit.allTables.allSatisfy { tables[$0.blank.name]?.place == $0.blank.place }
    }

    func versions(of table: String, own: [Bool]) -> [ColdVersion] {
        let wanted: [Int] = Set(zip(groups, own).compactMap { $1 ? $0 : nil }).sorted()
        let formers: [(key: String, value: Rows)] = (tables[table]?.rows ?? [:]).sorted { $0.key < $1.key }
        return formers.flatMap { former in wanted.compactMap { former.value[$0] } }
    }

    /// The state as of another snapshot. A unit is left out if the snapshot lacks one of its tables, or has one on disk already.
    ///
    /// - Parameter chains: the files of each former worker, the newest first.
    package func advanced(to chains: [[String]], units: [PreparedUnit], files: Files) throws(StateError)
        -> PreparedState
    {
        var next: PreparedState = self
        next.tables = [:]
        for unit in units {
            guard let made: [String: Table] = try advance(unit, to: chains, files) else { continue }
            next.tables.merge(made) { $1 }
        }
        return next
    }

    private func advance(_ unit: PreparedUnit, to chains: [[String]], _ files: Files) throws(StateError) -> [String:
        Table]?
    {
        var made: [String: Table] = [:]
        for table in unit.allTables { made[table.blank.name] = Table(place: table.blank.place) }
        for chain in chains {
            guard let newest: String = chain.first else { continue }
            for (number, table) in unit.tables.enumerated() {
                let derived: [PreparedUnit.Derived] = number == 0 ? unit.derived : []
                let names: [String] = ([table] + derived.map(\.table)).map(\.blank.name)
                guard let (known, pending) = try start(of: names, in: chain, made, files) else { return nil }
                let writer = PreparedStateWriter(
                    table, derived: derived, of: unit.shape, from: known, groups: groups, on: disk)
                for blocks in pending { try writer.apply(blocks) }
                for (name, rows) in zip(names, try writer.finish()) { made[name]?.rows[newest] = rows }
            }
        }
        return made
    }

    /// Finds where the work on a former worker's table begins: at the newest file that was converted already, or that has the whole table.
    ///
    /// - Parameter names: the table, and the views that are derived from it.
    /// - Returns: the rows of these so far, and the blocks of each file to apply, the oldest first. nil if there is no such file.
    private func start(of names: [String], in chain: [String], _ made: [String: Table], _ files: Files)
        throws(StateError)
        -> (known: [Rows], pending: [[Block]])?
    {
        var pending: [[Block]] = []
        for file in chain {
            let known: [Rows] = names.compactMap { tables[$0]?.place == made[$0]?.place ? tables[$0]?.rows[file] : nil }
            if known.count == names.count { return (known, pending.reversed()) }
            let blocks: [Block] = try files(file, names[0])
            guard !blocks.contains(where: { $0.kind == .cold || $0.kind == .derived }) else { return nil }
            pending.append(blocks)
            if blocks.contains(where: { $0.kind == .whole }) { return (names.map { _ in [:] }, pending.reversed()) }
        }
        return nil
    }
}
