/// The state of one operator or one view, in the parts that a recovery can open as state on disk.
///
/// A ``PreparedState`` keeps these parts, and ``Worker/open(_:from:views:on:)`` opens all parts of a unit or none.
// SAFETY: its tables and operators are blank ones that no worker has. One thread at a time uses them.
package struct PreparedUnit: @unchecked Sendable {
    /// A table as snapshots have it, with the key that it has on disk.
    struct Table {
        /// An empty table with the same name, place, key and columns.
        let blank: StateTable
        let storeKey: [Int]
        /// Whether it is the table of an aggregate, in which the new sums of a group replace its former ones.
        var hasSums: Bool = false
    }

    /// A ``DerivedView``. Snapshots lack its rows, so these are computed from the operator's first table.
    struct Derived {
        let table: Table
        let steps: [GraphNode]
        let stepInputs: [[[DataType]]]
    }

    /// The operator. nil if the unit is a view.
    package let node: OperatorID?
    let shape: ColdShape?
    let tables: [Table]
    let derived: [Derived]
    /// The views among the tables and derived views, with the names of their tables.
    package let views: [RelationID: String]
    /// The memory that it takes on the worker that has listed it.
    package let bytes: Int

    var allTables: [Table] { tables + derived.map(\.table) }

    /// The names of its tables in snapshots.
    package var tableNames: [String] { allTables.map(\.blank.name) }
}

extension PreparedUnit.Table {
    /// nil if the rows name no vnode, or if single keys cannot be replaced.
    init?(_ blank: StateTable, storeKey: [Int]) {
        guard blank.place.isByVNode, blank.isKeyedByColumns, blank.keys?.isReferredTo == false,
            blank.drop != nil || blank.removeKeys != nil, storeKey.allSatisfy(blank.key.contains)
        else { return nil }
        self.blank = blank
        self.storeKey = storeKey
    }

    fileprivate init?(of view: ViewTable, name: String, place: StatePlace?) {
        let blank: StateTable = ViewTable(types: view.types, key: view.key).stateTable(
            name: name, place: place ?? .unmovable)
        self.init(blank, storeKey: view.storeKey)
    }
}

extension Worker {
    /// Lists the operators and views in memory that a recovery could open as state on disk.
    ///
    /// State that calls a plug-in is left out, because only a worker can answer for what a plug-in does.
    ///
    /// - Parameter tableName: gives the name that a view's table has in snapshots.
    package func preparableUnits(views: [RelationID: ViewTable], tableName: (RelationID) -> String) -> [PreparedUnit] {
        let viewPlaces: [RelationID: StatePlace] = outletPlaces
        func table(ofView id: RelationID) -> PreparedUnit.Table? {
            guard let view: ViewTable = views[id], !view.isCold else { return nil }
            return PreparedUnit.Table(of: view, name: tableName(id), place: viewPlaces[id])
        }
        let derivedViews: [DerivedView] = derivedViews
        let bySource: [OperatorID: [DerivedView]] = Dictionary(grouping: derivedViews, by: \.node)
        var units: [PreparedUnit] = hotOperators.compactMap { id, _, bytes in
            guard let node: Node = nodes[id], let shape = ColdShape(node.spec, inputs: node.inputs),
                let tables: [PreparedUnit.Table] = preparableTables(of: node, shape)
            else { return nil }
            var derived: [PreparedUnit.Derived] = []
            var names: [RelationID: String] = [:]
            for view in bySource[id] ?? [] {
                let specs: [GraphNode] = view.steps.map(\.spec)
                guard let own: PreparedUnit.Table = table(ofView: view.id),
                    specs.flatMap(\.kind.expressions).plugins.isEmpty
                else { return nil }
                derived.append(PreparedUnit.Derived(table: own, steps: specs, stepInputs: view.steps.map(\.inputs)))
                names[view.id] = own.blank.name
            }
            return PreparedUnit(
                node: id, shape: shape, tables: tables, derived: derived, views: names,
                bytes: names.keys.reduce(bytes) { $0 + (views[$1]?.byteCount ?? 0) })
        }
        for id in Set(views.keys).subtracting(derivedViews.map(\.id)).sorted() {
            guard let own: PreparedUnit.Table = table(ofView: id) else { continue }
            units.append(
                PreparedUnit(
                    node: nil, shape: nil, tables: [own], derived: [], views: [id: own.blank.name],
                    bytes: views[id]?.byteCount ?? 0))
        }
        return units
    }

    /// nil if one of the operator's tables cannot be kept. A side that looks up its rows in a table needs none.
    private func preparableTables(of node: Node, _ shape: ColdShape) -> [PreparedUnit.Table]? {
        switch node.spec.kind {
        case .process: return nil
        case .aggregate(let aggregate) where aggregate.calls.contains(where: { $0.key != nil }): return nil
        case .over(let over):
            for case .aggregate(let call) in over.calls.map(\.function) where call.key != nil { return nil }
        default: break
        }
        var tables: [PreparedUnit.Table] = []
        for (number, blank) in Self.tables(of: shape.blank, node.spec, places).enumerated()
        where node.operation.lookup?.port != number {
            guard var table = PreparedUnit.Table(blank, storeKey: shape.tableKeys[number]) else { return nil }
            table.hasSums = shape.isAggregate
            tables.append(table)
        }
        return tables.isEmpty ? nil : tables
    }

    /// Before the first epoch: gives these empty operators and views the rows of this worker's vnodes, as state on disk.
    ///
    /// - Parameter units: those that ``PreparedState/has(_:own:)``.
    /// - Returns: the work that brings them into memory.
    package func open(
        _ units: [PreparedUnit], from prepared: PreparedState, views: [RelationID: ViewTable], on disk: ColdDisk
    )
        -> WarmUp
    {
        let own: [Bool] = ownVNodes
        var opened: [ViewTable] = []
        for unit in units {
            var stores: [String: ColdStore] = [:]
            if let id: OperatorID = unit.node, let node: Node = nodes[id] {
                spill(id, to: disk, keepsHistory: false)
                for table in Self.tables(of: node.operation, node.spec, places) { stores[table.name] = table.cold }
            }
            for (id, name) in unit.views {
                guard let view: ViewTable = views[id] else { continue }
                view.spill(to: disk)
                stores[name] = view.cold?.store
                opened.append(view)
            }
            for name in unit.tableNames {
                guard let store: ColdStore = stores[name] else { preconditionFailure("\(name) has not gone to disk") }
                for version in prepared.versions(of: name, own: own) { store.attach(version) }
            }
        }
        return WarmUp(operators: units.compactMap(\.node), views: opened)
    }
}
