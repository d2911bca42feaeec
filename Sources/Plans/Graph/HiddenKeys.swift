/// A set of keys of one table, such as the keys whose committed rows a query must not see because its own transaction
/// has replaced them.
package struct HiddenKeys: Hashable, Sendable, Codable {
    package let columns: [Int]
    /// The keys, encoded by ``DeltaCodec``.
    package let keys: [UInt8]

    package init(columns: [Int], keys: [UInt8]) { (self.columns, self.keys) = (columns, keys) }
}
