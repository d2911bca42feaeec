internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import SQL

/// Prepared look-ups by key. As a rule, they run from beginning to end on the connection's thread.
extension SQLSession {
    /// nil unless a look-up has this name.
    package func lookUp(named name: String) -> PreparedStatement? {
        prepared.named[name].flatMap { $0.plan?.keyQuery == nil ? nil : $0 }
    }

    /// The row of a look-up, or none, if nothing has to be waited for. It begins no implicit transaction. nil if the
    /// statement must be executed.
    package func rowsAtOnce(_ known: PreparedStatement, _ values: [Datum]) -> [Delta]? {
        let began: ContinuousClock.Instant = .now
        guard known.transfer == nil, let (query, planned) = known.plan?.keyQuery(for: values),
            let key: [Datum] = query.key(for: values),
            transaction.map({ !$0.isImplicit && !$0.isFailed }) != false, platform.caller.stillHas(rights),
            let ticket: LookUpTicket = platform.coordinator.knownTicket(for: query.relation),
            mayUse(ticket, generation: planned),
            let answer: QueryResult = ticket.rowsAtOnce(key).flatMap(query.answer)
        else { return nil }
        note(ticket, began)
        return answer.batches
    }

    /// nil if the statement must run as a query.
    func lookUp(_ plan: KeptPlan, _ values: [Datum]) async -> StatementResult? {
        guard connection != nil, let (query, planned) = plan.keyQuery(for: values),
            let key: [Datum] = query.key(for: values)
        else { return nil }
        let began: ContinuousClock.Instant = .now
        do throws(SessionError) {
            try admit()
            rights = try await platform.caller.rights()
        } catch { return nil }
        guard let ticket: LookUpTicket = await platform.coordinator.ticket(for: query.relation),
            mayUse(ticket, generation: planned),
            let answer: QueryResult = await platform.coordinator.rows(key, by: ticket).flatMap(query.answer)
        else { return nil }
        note(ticket, began)
        var result: StatementResult = StatementResult(.rows(Rows(answer), of: .select))
        result.epoch = ticket.epoch
        return result
    }

    private func mayUse(_ ticket: LookUpTicket, generation planned: Int) -> Bool {
        readsNewest && transaction?.work.isEmpty != false && generation(of: Catalog(ticket.catalog)) == planned
            && !settings.awaitsWrites && ticket.covers(settings.after) && ticket.covers(seen)
    }

    private func note(_ ticket: LookUpTicket, _ began: ContinuousClock.Instant) {
        seen = ticket.point
        transaction?.hasBegunWork = true
        queries.measured(QueryMeasure(time: .now - began, stateBytes: 0))
    }
}
