/// Says how long a source can be stopped before its external system deletes records that the source has not read, as
/// Kafka does at the end of a topic's retention. `dataprism plan stop` shows this to a user who considers stopping a
/// source. Records are lost at the first limit that is reached: of time, of records or of bytes.
package struct UpstreamRetention: Sendable {
    /// Names what keeps the records, such as `the Kafka topic "orders"`.
    package var subject: String
    /// A sentence for the user that says what is lost at a limit. If there are no limits, it says why nothing is lost,
    /// or why that is not known.
    package var outcome: String
    /// Whether it is sure that nothing is lost.
    package var isEndless: Bool
    package var microseconds: Int64?
    package var records: Int64?
    package var bytes: Int64?
    /// How fast the retained data grows, if the source's own records do not show that.
    package var bytesPerSecond: Double?

    package init(_ subject: String, _ outcome: String, isEndless: Bool = false) {
        (self.subject, self.outcome, self.isEndless) = (subject, outcome, isEndless)
    }
}

/// A connector that can say how long its external system keeps records for a source.
package protocol RetentionReportingConnector: ConnectorKind {
    /// Asks the other side, like ``ConnectorKind/probe(_:)``.
    func upstreamRetention(_ probe: Probe) async throws(ConnectorError) -> UpstreamRetention
}
