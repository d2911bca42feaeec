internal import Dataflow

// Detects expressions in constraints and unique indexes whose meaning depends on the session's time zone or date style.
// Constraints are always read in UTC and with the month before the day, so that they mean the same for all writers. An
// expression that would mean something else to its author's session is refused.

extension Relation {
    /// Whether an expression over the table's columns has another meaning in this session than in a constraint.
    func dependsOnSession(_ syntax: ExpressionSyntax) throws(Failure) -> Bool {
        guard TextStyle.current != nil else { return false }
        let scope = Scope(columns: scopeColumns(as: localName))
        func bind() throws(Failure) -> Expression {
            try ExpressionBinder(scope: scope, clause: "constraints").value(syntax)
        }
        let inSession: Expression = try bind()
        // A date such as 25/04/2026 is valid only in the session.
        do { return try TextStyle.standard.apply(bind) != inSession } catch { return true }
    }

    /// Whether one of the stored expressions in `texts` depends on the session. The plain name of a column never does.
    func dependsOnSession(_ texts: [String]) throws(Failure) -> Bool {
        for text in texts where TextStyle.current != nil && !columns.contains(where: { $0.name == text }) {
            if try dependsOnSession(try ExpressionSyntax(stored: text)) { return true }
        }
        return false
    }
}

extension TableKey {
    /// Its columns or expressions, and the condition of a partial index.
    var expressionTexts: [String] { parts + [predicate?.text].compactMap(\.self) }
}

extension Failure {
    static func dependsOnSession(_ subject: String, at location: Int?) -> Failure {
        Failure(
            .featureNotSupported,
            "\(subject) depends on this session's time zone or date style, but it must mean the same for all writers",
            at: location,
            hint:
                "Name the zone, as in (at AT TIME ZONE 'Europe/Berlin')::date or '2026-03-01 00:00+01', and write dates as YYYY-MM-DD."
        )
    }
}
