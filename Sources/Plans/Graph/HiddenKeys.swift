/// Some keys of a table, such as those whose committed rows a query does not see.
package struct HiddenKeys: Hashable, Sendable, Codable {
    package let columns: [Int]
    /// The keys, encoded by ``DeltaCodec``.
    package let keys: [UInt8]

    package init(columns: [Int], keys: [UInt8]) { (self.columns, self.keys) = (columns, keys) }
}
