package import Dataflow

/// Describes deployed operators as fragments of SQL, for EXPLAIN and TRACE. Operators have no names for their columns,
/// so this type derives the names by following the columns from the tables.
package struct OperatorText {
    private let catalog: Catalog
    private let nodes: [OperatorID: GraphNode]
    private var known: [OperatorID: [String]] = [:]

    private static let lengthMax: Int = 300

    package init(_ catalog: Catalog, nodes: [OperatorID: GraphNode]) { (self.catalog, self.nodes) = (catalog, nodes) }

    /// The relations whose SQL the operators of `owner` can reveal: `owner` itself, and the plain views and functions
    /// that were inlined into it. A client may see these operators' SQL only if it may see all of these definitions.
    package func definitions(behind owner: RelationID) -> Set<RelationID> {
        var found: Set<RelationID> = [owner]
        var open: [RelationID] = catalog[owner]?.dependencies ?? []
        while let id = open.popLast() {
            guard let relation = catalog[id] else { continue }
            switch relation.kind {
            case .view, .function: if found.insert(id).inserted { open += relation.dependencies }
            default: break
            }
        }
        return found
    }

    /// Returns the SQL that an operator computes, such as `WHERE price > 0`, or nil if there is none to show.
    ///
    /// - Parameter column: the only column of a projection to show. With nil, all computed columns are shown.
    package mutating func sql(of id: OperatorID, column: Int? = nil) -> String? {
        guard let node: GraphNode = nodes[id] else { return nil }
        let inputs: [[String]] = node.inputs.map { names(of: $0) }
        let all: [String] = inputs.flatMap { $0 }
        func clause(_ words: String, _ columns: [Int]) -> [String] {
            columns.isEmpty ? [] : ["\(words) \(Self.list(columns, all))"]
        }
        func order(_ keys: [SortKey]) -> [String] {
            let terms: [String] = keys.map { key in
                let nulls: String =
                    key.nullsFirst == key.descending ? "" : key.nullsFirst ? " NULLS FIRST" : " NULLS LAST"
                return Self.list([key.column], all) + (key.descending ? " DESC" : "") + nulls
            }
            return keys.isEmpty ? [] : ["ORDER BY " + terms.joined(separator: ", ")]
        }
        func equal(_ left: [Int], _ right: [Int]) -> [String] {
            zip(left, right).map { "\(Self.list([$0], all)) = \(Self.list([$1], inputs.last ?? []))" }
        }
        let parts: [String]
        switch node.kind {
        case .filter(let condition): parts = ["WHERE \(ExpressionText.describe(condition, all))"]
        case .project(let expressions):
            let shown: [Expression] = expressions.indices.filter { $0 == column ?? $0 }.map { expressions[$0] }
            parts = [
                shown.filter { !$0.children.isEmpty }.map { ExpressionText.describe($0, all) }.joined(separator: ", ")
            ]
        case .join(let join):
            let on: [String] =
                equal(join.leftKeys, join.rightKeys) + (join.condition.map { [ExpressionText.describe($0, all)] } ?? [])
            parts = on.isEmpty ? [] : ["ON \(on.joined(separator: " AND "))"]
        case .asOf(let join):
            let times: String =
                "\(Self.list([join.leftTime], all)) \(join.comparison.rawValue) \(Self.list([join.rightTime], inputs.last ?? []))"
            parts = ["ON " + (equal(join.leftKeys, join.rightKeys) + [times]).joined(separator: " AND ")]
        case .aggregate(let aggregate):
            let calls: String = aggregate.calls.map { Self.text($0, all) }.joined(separator: ", ")
            parts = (calls.isEmpty ? [] : [calls]) + clause("GROUP BY", aggregate.groupBy)
        case .topN(let top):
            parts = clause("PARTITION BY", top.partitionBy) + order(top.orderBy)
        case .over(let over):
            parts = clause("PARTITION BY", over.partitionBy) + order(over.orderBy)
        case .exchange(let key, _), .upsert(let key, _): parts = [Self.list(key, all)]
        case .expand(let expand): parts = [expand.functions.map { Self.text($0, all) }.joined(separator: ", ")]
        // The conditions of a pattern refer to the matched rows, and not to the operator's input.
        case .process: parts = []
        default: parts = [node.kind.expressions.map { ExpressionText.describe($0, all) }.joined(separator: ", ")]
        }
        let text: String = parts.joined(separator: " ")
        return text.isEmpty ? nil : Self.cut(text)
    }

    /// The part of a view's SQL that an operator computes, as `EXPLAIN ANALYZE` and `EXPLAIN WHY` show it.
    ///
    /// Unlike ``sql(of:column:)``, it also covers operators that have no clause of their own, such as the indexes and
    /// lookups of a join of many tables. It returns nil for an operator that only collects rows, such as a union.
    package mutating func part(of id: OperatorID) -> String? {
        guard let node: GraphNode = nodes[id] else { return nil }
        let inputs: [[String]] = node.inputs.map { names(of: $0) }
        let first: [String] = inputs.first ?? []
        let last: [String] = inputs.last ?? []
        let origin: String = node.inputs.last.flatMap { relation(behind: $0) }.map { "\($0) " } ?? ""
        func equalities(_ left: [Int], _ right: [Int]) -> String {
            zip(left, right).map { "\(Self.list([$0], first)) = \(Self.list([$1], last))" }.joined(separator: " AND ")
        }
        let text: String?
        switch node.kind {
        case .project: text = "SELECT " + names(of: id).joined(separator: ", ")
        case .exchange(let key, _): text = key.isEmpty ? nil : "by (\(Self.list(key, first)))"
        case .index(let key), .upsert(let key, _): text = "\(origin)by (\(Self.list(key, first)))"
        case .versions(let versions): text = "\(origin)FOR SYSTEM_TIME, by (\(Self.list(versions.key, first)))"
        case .lookup(let lookup): text = "JOIN \(origin)ON \(equalities(lookup.join.leftKeys, lookup.join.rightKeys))"
        case .asOf(let join) where node.kind.isLookup:
            let time: String = Self.list([join.leftTime], first)
            text = "JOIN \(origin)FOR SYSTEM_TIME AS OF \(time) ON \(equalities(join.leftKeys, join.rightKeys))"
        case .topN(let top):
            let clauses: [String?] = [sql(of: id), top.limit < Int.max ? "LIMIT \(top.limit)" : nil]
            text = clauses.compactMap { $0 }.joined(separator: " ")
        case .session(let session):
            let gap: String = TextFormat.string(.interval(Interval(microseconds: session.gap)))
            let key: String =
                session.partitionBy.isEmpty ? "" : " PARTITION BY \(Self.list(session.partitionBy, first))"
            text = "session(\(Self.list([session.time], first)), '\(gap)')\(key)"
        case .temporal(let temporal):
            text = "WHERE \(Self.list(Set(temporal.bounds.map(\.column)).sorted(), first)) is compared with now()"
        case .gate(let gate):
            let times: String = Self.list(gate.moments.map(\.column), first)
            text = "rows \(gate.kind == .keeps ? "stay" : "wait") until the watermark passes \(times)"
        default: text = sql(of: id)
        }
        return text.flatMap { $0.isEmpty ? nil : Self.cut($0) }
    }

    /// The name of the table or view whose rows reach an operator without being joined or grouped on the way.
    private func relation(behind id: OperatorID) -> String? {
        var next: OperatorID? = id
        while let node: GraphNode = next.flatMap({ nodes[$0] }) {
            switch node.kind {
            case .source, .upsert, .view: return catalog.name(of: node.owner)
            case .project, .filter, .exchange, .index, .records, .versions: next = node.inputs.first
            default: return nil
            }
        }
        return nil
    }

    mutating func names(of id: OperatorID) -> [String] {
        if let names: [String] = known[id] { return names }
        // Inputs have lower ids. A loop needs no deep stack for a long chain of them.
        var (open, needed): ([OperatorID], Set<OperatorID>) = ([id], [])
        while let next: OperatorID = open.popLast() {
            if known[next] == nil, needed.insert(next).inserted { open += nodes[next]?.inputs ?? [] }
        }
        for node in needed.sorted().compactMap({ nodes[$0] }) {
            let found: [String] = Array(outputs(of: node).prefix(node.types.count))
            known[node.id] = found + (found.count..<node.types.count).map { "#\($0 + 1)" }
        }
        return known[id] ?? []
    }

    /// The names of its first columns, as far as they are known.
    private func outputs(of node: GraphNode) -> [String] {
        let all: [String] = node.inputs.flatMap { known[$0] ?? [] }
        switch node.kind {
        case .source(let table): return catalog[table]?.schema?.sourceColumns.map(\.name) ?? []
        case .view(let view): return catalog[view.id]?.columns.map(\.name) ?? []
        case .project(let expressions):
            return expressions.map { expression in
                let text: String = Self.cut(ExpressionText.describe(expression, all))
                let isPlain: Bool = text.prefix { $0 != "(" }.allSatisfy { $0 != " " }
                return isPlain || expression.children.isEmpty ? text : "(\(text))"
            }
        case .aggregate(let aggregate):
            return aggregate.groupBy.map { Self.list([$0], all) } + aggregate.calls.map { Self.text($0, all) }
        case .expand(let expand):
            return all + expand.functions.flatMap { call in call.types.map { _ in Self.text(call, all) } }
        case .repeated(let count): return all.indices.filter { $0 != count }.map { all[$0] }
        case .over(let over): return all + over.calls.map { _ in "… OVER (…)" }
        case .topN: return all + ["row_number()"]
        case .session: return all + ["window_start", "window_end"]
        case .versions: return Array(all.prefix(node.types.count - 2)) + ["valid_from", "is_valid"]
        default: return all
        }
    }

    private static func list(_ columns: [Int], _ names: [String]) -> String {
        columns.map { names.indices.contains($0) ? names[$0] : "#\($0 + 1)" }.joined(separator: ", ")
    }

    private static func text(_ call: AggregateCall, _ names: [String]) -> String {
        let arguments: String = call.arguments.isEmpty ? "*" : list(call.arguments, names)
        return "\(call.function.rawValue)(\(call.isDistinct ? "DISTINCT " : "")\(arguments))"
    }

    private static func text(_ call: OperatorKind.Expand.Call, _ names: [String]) -> String {
        cut(
            "\(call.key.functionName)(\(call.arguments.map { ExpressionText.describe($0, names) }.joined(separator: ", ")))"
        )
    }

    private static func cut(_ text: String) -> String {
        text.utf8.count <= lengthMax ? text : text.prefix(lengthMax) + "…"
    }
}
