internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session
internal import Synchronization

// Before a release (a deployed change of the pipeline's SQL) is switched to or rolled back, the user is shown its
// "effects", and must accept the harmful ones. This file assembles that list. It takes the effects on relations from
// `ReleaseExchange`, and adds those on access: it tries the release's `GRANT` and policy statements on a copy of the
// rights, and finds the data that existing grants would newly expose. It also writes the statements with which a
// rollback restores the former rights.

/// One step of a release, as one change of the control log together with all its effects. Every command shows the user
/// this value, and carries out nothing else.
struct ReleaseStep: Sendable {
    var exchange: ReleaseExchange
    var access: [AccessOperation] = []
    var effects: [ReleaseEffect] = []
}

extension Releaser {
    /// Adds the changes of rights to a switch or a rollback, and decides which of its effects need consent.
    ///
    /// - Parameter written: the statements about rights, if they come from the client's text.
    func step(_ exchange: ReleaseExchange, written: [ParsedStatement]? = nil) async throws(SessionError) -> ReleaseStep
    {
        var step = ReleaseStep(exchange: exchange)
        await services.readAccessUpdates()
        let rights: Rights? = try await rights(toExchange: exchange.release)
        do throws(SQLError) {
            step.effects = try await SQLCompiler.binding {
                exchange.effects { rights?.allows(.see($0), in: exchange.before) != false }
            }
        } catch { throw SessionError(error) }
        if let terms: Release.Terms = exchange.release.terms, let before: Access = services.lastPolicy?.access {
            var access: Access = before
            access.follow(exchange.operations, exchange.before.state)
            let former: Set<RightsFact> = RightsFact.all(access, exchange.catalog)
            try await run(terms, written, in: &step, on: &access, rights)
            let present: Set<RightsFact> = RightsFact.all(access, exchange.catalog)
            if present == former { step.access = [] }
            let isFirst: Bool = exchange.release.rolledBack == nil && exchange.beginsPipeline
            let firstRelations = Set(exchange.release.members.filter { isFirst && $0.old == nil }.compactMap(\.new?.id))
            for (facts, holds) in [(former.subtracting(present), false), (present.subtracting(former), true)] {
                step.effects += facts.compactMap { fact -> ReleaseEffect? in
                    let effect: ReleaseEffect? = fact.effect(holds: holds, after: former, exchange.catalog)
                    return fact.relation.map(firstRelations.contains) == true
                        ? effect.map { ReleaseEffect($0.id, $0.text) } : effect
                }.sorted { $0.text < $1.text }
            }
            step.effects += try await Self.shownColumns(exchange, present.intersection(former), rights)
            if exchange.release.state == .switched {
                step.exchange.set(formerRights: Self.undoing(exchange, from: access, to: before))
            }
        }
        if let policy: Policy = services.lastPolicy {
            step.effects += exchange.unreadableViews(under: policy, changingRights: step.access)
        }
        step.effects = consent(to: exchange.release, isRollback: exchange.release.state != .switched).judge(
            step.effects)
        return step
    }

    func consent(to release: Release, isRollback: Bool = false) -> Consent {
        let unspent: [String] = acceptedOnce.filter {
            !isRollback && release.formerFile?.spentIDs?.contains($0) != true
        }
        return Consent(to: release, isRollback: isRollback, accepting: accepted + unspent)
    }

    private func run(
        _ terms: Release.Terms, _ written: [ParsedStatement]?, in step: inout ReleaseStep, on access: inout Access,
        _ rights: Rights?
    ) async throws(SessionError) {
        let catalog: Catalog = step.exchange.catalog
        let toNew: Bool = step.exchange.release.state == .switched
        func take(_ operations: [AccessOperation]) throws(SessionError) {
            var next: Access = access
            do { try next.apply(operations, catalog.state, time: 0) } catch { throw SessionError(error) }
            if Swift.exchange(&access, with: next) != next { step.access += operations }
        }
        if toNew, terms.hasAllRights {
            let ids: [RelationID] = (step.exchange.release.file?.relations ?? []).compactMap { catalog[named: $0]?.id }
            try await backend.caller.require(ids.map(Demand.own), rights, in: catalog, for: "revoke")
            try take(access.clearing(Set(ids.map(\.rawValue))))
        }
        if toNew { try take(try await takingBackRights(in: step.exchange, access, rights)) }
        for (place, text) in (toNew ? terms.rights : terms.formerRights).enumerated() {
            do throws(SessionError) {
                try take(try await operations(of: text, catalog, access, rights) + (toNew ? [] : [.cascade]))
            } catch  where !toNew && [.undefinedObject, .undefinedTable, .undefinedColumn].contains(error.code) {
                step.effects.append(ReleaseEffect("skip:\(place + 1)", "left out, because \(error.message): \(text)"))
            } catch {
                var failure: SessionError = error
                failure.position = written.map { $0[place].position + (error.position ?? 1) - 1 }
                if written == nil { failure.message = "\(text): \(error.message)" }
                throw failure
            }
        }
    }

