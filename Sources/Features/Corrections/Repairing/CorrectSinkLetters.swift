internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session
internal import Synchronization

// When the system that a sink writes to refuses a row, the sink keeps the row and the reason as a "dead letter". This
// file runs the statements with which a user closes such letters: `RETRY DEAD LETTERS` has the sink write the rows
// again, and waits briefly for the result; `DISMISS DEAD LETTERS` gives the rows up. A view's dead letters are errors
// of its query, so for a view these statements only explain how to fix the cause.

extension LetterOrder {
    /// How long RETRY waits for the sink's next batch.
    private static let waitLimit: Duration = .seconds(15)

    func bind(_ relation: Relation, withoutRecords binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = kind.rawValue.uppercased()
        guard let sink = SinkDefinition(relation, binder.catalog.state) else {
            throw Failure(
                .wrongObjectType,
                "the dead letters of \"\(relation.name)\" are errors of its query, so \(tag) cannot close them",
                at: table.location,
                hint:
                    "Such a dead letter disappears when its cause does. UPDATE or DELETE the row in its table, or fix the query with CREATE OR REPLACE."
                    + relation.dependencies.compactMap { binder.catalog[$0] }.filter { $0.recorded != nil }.map {
                        " To repeat failed calls: DELETE FROM \($0.name) WHERE error IS NOT NULL."
                    }.joined()
            )
        }
        guard kind == .retry || kind == .dismiss else {
            throw Failure(
                .wrongObjectType,
                "\"\(relation.name)\" is a sink, so its dead letters can only be retried or dismissed",
                at: table.location, hint: "To correct a row, UPDATE it in its table. The sink then writes it.")
        }
        let query: WritePlan.Query = try binder.errors(of: relation, where: condition)
        let found: Found = Found()
        var action: Action = Action(name: tag, needs: [.own(relation.id)], isReadOnly: false) { [kind] context in
            let services: CorrectionServices = context.services
            let chosen: Set<[String]> = Set(found.value.withLock { $0.0 }.flatMap(Self.texts))
            let named: [SinkLetter] = try await services.letters(of: sink).filter {
                $0.isOpen && !chosen.isDisjoint(with: Self.texts($0.texts))
            }
            var notices: [String] = []
            if !chosen.isSubset(of: named.flatMap { Self.texts($0.texts) }) {
                notices.append("Errors of the sink's query stay open. Each disappears when its cause does.")
            }
            guard kind == .retry else {
                try await services.order(.dismissed, for: named, of: sink)
                return StatementResult(.wrote(tag, named.count), notice: notices.first)
            }
            let fit: [SinkLetter] = named.filter { $0.canBeSent(by: sink) }
            let new: [SinkLetter] = fit.filter { !$0.isWanted }
            try await services.order(.wanted, for: new, of: sink)
            if try await !Self.areSent(Set(fit.map(\.key)), by: sink, services) {
                notices.append("The sink writes these rows with its next batch.")
            }
            if fit.count < named.count {
                notices.append(
                    "\(named.count - fit.count) stay open, because their rows have changed since, or were too large to keep. DISMISS these."
                )
            }
            return StatementResult(
                .wrote(tag, new.count), notice: notices.isEmpty ? nil : notices.joined(separator: " "))
        }
        action.onSession = { session throws(SessionError) in
            let rows: [Delta] = try await session.rows(of: query).all()
            found.value.withLock { $0.0 = rows }
        }
        return .action(action)
    }

    private static func texts(_ letters: Delta) -> [[String]] {
        (0..<letters.count).map { row in letters.columns.map { TextFormat.string($0.datum(at: row)) } }
    }

    /// Tells the sink to retry, and waits for a while until these letters are closed. Returns whether they are.
    private static func areSent(_ keys: Set<String>, by sink: SinkDefinition, _ services: CorrectionServices)
        async throws
        -> Bool
    {
        let began: ContinuousClock.Instant = .now
        var told: Int = 0
        let watch: EventWatch = services.watch(of: .log)
        while try await services.letters(of: sink).contains(where: { $0.isOpen && keys.contains($0.key) }) {
            let (catalog, version): (Catalog, Int64) = await services.catalog()
            var orders: SinkOrders = catalog[sink.relation]?.orders ?? SinkOrders()
            guard catalog[sink.relation] != nil, .now < began + waitLimit, !orders.isPaused || told == 0 else {
                return false
            }
            // The sink may have processed the epoch that carried the order before it knew of the order. So the order is
            // sent a second time.
            if told == 0 || told == 1 && .now > began + waitLimit / 3 {
                orders.retriedAt = version
                do throws(CoordinationError) {
                    try await services.change([.order(sink.relation, orders)], after: version)
                    told += 1
                } catch {
                    guard error.code == .conflict else { throw error }
                }
            }
            try await watch.wait(within: began + (told < 2 ? waitLimit / 3 : waitLimit) - .now)
        }
        return true
    }
}
