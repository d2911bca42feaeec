internal import Coordination
package import Dataflow
package import SQL
package import Session

/// This module's entry point, which gives sessions the system tables and functions: `pg_catalog`, `information_schema`
/// and `dataprism`. Before a query runs, `fill` replaces each scan of a system table with its rows, and binds each call
/// of a system function to the session.
package struct AllSystemSchemas: SystemSchemas {
    package init() {}

    package var objects: SystemObjects { SystemTable.objects }

    package func fill(_ plan: QueryPlan, in context: SystemContext, _ lease: FunctionLease) async throws(SessionError)
        -> QueryPlan
    {
        try await context.fill(plan, lease)
    }
}

extension Catalog {
    /// A catalog without a node, in which pipeline files are checked. They may name the schema `dataprism`.
    package static var forFiles: Catalog { Catalog().with(SystemTable.objects) }
}

extension SystemContext {
    fileprivate func fill(_ given: QueryPlan, _ lease: FunctionLease) async throws(SessionError) -> QueryPlan {
        var plan: QueryPlan = try await lend(given, lease)
        for (place, node) in given.graph.nodes.enumerated() {
            guard case .scan(let id) = node.kind, let table: SystemTable = SystemTable.byID[id] else { continue }
            var context: SystemContext = self
            context.onlyName = given.name(wantedOf: node)
            plan.graph.nodes[place].kind = .values(try await table.rows(context, given.columnsRead(of: node)))
        }
        for (place, recursion) in (given.recursions ?? []).enumerated() {
            plan.recursions?[place].base = try await fill(recursion.base, lease)
            plan.recursions?[place].step = try await fill(recursion.step, lease)
        }
        plan.readsSystem = nil
        return plan
    }

    /// Binds the plan's calls of system functions to this context. Calls with constant arguments become their values,
    /// so that look-ups and indexes can use them.
    private func lend(_ given: QueryPlan, _ lease: FunctionLease) async throws(SessionError) -> QueryPlan {
        var found: [String: (function: SystemFunction, body: SystemFunction.Body)] = [:]
        for name in Set(given.graph.nodes.flatMap { $0.kind.expressions.flatMap(\.systemNames) }) {
            if let function: SystemFunction = SystemFunction.byName[name] {
                found[name] = (function, try await function.prepare(self))
            }
        }
        let isSteady: Bool = !found.values.contains { $0.function.isVolatile }
        var unknown: RowFailure?
        func replace(_ name: String, _ operands: [Expression], _ type: DataType) -> Expression {
            if name == SystemSignature.statementTime {
                return began.map { .literal(.timestamptz($0), type: type) } ?? .now
            }
            guard let (function, body) = found[name] else { return .system(name, operands, type: type) }
            let values: [Datum] = operands.compactMap { if case .literal(let value, _) = $0 { value } else { nil } }
            if isSteady, values.count == operands.count {
                do throws(RowFailure) {
                    return .literal(try function.value(of: values, as: type, body), type: type)
                } catch {
                    // As in PostgreSQL, a constant must name something even if no row needs it.
                    if name == SystemSignature.toOID { unknown = unknown ?? error }
                }
            }
            return .call(lease.lend(function.scalar(operands.map(\.type), type, body)), operands, type: type)
        }
        var plan: QueryPlan = given
        for (place, node) in given.graph.nodes.enumerated() {
            plan.graph.nodes[place].kind = node.kind.mapping { expression in
                let lent: Expression = expression.replacingSystemCalls(replace)
                guard !isSteady else { return lent }
                var room: Int = 8
                let guarded: Expression = lent.guardingEffects(room: &room)
                if room < 0 {
                    unknown = RowFailure(
                        .programLimitExceeded, "an expression has too many calls with effects that depend on each other"
                    )
                }
                return guarded
            }
        }
        if let unknown { throw SessionError(.statement, unknown.code, unknown.message) }
        return plan
    }
}

extension QueryPlan {
    /// The columns of a node that matter to the answer, as far as filters and projections show it.
    fileprivate func columnsRead(of node: GraphNode) -> Set<Int> {
        if node.id == output { return Set(node.types.indices) }
        var needed: Set<Int> = []
        for reader in graph.nodes where reader.inputs.contains(node.id) {
            switch reader.kind {
            case .filter(let condition): needed.formUnion(condition.columns.union(columnsRead(of: reader)))
            case .project(let expressions): for expression in expressions { needed.formUnion(expression.columns) }
            default: return Set(node.types.indices)
            }
        }
        return needed
    }
}