    /// Returns the operations that one statement about rights would make. Throws unless the client may run it.
    func operations(of text: String, _ catalog: Catalog, _ access: Access, _ rights: Rights?)
        async throws(SessionError) -> [AccessOperation]
    {
        let bound: BoundStatement
        do throws(SQLError) {
            bound = try await SQLCompiler.inBackground(bytes: text.utf8.count) { () throws(SQLError) in
                try SQLCompiler.bind(
                    try SQLCompiler.parse(text, own: backend.sessions.features.statements)[0],
                    catalog: catalog.limited(to: rights))
            }
        } catch { throw SessionError(error) }
        guard case .action(let action) = bound else { return [] }
        let held = HeldGrant(after: access)
        let context = Action.Context(backend, rights: rights, holding: held)
        _ = try await Action.run(action, context, catalog, isInTransaction: false)
        let (operations, needs) = held.change.withLock { $0 }
        // Only administrators create roles. If none has done so, a grant to the role fails.
        if case .createRole(let name)? = operations.first, access[role: name] != nil || !context.allows(.right(.admin))
        {
            // A role that exists already must not go on sending SQL if the file says NOSQL.
            let limit = AccessOperation.sql(name, isAllowed: false)
            guard operations.contains(limit), let role: Role = access[role: name], role.sendsNoSQL != true else {
                return []
            }
            try await backend.caller.require(needs, rights, in: catalog, for: text)
            return [limit]
        }
        try await backend.caller.require(needs, rights, in: catalog, for: text)
        return operations
    }

    /// Returns the effects by which existing grants expose more through the new versions: more rows, other values and,
    /// for a grant on a whole relation, new columns.
    private static func shownColumns(_ exchange: ReleaseExchange, _ kept: Set<RightsFact>, _ rights: Rights?)
        async throws(SessionError) -> [ReleaseEffect]
    {
        var effects: [ReleaseEffect] = []
        let audiences: [RelationID: [Audience]] = Audience.all(kept)
        for case (_, let old?, let new?) in exchange.versions {
            guard let readers: [Audience] = audiences[new.id] else { continue }
            let first: Int = effects.count
            defer {
                if effects.count > first, rights?.allows(.see(old.id), in: exchange.before) == false {
                    effects[first...] = [
                        ReleaseEffect("show:(hidden)", "a relation that you may not see shows more", .blocked)
                    ]
                }
            }
            if let text: String = try await widening(from: old, to: new, for: readers, exchange) {
                effects.append(ReleaseEffect("show:\(new.name)", text, .blocked))
            }
            guard let roles: String = readers.first(where: { $0.columns == nil })?.roles else { continue }
            let known: [String: String] = new.columnNames(in: old)
            for name in new.columns.map(\.name) where known[name] == nil {
                effects.append(
                    ReleaseEffect(
                        "show:\(new.name).\(name)", "column \"\(name)\" of \"\(new.name)\" is shown to \(roles)",
                        .blocked))
            }
        }
        return effects
    }

    /// Says what the new version of a view shows to these readers that the old one did not. nil if there is nothing.
    private static func widening(
        from old: Relation, to new: Relation, for readers: [Audience], _ exchange: ReleaseExchange
    ) async throws(SessionError) -> String? {
        let tables: String = exchange.newTables(of: new, after: old)
        for audience in readers {
            if !tables.isEmpty { return "\"\(new.name)\" shows \(audience.roles) what comes of \(tables)" }
            let found: Widening?
            do throws(SQLError) {
                found = try await SQLCompiler.binding { exchange.widening(of: new.id, in: audience.columns) }
            } catch { throw SessionError(error) }
            switch found {
            case .rows: return "\"\(new.name)\" loses a condition, so it may show \(audience.roles) more rows"
            case .values(let column, let origin):
                return "column \"\(column)\" of \"\(new.name)\" shows \(audience.roles) more of \(origin) than before"
            case nil: continue
            }
        }
        return nil
    }

    /// The statements that give the old versions their rights back. They leave alone what others grant or revoke
    /// meanwhile.
    private static func undoing(_ exchange: ReleaseExchange, from access: Access, to before: Access) -> [String] {
        var back: Access = access
        back.follow(
            exchange.operations.handovers.map { .setInactive($0.to, InactiveVersion(.staged, serving: $0.from)) },
            exchange.catalog.state)
        let found: Set<RightsFact> = RightsFact.all(back, exchange.before)
        let wanted: Set<RightsFact> = RightsFact.all(before, exchange.before)
        let extra: Set<RightsFact> = found.subtracting(wanted)
        // To revoke a right also takes it from single columns.
        let missing: Set<RightsFact> = wanted.filter { fact in
            guard found.contains(fact) else { return true }
            guard case .grant(let grant, let role) = fact else { return false }
            return extra.contains(.grant(Grant(grant.right, on: grant.object), to: role))
        }
        return extra.compactMap { $0.statement(holds: false, exchange.before) }.sorted()
            + missing.compactMap { $0.statement(holds: true, exchange.before) }.sorted()
    }
}

/// The roles that may select the same columns of a relation.
private struct Audience {
    /// The columns that these roles may read, or nil for all columns.
    let columns: Set<String>?
    /// The names of these roles, for a message.
    let roles: String

    /// Groups the readers of each relation into audiences. Those who may read the whole relation come first.
    static func all(_ facts: Set<RightsFact>) -> [RelationID: [Audience]] {
        // For each relation and role, its columns. nil among them stands for the whole relation.
        var granted: [RelationID: [String: Set<String?>]] = [:]
        for case .grant(let grant, let role) in facts where grant.right == .select && grant.isOption == nil {
            granted[RelationID(grant.object ?? ""), default: [:]][role, default: []].insert(grant.column)
        }
        return granted.mapValues { byRole in
            let groups: [Set<String>?: [String]] = Dictionary(grouping: byRole.keys.sorted()) { role in
                byRole[role].flatMap { $0.contains(nil) ? nil : Set($0.compactMap(\.self)) }
            }
            return groups.map { Audience(columns: $0, roles: $1.joined(separator: ", ")) }.sorted {
                ($0.columns == nil ? 0 : 1, $0.roles) < ($1.columns == nil ? 0 : 1, $1.roles)
            }
        }
    }
}
