/// How an operator of a view's new version makes its state of what a former operator has kept, if the two differ in their
/// columns or aggregates.
package struct StateConversion: Hashable, Sendable, Codable {
    /// The operator of the former version.
    package var former: GraphNode

    package init(former: GraphNode) { self.former = former }
}

/// The point of one table's log at which a version of a view begins.
package struct StartOffsets: Hashable, Sendable, Codable {
    package var topic: String
    /// For each partition, the offset of the first record that counts as later.
    package var offsets: [Int64]

    package init(topic: String, offsets: [Int64]) {
        self.topic = topic
        self.offsets = offsets
    }
}
