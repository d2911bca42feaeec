internal import Commands
internal import Dataflow
internal import Hummingbird
internal import SQL
internal import Session

// The HTTP routes with which a user repairs wrong or missing data. They compute a view again from the log (replay), let
// records count that were refused as late (backfill), and retry, replace or dismiss *dead letters*, the refused records
// that a table keeps. Each route builds one SQL statement from its parameters, and runs it with the client's rights.

extension AdminRoutes {
    static let ofCorrections: [AdminRoute] = [
        correction(
            "views/{view}/replay", "replay", "REPLAY", "Computes a view again, or a slice of it.", ["from", "to"]),
        correction(
            "tables/{table}/backfill", "backfill", "BACKFILL", "Lets late records of a range of time count.",
            ["from", "to"]),
        correction(
            "tables/{table}/dead-letters/retry", "retryLetters", "RETRY DEAD LETTERS OF", "Lets dead letters count.", []
        ),
        correction(
            "tables/{table}/dead-letters/correct", "correctLetters", "CORRECT DEAD LETTERS OF",
            "Replaces dead letters by a record.", ["record"]),
        correction(
            "tables/{table}/dead-letters/dismiss", "dismissLetters", "DISMISS DEAD LETTERS OF",
            "Closes dead letters for good.", []),
    ]

    private static func correction(_ path: String, _ id: String, _ verb: String, _ summary: String, _ own: [String])
        -> AdminRoute
    {
        let parameters: [AdminRoute.Parameter] = (own + ["where"]).map {
            AdminRoute.Parameter(name: $0, isRequired: $0 == "record", schema: ["type": "string"])
        }
        var route: AdminRoute = .act(path, id, summary, parameters, answer: "It is done. The answer has the counts.") {
            routes, request, context in
            try request.parameters.check(single: Set(own + ["where"]))
            let name: String = try context.name(path.hasPrefix("views") ? "view" : "table")
            var text: String =
                "\(verb) "
                + name.split(separator: ".", maxSplits: 1).map { SQLText.identifier(String($0)) }.joined(separator: ".")
            for (key, words) in [("from", "FROM"), ("to", "TO"), ("record", "SET record =")] {
                if let value: String = request.parameters.get(key) { text += " \(words) \(TimeFlags.quoted(value))" }
            }
            if let condition: String = request.parameters.get("where") { text += " WHERE \(condition)" }
            return try await routes.correct(text, context)
        }
        route.rule = .logIn
        return route
    }

    private func correct(_ text: String, _ context: NodeRequestContext) async throws -> Response {
        let result: StatementResult?
        do throws(SessionError) {
            // Whatever follows a semicolon in the condition is not run.
            var statements: StatementResults = try await sessions.open(SessionSettings(), for: context.client)
                .statements(text)
            result = try await statements.next()
        } catch { throw Failure(error) }
        var fields: [(String, JSON)] = result?.notice.map { [("notice", JSON($0))] } ?? []
        if case .wrote(_, let count)? = result?.effect { fields.append(("records", JSON(count))) }
        if let rows: Rows = result?.rows, let row: Delta = rows.next() {
            for (column, values) in zip(rows.columns, row.columns) {
                if case .bigint(let count) = values.datum(at: 0) { fields.append((column.name, JSON(Int(count)))) }
                if case .text(let word) = values.datum(at: 0) { fields.append((column.name, JSON(word))) }
            }
        }
        return Response(JSON.object(fields))
    }
}
