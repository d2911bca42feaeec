internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Prepared look-ups by key. As a rule, they run from beginning to end on the connection's thread.
extension SQLSession {
    /// nil if the statement must run as a query.
    func lookUp(_ plan: KeptPlan, _ values: [Datum]) async -> StatementResult? {
        guard connection != nil, let entry: KeptPlan.Entry = plan.entry,
            let query: KeyQuery = entry.keyQuery,
            entry.fits(values), let key: [Datum] = query.key(for: values)
        else { return nil }
        let began: ContinuousClock.Instant = .now
        do throws(SessionError) {
            try admit()
            rights = try await platform.caller.rights()
        } catch { return nil }
        guard readsNewest, transaction?.work.isEmpty != false,
            let ticket: LookUpTicket = await platform.coordinator.ticket(for: query.relation),
            generation(of: ticket.catalog) == entry.generation, ticket.frontier.covers(settings.after),
            seen == ticket.frontier || ticket.frontier.covers(seen),
            let rows: [Delta] = await platform.coordinator.rows(key, by: ticket),
            let answer: QueryResult = query.answer(rows)
        else { return nil }
        seen = ticket.frontier
        transaction?.hasBegunWork = true
        var result: StatementResult = StatementResult(.rows(Rows(answer), of: .select))
        result.epoch = ticket.epoch
        queries.measured(QueryMeasure(time: .now - began, stateBytes: 0))
        return result
    }
}
