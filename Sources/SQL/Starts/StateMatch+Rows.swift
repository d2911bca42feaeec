internal import Dataflow

/// When a user changes a view so that the new query applies only to later records, the new operators must continue from
/// the state of the *former* (old) version instead of reading the log again. ``StateMatch`` finds that state, and this
/// part of it handles joins, rankings and all other operators but aggregates.
///
/// For each such operator of the new version, it looks for a former operator that does the same with the same input
/// rows, perhaps in other column positions, and notes the steps that convert that operator's state. A join side that
/// merely stores the rows of a table with a key can be refilled from that table instead. If neither way works, the
/// change is refused.
extension StateMatch {
    /// One input of an operator.
    private struct Port {
        /// The values of the input's columns, as expressions over the former operator's columns of this input, or over
        /// those of ``table``.
        var values: [Expression]
        /// Set if a join can get this side from the rows of a table with a key, on each worker by itself.
        var table: OperatorID?
        /// The filter of a side for which ``table`` is set.
        var conditions: Set<Expression> = []
        var isEmpty: Bool
    }

    /// A description of what an operator does with its inputs, which does not depend on the positions of their columns.
    private struct Signature: Equatable {
        var kind: OperatorKind
        var conditions: Set<Expression>?
    }

    /// To keep the columns of the two inputs, of the tables behind them and of the results distinct within one
    /// expression, each of these groups is numbered from its own multiple of this distance.
    private static let spacing: Int = 100_000

    func rows(of node: GraphNode, _ inputs: [Flow]) throws(Failure) -> Flow {
        let join: OperatorKind.Join? = if case .join(let own) = node.kind { own } else { nil }
        if join == nil, inputs.first?.isEmpty == true, !node.kind.keepsRightSide { return [] }
        let givesNothing: Bool =
            join.map {
                inputs[0].isEmpty && $0.kind != .full || inputs[1].isEmpty && [.inner, .semi].contains($0.kind)
            } ?? false
        for former in isFormer(node.id) ? [node] : formerNodes.filter({ $0.kind.name == node.kind.name }) {
            var formerInputs: [Flow] = []
            for input in former.inputs { formerInputs.append(try flow(input)) }
            guard let own: [Port] = ports(of: node, inputs, as: former, formerInputs),
                let earlier: [Port] = ports(of: former, formerInputs, as: former, formerInputs)
            else { continue }
            var numbered: [Expression] = []
            guard try signature(of: node, own, &numbered) == signature(of: former, earlier, &numbered) else { continue }
            let isSame: Bool = zip(own, earlier).allSatisfy { $0.values == $1.values && $0.conditions == $1.conditions }
            guard isSame || node.kind.takesOtherColumns else { continue }
            if node.kind.keepsState { note(node, from: former, isSame: isSame, steps(own, from: former)) }
            if givesNothing { return [] }
            if join?.kind == .anti, inputs[1].isEmpty { return inputs[0] }
            // All indexes of a table by its key have the same rows.
            let table: OperatorID? = if case .index = node.kind { own[0].table } else { nil }
            return [
                Branch(
                    origin: table ?? former.id, conditions: table == nil ? [] : own[0].conditions,
                    values: results(of: node, own))
            ]
        }
        // A join that only later records reach needs nothing but the table that it looks up.
        if givesNothing, case let own = inputs.indices.compactMap({ tablePort($0, of: node, inputs[$0]) }),
            own.count == inputs.count(where: { !$0.isEmpty })
        {
            let steps: [StateConversion.Step] = inputs.indices.compactMap { port in
                tablePort(port, of: node, inputs[port])?.table.flatMap { tableNodes[$0] }.map {
                    .refill(port: port, from: $0)
                }
            }
            note(node, from: nil, isSame: false, steps)
            return []
        }
        throw .noStart("its \(node.kind.title) needs rows or columns that the present version has not kept")
    }

