internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// A view may use a recorded function, which calls a model or a service in the background and keeps the answers in the
// log. When a release (a deployed change of the pipeline's SQL) builds a new version of such a view, that version may
// need many new calls, which cost money and time. This file counts those calls for the release's plan, makes the switch
// to the new version wait for their answers, and reports the calls that have failed.

extension Releaser {
    /// Returns notes that say how many calls each recorded function would get if the plan were released.
    func callNotes(of plan: ReleasePlan) async -> [String] {
        let new: Set<RelationID> = Set(plan.versions.map(\.new.relation.id))
        let functions: [(Relation, [Relation])] = plan.after.relations(with: .recorded).compactMap { table in
            let callers: [Relation] = plan.after.callers(of: table.id).filter { new.contains($0.id) }
            return callers.isEmpty ? nil : (table, callers)
        }
        let graph: [GraphNode] = plan.after.questionGraph(of: functions.flatMap(\.1), withAnswered: false)
        let messages: [String]
        do { messages = try await services.questions(of: graph, in: plan.after.state) } catch {
            return ["the calls of recorded functions cannot be counted: \(error.message)"]
        }
        // A row that waits at one call does not get to the next.
        let isExact: Bool = messages.isEmpty || graph.count { if case .sink = $0.kind { true } else { false } } == 1
        return functions.map { own, _ in
            let count: Int = Set(messages.compactMap(own.question)).count
            let batch: Int = own.recorded?.batch ?? 1
            let calls: Int = (count + batch - 1) / batch
            return "\"\(own.name)\" gets \(isExact ? "" : "at least ")\(calls) \(calls == 1 ? "call" : "calls")"
                + (count == 0
                    ? isExact ? ": all its answers are recorded" : "" : batch > 1 ? ", for \(count) arguments" : "")
        }
    }

    /// Returns the new versions that may have to wait for answers. A mere rebuild asks no new questions, so it has
    /// none.
    func callers(in release: Release, _ catalog: Catalog) -> [Relation] {
        guard release.isOpen, !release.onlyRebuilds else { return [] }
        let new: Set<RelationID> = Set(release.members.compactMap(\.new?.id))
        return catalog.relations(with: .recorded).flatMap { catalog.callers(of: $0.id) }.filter {
            new.contains($0.id) && $0.inactive != nil
        }
    }

    /// Describes a new version that waits for answers for which the old version does not wait. Returns nil if none
    /// does.
    func awaitedAnswers(of release: Release, _ catalog: Catalog) async throws(SessionError) -> String? {
        for view in catalog.relations(among: Set(callers(in: release, catalog).map(\.id))) {
            var query: String = "SELECT DISTINCT message FROM \(view.waitingRows)"
            let measures: Measures = await services.measures()
            let calls: [Measures.Calls] = measures.calls ?? []
            if let old: Relation = view.inactive?.serving.flatMap({ catalog[$0] }),
                calls.contains(where: { $0.waits[old.id] != nil })
            {
                query += " EXCEPT SELECT message FROM \(old.waitingRows)"
            }
            let count: Datum
            do {
                count = try await backend.sessions.open().rows(of: "SELECT count(*) FROM (\(query)) AS w")[0][0]
            } catch {
                // The names may be switching, or not have reached this node's queries yet.
                if Task.isCancelled { throw .cancelled }
                return "the rows of \"\(view.name)\" that wait cannot be read: \(error.message)"
            }
            // In a stream, some rows always wait.
            let steady: Int64 = calls.compactMap { $0.waits[view.id]?.keepsUpSince }.max() ?? .max
            if count == .bigint(0) || steady < WallClock.microseconds - 2 * Measures.Calls.shortWait { continue }
            let isDown: Bool = calls.contains { $0.isDown && $0.waits[view.id] != nil }
            return "\"\(view.name)\" waits for \(TextFormat.string(count)) answers"
                + (isDown ? ", and calls fail; dataprism.calls says why" : "")
        }
        return nil
    }

    /// Returns a note for each new version that lacks rows because calls have failed.
    func failureNotes(of release: Release) async -> [String] {
        let (catalog, new): (Catalog, Set<RelationID>) = (
            await backend.catalogForQueries(), Set(release.members.compactMap(\.new?.id))
        )
        let callers: [Relation] = catalog.relations(with: .recorded).flatMap { catalog.callers(of: $0.id) }
        var notes: [String] = []
        for view in catalog.relations(among: new.intersection(callers.map(\.id))) {
            let dead: String = view.deadRows
            let session: SQLSession = backend.sessions.open(SessionSettings(), for: backend.caller.client)
            let count: Datum
            do {
                count = try await session.rows(
                    of: "SELECT count(*) FROM \(dead) WHERE code = '\(SQLState.externalRoutineException)'")[0][0]
            } catch { continue }
            if count != .bigint(0) {
                notes.append("calls have failed for \(TextFormat.string(count)) rows of \"\(view.name)\"; see \(dead)")
            }
        }
        return notes
    }

    /// Waits until the new versions have their answers, and tells the client about the wait.
    func awaitAnswers(of number: Int) async throws(SessionError) {
        var due: ContinuousClock.Instant = .now + .seconds(2)
        while case let catalog = await backend.catalog().0, let release: Release = catalog.releases[number] {
            let began: ContinuousClock.Instant = .now
            guard let lack: String = try await awaitedAnswers(of: release, catalog) else { return }
            _ = try await progress(of: release)
            if .now >= due {
                backend.connection?.ask(.notice(lack))
                due = .now + .seconds(5)
            }
            await AsyncSignal().wait(atMost: max(.milliseconds(100), (.now - began) * 10))
            if Task.isCancelled { throw .cancelled }
        }
    }
}
