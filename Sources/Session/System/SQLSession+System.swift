internal import Coordination
internal import Dataflow
internal import SQL
internal import Synchronization

/// Gives a plan the rows of the system's relations, and the values of its functions.
extension SQLSession {
    /// A plan that names nothing of ``SystemObjects`` any more. It can run as long as the loan is kept.
    func filled(_ given: QueryPlan) async throws(SessionError) -> (plan: QueryPlan, loan: FunctionLoan?) {
        configured = nil
        let clock: Int64? = settings.asOf == nil ? transaction?.clock : nil
        let plan: QueryPlan = clock == nil ? given : given.at(clock: clock)
        guard plan.readsSystem == true else { return (plan, nil) }
        let committed: Catalog = await platform.catalogForQueries()
        var catalog: Catalog = withTemporary(transaction?.work.catalog ?? committed).limited(to: rights).with(
            SystemTable.objects)
        if settings.isDump { catalog = catalog.dumped }
        // The node's own schema has the name of the usual user, but is not that user's.
        catalog.searchPath = settings.searchPath.compactMap { name in
            name != "$user" ? name : catalog.namespaces[settings.user]?.name
        }
        let context: SystemContext = SystemContext(
            coordinator: platform.coordinator, queries: queries, rights: rights, catalog: catalog,
            settings: shownSettings, sessions: connected, own: connection, prepared: prepared.named,
            changes: SettingChanges(shownSettings), session: self, locks: lockCalls,
            began: clock.map { statementClock ?? $0 }, heirs: transaction?.work.heirs ?? [:])
        configured = context.changes
        let loan: FunctionLoan = FunctionLoan()
        return (try await context.fill(plan, loan), loan)
    }

    /// Does what `set_config` was asked to do in the query that has just run.
    func applyConfigured() throws(SessionError) {
        guard let changes: SettingChanges = configured.take() else { return }
        for change in changes.all { try set(change.name, to: change.value, isLocal: change.isLocal) }
    }
}

/// The calls of `set_config` in one query, which runs apart from its session.
final class SettingChanges: Sendable {
    typealias Change = (name: String, value: String?, isLocal: Bool)

    private static let countMax: Int = 1_000
    private let state: Mutex<(settings: SessionSettings, changes: [Change])>

    init(_ settings: SessionSettings) { state = Mutex((settings, [])) }

    var all: [Change] { state.withLock { $0.changes } }
    var settings: SessionSettings { state.withLock { $0.settings } }

    /// Returns the new value as SHOW gives it.
    func add(_ change: Change) throws(RowFailure) -> String {
        let before: SessionSettings = settings
        let after: SessionSettings
        do {
            after = try before.setting(change.name, to: change.value ?? SessionSettings().text(of: change.name) ?? "")
        } catch { throw RowFailure(error.code, error.message) }
        let count: Int = state.withLock { state in
            state.changes.removeAll { $0.name == change.name && $0.isLocal == change.isLocal }
            state.changes.append(change)
            state.settings = after
            return state.changes.count
        }
        guard count <= Self.countMax else {
            throw RowFailure(.programLimitExceeded, "a query can change \(Self.countMax) settings at most")
        }
        return after.text(of: change.name) ?? ""
    }
}

extension SystemContext {
    fileprivate func fill(_ given: QueryPlan, _ loan: FunctionLoan) async throws(SessionError) -> QueryPlan {
        var plan: QueryPlan = try await lend(given, loan)
        for (place, node) in given.graph.nodes.enumerated() {
            guard case .scan(let id) = node.kind, let table: SystemTable = SystemTable.byID[id] else { continue }
            var context: SystemContext = self
            context.onlyName = given.name(wantedOf: node)
            plan.graph.nodes[place].kind = .values(try await table.rows(context, given.columnsRead(of: node)))
        }
        for (place, recursion) in (given.recursions ?? []).enumerated() {
            plan.recursions?[place].base = try await fill(recursion.base, loan)
            plan.recursions?[place].step = try await fill(recursion.step, loan)
        }
        plan.readsSystem = nil
        return plan
    }

    /// Calls with constant arguments become their values, so that look-ups and indexes can use them.
    private func lend(_ given: QueryPlan, _ loan: FunctionLoan) async throws(SessionError) -> QueryPlan {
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
            return .call(loan.lend(function.scalar(operands.map(\.type), type, body)), operands, type: type)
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
