/// In `SELECT sum(x) + 1`, the sum is computed by another operator than the addition. While the SQL compiler translates
/// the expression, it does not know yet which column will hold the sum. So it puts a numbered placeholder there, called
/// a *slot*, and later replaces the slot by the column.
///
/// This enum says what a slot stands for. Only `shared` slots remain in a finished plan.
package enum Slot: Hashable, Sendable, Codable {
    case aggregate
    case window
    /// A function that returns a set.
    case set
    case subquery
    /// A value of the query around a sub-query.
    case outer
    /// A common sub-expression that an enclosing ``Expression/sharingKey`` call computes once. The values of the
    /// innermost such call are numbered first.
    case shared
}
