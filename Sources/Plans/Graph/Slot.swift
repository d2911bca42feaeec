/// The kind of a placeholder in an expression. While the SQL compiler binds a query, a numbered slot stands for a value
/// that another operator computes, such as an aggregate or a sub-query. In the end, a column replaces each slot, so a
/// finished graph has only `shared` slots.
package enum Slot: Hashable, Sendable, Codable {
    case aggregate
    case window
    /// A function that returns a set.
    case set
    case subquery
    /// A value of the query around a sub-query.
    case outer
    /// A value of an ``Expression/sharingKey`` around it. Those of the innermost one come first.
    case shared
}
