/// A transaction that updates a row and then queries the table must not also see the old, committed row. So the query's
/// plan carries the primary keys that the transaction has replaced, and the query leaves their committed rows out.
///
/// This type is such a set of keys of one table. ``QueryPlan/wanted`` uses it the other way round, for the only keys
/// that a query needs.
package struct HiddenKeys: Hashable, Sendable, Codable {
    /// The positions of the key's columns in the table.
    package let columns: [Int]
    /// The keys, encoded by ``DeltaCodec``.
    package let keys: [UInt8]

    package init(columns: [Int], keys: [UInt8]) { (self.columns, self.keys) = (columns, keys) }
}
