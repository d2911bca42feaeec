/// A point read: a client's request for the one row of a view that has a given key, with the key's values still as
/// text. It is quicker than a query, because it needs no plan, and involves only the worker thread that owns the key.
/// ``ViewPartitioning`` below helps to find that worker.
package struct LookUp: Sendable {
    package struct Value: Sendable {
        /// The name of the column, or nil for the key's column at the same position.
        var column: String?
        var text: String
        /// Whether the value was written as a number, which can be compared only with a column of numbers.
        var isNumber: Bool

        package init(column: String? = nil, _ text: String, isNumber: Bool = false) {
            (self.column, self.text, self.isNumber) = (column, text, isNumber)
        }
    }

    package let view: String
    private let columns: [String]?
    private let values: [Value]

    /// - Parameter columns: nil for all.
    package init(view: String, columns: [String]? = nil, values: [Value]) {
        (self.view, self.columns, self.values) = (view, columns, values)
    }

    /// Returns the values of the key in its order, and the columns to show. Returns nil if anything is unusual or
    /// wrong. An ordinary query then gives the answer, or the error.
    package func resolve(_ relation: Relation) -> (key: [Datum], shown: [Int])? {
        guard relation.hasShards, !values.isEmpty, values.count == relation.key.count else {
            return nil
        }
        var key: [Datum] = []
        for (place, index) in relation.key.enumerated() {
            let column = relation.columns[index]
            guard
                let value = values[place].column == nil
                    ? values[place] : values.first(where: { $0.column?.utf8.elementsEqual(column.name.utf8) == true }),
                !value.text.utf8.contains(0)
            else { return nil }
            switch column.type {
            case .smallint, .integer, .bigint: break
            case .text, .uuid, .boolean: if value.isNumber { return nil }
            // Words such as "today" need a clock.
            case .date, .timestamp, .timestamptz: if value.isNumber || value.text.first?.isNumber != true { return nil }
            default: return nil
            }
            do throws(RowError) { key.append(try TextFormat.parse(value.text, as: column.type)) } catch { return nil }
        }
        guard let columns else { return (key, Array(relation.columns.indices)) }
        let shown = columns.compactMap { name in relation.columns.firstIndex { $0.name.utf8.elementsEqual(name.utf8) } }
        return Set(shown).count == columns.count ? (key, shown) : nil
    }

    /// Returns the rows whose `columns` have these values.
    package static func rows(_ rows: [Delta], where columns: [Int], are values: [Column]) -> [Delta] {
        rows.compactMap { delta in
            let kept = delta.kept { row in
                zip(columns, values).allSatisfy { RowOrder.isIdentical(delta.columns[$0], row, $1, 0) }
            }
            return kept.count > 0 ? kept : nil
        }
    }
}

/// Finds from a row's key the vnode in which the row of a view lies. A vnode is a range of hashes that one worker owns.
package struct ViewPartitioning {
    private var places = RowDistribution()

    /// `nodes` must be all nodes of the graph, in topological order.
    package init(_ nodes: [GraphNode]) { for node in nodes { places.add(node) } }

    package func knows(_ node: OperatorID) -> Bool { places.types[node] != nil }

    /// Returns the hash that decides the vnode of the row whose columns `key` have these values, or nil if the key does
    /// not tell where the row lies.
    package func hash(of node: OperatorID, key: [Int], _ values: [Column]) -> UInt64? {
        route(of: node, key: key).map { Self.hashes($0.map { values[$0] }, count: 1)[0] }
    }

    /// Returns the *route*: the positions of the key's columns that decide the vnode. nil if a row may lie anywhere.
    package func route(of node: OperatorID, key: [Int]) -> [Int]? {
        if case .columns(let list) = places.place(of: node, column: key.firstIndex) { list } else { nil }
    }

    /// The hashes that place rows, given the columns of their route.
    package static func hashes(_ columns: [Column], count: Int) -> [UInt64] {
        let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
        return (0..<count).map { keys.hash(at: $0) }
    }
}
