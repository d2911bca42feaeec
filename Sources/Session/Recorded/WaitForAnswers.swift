internal import Log
internal import Coordination
internal import Dataflow
internal import SQL

/// Waits until the rows that wait now have their answers. Later queries of the session see these.
struct WaitForAnswers: OwnStatement {
    static let form: String = "WAIT FOR ANSWERS OF view"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view: Relation = try binder.relation(name, "materialized view") { $0.isQueryable }
        let callers: [Relation] = binder.catalog.calls(below: view)
        var action = Action(name: "WAIT FOR ANSWERS", needs: [.see(view.id)], isReadOnly: true) { _ in
            StatementResult(.session("WAIT"))
        }
        action.onSession = { session throws(SessionError) in try await session.awaitAnswers(of: callers) }
        return .action(action)
    }
}

extension SQLSession {
    fileprivate func awaitAnswers(of callers: [Relation]) async throws(SessionError) {
        var own = SessionSettings()
        own.after = settings.after.merging(seen)
        let reader: SQLSession = platform.sessions.open(own)
        let news: News = platform.coordinator.news(of: .epochs)
        for caller in callers {
            let query: String = "SELECT DISTINCT md5(message) FROM \(caller.waitingRows)"
            var open = Set(try await reader.rows(of: query))
            while !open.isEmpty {
                guard .now < deadline else { throw .late }
                try await news.wait(within: min(deadline - .now, .seconds(1)))
                open.formIntersection(try await reader.rows(of: query))
            }
        }
        seen = seen.merging(await reader.seen)
    }
}
