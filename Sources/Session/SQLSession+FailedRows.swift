internal import Coordination
internal import Dataflow
internal import SQL

// When an expression of a materialized view fails on a row, as by a division by zero, the view goes on without that
// row. A query over the view could then be wrong: NOT EXISTS, for example, would take the row for absent. This file
// decides whether such a query fails, or only gets a notice that rows are missing.
//
// A view would hold back just the affected results. A query cannot, because only the text of the failed rows is kept.
// So the query fails as a whole, as it does if one of its own expressions fails.

extension SQLSession {
    /// What a query's rows are used for.
    package enum RowsUse {
        /// The rows are sent to a client.
        case shown
        /// The rows decide what a statement writes.
        case written
    }

    /// Throws if a failed row could make the query's rows wrong. Returns a notice if the query may only lack rows, or
    /// only counts the rows that a view shows.
    func checkFailedRows(of plan: QueryPlan, _ read: ViewRead, for use: RowsUse, in catalog: Catalog)
        throws(SessionError) -> String?
    {
        guard !read.incomplete.isEmpty else { return nil }
        let reading = MissingRowEffects(of: plan)
        let isStrict: Bool = use == .written || plan.inlined != nil
        let shown: Catalog = catalog.limited(to: rights)
        // Two versions of a view are compared by the rows that they show, because a release may be what corrects the
        // failure.
        let compared: [RelationID] = read.rows.keys.flatMap { id -> [RelationID] in
            guard let serving: RelationID = catalog[id]?.inactive?.serving, read.rows[serving] != nil else { return [] }
            return [id, serving]
        }
        var notice: String?
        for (view, source) in read.incomplete.sorted(by: { $0.key < $1.key }) where !compared.contains(view) {
            let reason: String = "\"\(shown.name(of: view))\" lacks rows that have failed or are held back"
            let letters: String = shown.name(of: source.deadLetters)
            guard reading.negated.contains(view) || isStrict && reading.counted.contains(view) else {
                if use == .shown { notice = notice ?? "\(reason); see \(letters)" }
                continue
            }
            throw SessionError(
                .execution, .objectNotInPrerequisiteState,
                "\(reason), and they could change the result of this statement",
                hint: settings.asOf == nil
                    ? "Correct or delete the rows in \(letters). Or make this query a materialized view, which holds back only the results that they could change."
                    : "At that time, \(letters) had rows. Choose a time before they failed, or after their correction."
            )
        }
        return notice
    }
}