    private func ports(of node: GraphNode, _ inputs: [Flow], as former: GraphNode, _ formerInputs: [Flow]) -> [Port]? {
        guard inputs.count == formerInputs.count else { return nil }
        var ports: [Port] = []
        for (port, types) in inputTypes(of: node).enumerated() {
            if let own: Port = tablePort(port, of: node, inputs[port]),
                own.table == tablePort(port, of: former, formerInputs[port])?.table
            {
                ports.append(own)
                continue
            }
            guard
                let values: [Expression] = columns(
                    of: inputs[port], types, from: formerInputs[port], mayBeUnknown: !node.kind.keepsState)
            else {
                return nil
            }
            ports.append(Port(values: values, isEmpty: inputs[port].isEmpty))
        }
        return ports
    }

    /// Returns the input as a table's rows. nil unless the input is the rows of a table with a key, on the workers that
    /// have them, and the operator merely keeps these rows.
    private func tablePort(_ port: Int, of node: GraphNode, _ input: Flow) -> Port? {
        guard node.kind.canRefill(port, inputs: inputTypes(of: node)), input.count == 1,
            input[0].placement == .asAtOrigin,
            case .upsert? = nodes[input[0].origin]?.kind
        else { return nil }
        func shifted(_ value: Expression) -> Expression { value.mappingColumns { $0 + 2 * Self.spacing } }
        return Port(
            values: input[0].values.map(shifted), table: input[0].origin,
            conditions: Set(input[0].conditions.map(shifted)), isEmpty: false)
    }

    private func steps(_ ports: [Port], from former: GraphNode) -> [StateConversion.Step] {
        ports.prefix(former.kind.keepsRightSide ? 2 : 1).enumerated().filter { !$1.isEmpty }.map { port, own in
            own.table.flatMap { tableNodes[$0] }.map { .refill(port: port, from: $0) }
                ?? rowStep(from: former, port: port, own.values)
        }
    }

    private static func apart(_ value: Expression, port: Int) -> Expression {
        value.mappingColumns { $0 + port * spacing }
    }

    /// - Parameter numbered: the values that have a number already. Equal values get the same number.
    private func signature(of node: GraphNode, _ ports: [Port], _ numbered: inout [Expression]) throws(Failure)
        -> Signature
    {
        let values: [[Expression]] = ports.enumerated().map { port, own in own.values.map { Self.apart($0, port: port) }
        }
        let numbers: [[Int]] = values.map { $0.map { numbered.place(of: $0) } }
        var signature = Signature(kind: node.kind.renumbered(numbers, tables: formerTables), conditions: [])
        switch node.kind {
        case .index: signature.conditions = ports[0].conditions
        case .join(let join):
            signature.conditions = try conjuncts(
                of: join.condition ?? .boolean(true), over: Array(values.joined()), at: nil)
            for (port, own) in ports.enumerated() {
                signature.conditions?.formUnion(own.conditions.map { Self.apart($0, port: port) })
            }
        case .expand(var expand):
            expand.panes = nil
            for index in expand.functions.indices {
                expand.functions[index].arguments = try expand.functions[index].arguments.composed(with: values[0]).map
                {
                    simplified($0, at: nil)
                }
            }
            signature.kind = .expand(expand)
        default: break
        }
        return signature
    }

    private func results(of node: GraphNode, _ ports: [Port]) -> [Expression] {
        var passed: [Expression] = []
        for (port, own) in ports.prefix(node.kind.inputsPassedOn).enumerated() {
            passed += own.values.map { value in
                let moved: Expression = Self.apart(value, port: port)
                guard node.kind.mayLack(port), moved.columnIndex == nil, moved.literalValue != .null else {
                    return moved
                }
                return (port == 0 ? Marker.leftOrNull : .rightOrNull).applied(to: moved)
            }
        }
        return passed.prefix(node.types.count)
            + node.types.dropFirst(passed.count).enumerated().map { .column(4 * Self.spacing + $0, type: $1) }
    }
}

extension OperatorKind {
    /// Whether the operator passes on the columns that it does not read, so that its stored rows can be given other
    /// such columns.
    fileprivate var takesOtherColumns: Bool { inputsPassedOn > 0 }

    /// How many inputs give the first columns of the output. The state of the operator is rows of its inputs.
    fileprivate var inputsPassedOn: Int {
        switch self {
        case .join(let join): join.kind.isWide ? 2 : 1
        case .asOf, .lookup: 2
        case .topN, .session, .over, .temporal, .gate, .expand, .index, .repeated: 1
        default: 0
        }
    }

