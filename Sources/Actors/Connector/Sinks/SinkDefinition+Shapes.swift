package import Dataflow

// A user can deploy a change of the pipeline's SQL (a *release*) that gives a running sink another query, with other
// columns. Changes in the old columns may then still wait to be written. The functions here group waiting changes by
// their columns, and convert them into one batch. They also *net* a batch, which removes the additions and removals
// that cancel each other.
//
// Each query that a sink has had is an *input*, identified by a rising number. Each set of columns is a *shape*.
// *Places* are the hidden columns of an ordered sink that name each row's source record.

/// A batch is written in the shape of the input that it ends with.
extension SinkDefinition {
    /// The ``SinkShape/lastInput`` of the shape that the sink had with `input`. `Int64.max` stands for the present
    /// shape.
    func shape(of input: Int64?) -> Int64 { shapes.first { $0.lastInput >= input ?? id }?.lastInput ?? .max }

    /// Returns the sink's definition as it was with this input.
    func with(input: Int64?) -> SinkDefinition {
        guard let shape: SinkShape = shapes.first(where: { $0.lastInput >= input ?? id }) else { return self }
        var sink: SinkDefinition = self
        sink.isOrdered = shape.columns.last?.name == SinkShape.places.last?.name ? true : nil
        sink.columns = shape.columns.dropLast(sink.isOrdered == true ? SinkShape.places.count : 0)
        sink.key = shape.key
        sink.options.merge(shape.options ?? [:]) { _, former in former }
        return sink
    }

    /// Returns the columns that the sink had with this input, under their current names.
    private func presentColumns(of input: Int64?) -> [ColumnSchema] {
        let names: [String: String] = shapes.first { $0.lastInput >= input ?? id }?.presentNames ?? [:]
        var columns: [ColumnSchema] = with(input: input).columns
        for index in columns.indices { columns[index].name = names[columns[index].name] ?? columns[index].name }
        return columns
    }

    /// Adds a last column that says which shape the rows have.
    static func marking(_ rows: [Delta], as shape: Int64) -> [Delta] {
        rows.map { delta in
            let mark: Column = .repeating(.bigint(shape), type: .bigint, count: delta.count)
            return Delta(columns: delta.columns + [mark], weights: delta.weights, count: delta.count)
        }
    }

    /// Groups the changes of the sink's shards by their shape, and removes the column that names it.
    func byShape(_ changes: [Delta]) -> [Int64: [Delta]] {
        guard !shapes.isEmpty else { return [.max: changes] }
        var found: [Int64: [Delta]] = [:]
        for var delta in changes where delta.count > 0 {
            let shape: Int64 = delta.columns.removeLast().withValues(as: Int64.self) { $0[0] }
            found[shape, default: []].append(delta)
        }
        return found
    }

    /// The changes in the present shape. Use it once the sink has written all changes in earlier shapes.
    package func inPresentColumns(_ changes: [Delta]) -> [Delta] { byShape(changes)[.max] ?? [] }

    /// Combines changes of several shapes into one batch, in the columns of the input that the batch ends with.
    ///
    /// Changes with earlier columns retract rows that the target has. A sink with a key writes all new rows, and
    /// removes the keys that are gone. A sink without a key leaves a written row alone if it is equal in the new
    /// columns.
    func joined(_ changes: [Int64: [Delta]], at input: Int64?) -> [Delta] {
        let (last, sink): (Int64, SinkDefinition) = (shape(of: input), with(input: input))
        let former: [Delta] = shapes.filter { $0.lastInput < last }.flatMap { shape in
            let old: SinkDefinition = with(input: shape.lastInput)
            let rows: [Delta] = Self.netted(changes[shape.lastInput] ?? [], shape.columns)
            let map = ColumnMap(from: presentColumns(of: shape.lastInput), to: presentColumns(of: input))
            return zip(map.apply(rows), rows).map { mapped, given in
                var mapped: Delta = mapped
                if sink.isOrdered == true { mapped.columns += given.columns.dropFirst(old.columns.count) }
                return sink.withPlaces(mapped)
            }
        }
        let own: [Delta] = changes[last] ?? []
        guard !former.isEmpty else { return own }
        guard !sink.key.isEmpty else { return sink.netted(former + own) }
        return SinkText.withoutRemovalsOfAddedKeys(former + Self.netted(own, sink.columns), sink)
    }

    /// For an ordered sink, pads rows whose source records are unknown with NULLs in the columns that name the record.
    func withPlaces(_ rows: Delta) -> Delta {
        var rows: Delta = rows
        rows.columns += batchColumns.dropFirst(rows.columns.count).map { Column(nulls: rows.count, of: $0.type) }
        return rows
    }

    func withoutPlaces(_ rows: Delta) -> Delta {
        Delta(columns: Array(rows.columns.prefix(columns.count)), weights: rows.weights, count: rows.count)
    }

    func netted(_ changes: [Delta]) -> [Delta] {
        let net: [Delta] = Self.netted(changes, batchColumns)
        return isOrdered == true && SinkBatch.removesRows(net) ? EventOrder(net, of: self).withoutOpposites : net
    }

    /// Removes the rows that cancel each other. The memory for this counts against the budget of backlogs.
    static func netted(_ changes: [Delta], _ columns: [ColumnSchema]) -> [Delta] {
        guard SinkBatch.removesRows(changes) else { return changes }
        let table = ViewTable(types: columns.map(\.type), key: [], in: .backlog)
        for delta in changes {
            table.apply(delta, epoch: 0)
            table.forget(before: 0)
        }
        return table.backlog(asOf: 0)
    }
}
