/// A part of an expression that the SQL compiler computes elsewhere in the plan. Parts of each kind are numbered. In
/// the end, a column replaces each slot, so a graph has none but `shared` ones.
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