    /// Whether the state of this input follows from its rows, and at most from the counts that the other input has.
    fileprivate func canRefill(_ port: Int, inputs: [[DataType]]) -> Bool {
        switch self {
        case .join(let join) where join.onlyCountsRows(of: inputs[1]): true
        case .join(let join): join.constant == nil && !(port == 0 ? join.kind.tracksLeft : join.kind.tracksRight)
        case .index: true
        default: false
        }
    }

    fileprivate var keepsRightSide: Bool {
        switch self {
        case .join, .asOf: true
        default: false
        }
    }

    /// Whether a result may have NULLs in the place of this input's row.
    fileprivate func mayLack(_ port: Int) -> Bool {
        switch self {
        case .join(let join): join.kind == .full || join.kind == .left && port == 1
        case .asOf(let join): join.isOuter && port == 1
        case .lookup(let lookup): lookup.join.kind == .left && port == 1
        default: false
        }
    }

    fileprivate var title: String {
        switch self {
        case .gate, .watermark: "EMIT ON WINDOW CLOSE or keep"
        case .index, .lookup, .paths: "join of many tables"
        case .records, .versions: "FOR SYSTEM_TIME AS OF"
        case .over: "window function"
        default: name
        }
    }

    /// Returns the operator with other numbers for the columns of each input, and with other tables. A join loses its
    /// condition.
    fileprivate func renumbered(_ numbers: [[Int]], tables: ([RelationID]) -> [RelationID]) -> OperatorKind {
        func first(_ column: Int) -> Int { numbers[0][column] }
        func second(_ column: Int) -> Int { numbers[1][column] }
        func moved(_ expiry: Expiry?, _ number: (Int) -> Int) -> Expiry? {
            expiry.map { Expiry(column: number($0.column), offset: $0.offset, sources: tables($0.sources)) }
        }
        switch self {
        case .join(let join):
            func bound(_ pair: Join.Range.Pair?) -> Join.Range.Pair? {
                pair.map { .init(left: first($0.left), right: second($0.right)) }
            }
            return .join(
                Join(
                    kind: join.kind, leftKeys: join.leftKeys.map(first), rightKeys: join.rightKeys.map(second),
                    nullSafe: join.nullSafe,
                    leftExpiry: moved(join.leftExpiry, first),
                    rightExpiry: moved(join.rightExpiry, second),
                    constant: join.constant,
                    range: join.range.map { Join.Range(upper: bound($0.upper), lower: bound($0.lower)) }))
        case .asOf(let join):
            var own: AsOf = join.mappingColumns(left: first, right: second)
            own.leftExpiry = moved(join.leftExpiry, first)
            own.rightExpiry = moved(join.rightExpiry, second)
            return .asOf(own)
        case .topN(var top):
            top.partitionBy = top.partitionBy.map(first)
            top.orderBy = top.orderBy.map { $0.mappingColumn(first) }
            top.expiry = moved(top.expiry, first)
            return .topN(top)
        case .session(var session):
            session.partitionBy = session.partitionBy.map(first)
            session.time = first(session.time)
            session.until = session.until.map(first)
            session.expiry = moved(session.expiry, first)
            return .session(session)
        case .over(let given):
            guard case .over(var over) = Analytic.over(given).mappingColumns(first) else { return self }
            over.expiry = moved(given.expiry, first)
            over.rowExpiry = moved(given.rowExpiry, first)
            return .over(over)
        case .temporal(var temporal):
            for index in temporal.bounds.indices {
                temporal.bounds[index].column = first(temporal.bounds[index].column)
            }
            return .temporal(temporal)
        case .gate(var gate):
            for index in gate.moments.indices { gate.moments[index].column = first(gate.moments[index].column) }
            gate.moments.sort { $0.column < $1.column }
            return .gate(gate)
        case .index(let key): return .index(key: key.map(first))
        case .lookup(var lookup):
            lookup.join.leftKeys = lookup.join.leftKeys.map(first)
            lookup.join.rightKeys = lookup.join.rightKeys.map(second)
            return .lookup(lookup)
        case .repeated(let count): return .repeated(count: first(count))
        case .watermark(let own): return .watermark(tables: tables(own))
        case .records(let table): return .records(table: tables([table])[0])
        default: return self
        }
    }
}
