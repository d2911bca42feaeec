/// What the other side keeps for a source that is not read. It is lost at the first of its limits.
package struct UpstreamRetention: Sendable {
    /// Such as `the Kafka topic "orders"`.
    package var subject: String
    /// A sentence: what is lost at a limit. Without limits, why nothing is, or why that is not known.
    package var outcome: String
    /// Whether it is sure that nothing is lost.
    package var isEndless: Bool
    package var microseconds: Int64?
    package var records: Int64?
    package var bytes: Int64?
    /// How fast it fills, if the source's own records do not tell.
    package var bytesPerSecond: Double?

    package init(_ subject: String, _ outcome: String, isEndless: Bool = false) {
        (self.subject, self.outcome, self.isEndless) = (subject, outcome, isEndless)
    }
}

/// A connector that can say what waits for its sources.
package protocol RetentionReportingConnector: ConnectorKind {
    /// Asks the other side, like ``ConnectorKind/probe(_:)``.
    func upstreamRetention(_ probe: Probe) async throws(ConnectorError) -> UpstreamRetention
}
