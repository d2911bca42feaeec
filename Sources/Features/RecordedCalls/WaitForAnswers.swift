internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statement `WAIT FOR ANSWERS OF view`. A view may use a recorded function, which calls a model or a service in
/// the background, so a new row gets its result only when the answer has arrived. A client that has just written rows
/// runs this statement before it reads the view. The statement returns once all rows that are waiting now have their
/// answers, and later queries of the session see those answers.
struct WaitForAnswers: CustomStatement {
    static let form: String = "WAIT FOR ANSWERS OF view"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view: Relation = try binder.relation(name, "materialized view") { $0.isQueryable }
        let callers: [Relation] = binder.catalog.calls(below: view)
        var action = Action(name: "WAIT FOR ANSWERS", needs: [.see(view.id)], isReadOnly: true) { _ in
            StatementResult(.session("WAIT"))
        }
        action.onSession = { session throws(SessionError) in try await Self.awaitAnswers(of: callers, in: session) }
        return .action(action)
    }

    private static func awaitAnswers(of callers: [Relation], in session: isolated SQLSession) async throws(SessionError)
    {
        var own = SessionSettings()
        own.after = session.settings.after.merging(session.seen)
        let reader: SQLSession = session.backend.sessions.open(own)
        let watch: EventWatch = session.backend.sessions.services.watch(of: .epochs)
        for caller in callers {
            let query: String = "SELECT DISTINCT md5(message) FROM \(caller.waitingRows)"
            var open = Set(try await reader.rows(of: query))
            while !open.isEmpty {
                guard .now < session.deadline else { throw .late }
                try await watch.wait(within: min(session.deadline - .now, .seconds(1)))
                open.formIntersection(try await reader.rows(of: query))
            }
        }
        session.seen = session.seen.merging(await reader.seen)
    }
}
