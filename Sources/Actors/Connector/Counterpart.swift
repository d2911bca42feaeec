package import Dataflow

/// The other side of a source or a sink with a key, as `VERIFY` reads it. Rows have the columns of our side. Calls come
/// one at a time.
package protocol Counterpart: Sendable {
    /// The rows that differ: ours with the weight 1, and its own with −1. It may stop once it has `limit` of them.
    func differences(from own: [Delta], limit: Int) async throws(ConnectorError) -> Differences

    /// Its rows with the keys of these.
    func rows(withKeysOf some: [Delta]) async throws(ConnectorError) -> [Delta]

    /// For a source: a test of its positions, which holds once the log has all that the other side has now.
    func barrier() async throws(ConnectorError) -> @Sendable ([String: [UInt8]]) throws(ConnectorError) -> Bool

    /// For a sink: writes the rows with the weight 1, and removes the others.
    func repair(_ differences: [Delta]) async throws(ConnectorError)
}

package struct Differences: Sendable {
    package var rows: [Delta] = []
    /// Whether all rows were compared.
    package var isWhole: Bool = true
    /// How many of its rows were read, because their checksums differed, and how many of them do not fit our columns.
    package var readCount: Int = 0
    package var unfitCount: Int = 0

    package init() {}
}

/// A connector that can read its other side. A final error says that this source or sink can never be compared.
package protocol ComparingConnector: ConnectorKind {
    /// - Parameter columns: how many of the table's columns count. The others are those of another version.
    func counterpart(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any Counterpart

    func counterpart(of sink: SinkDefinition, _ options: OptionValues) async throws(ConnectorError) -> any Counterpart
}

extension ConnectorRegistry {
    package func compares(_ connector: String) -> Bool { kind(named: connector) is any ComparingConnector }

    package func counterpart(of member: SourceGroup.Member, columns: Int, positions: [String: [UInt8]])
        async throws(ConnectorError) -> any Counterpart
    {
        try await comparing(member.schema.connector).counterpart(
            of: tables(of: [member])[0], columns: columns, positions: positions)
    }

    package func counterpart(of sink: SinkDefinition) async throws(ConnectorError) -> any Counterpart {
        let options: OptionValues = OptionValues(
            sink.name, sink.options, description(of: sink.connector)?.sink?.options ?? [])
        return try await comparing(sink.connector).counterpart(of: sink, options)
    }

    private func comparing(_ connector: String) throws(ConnectorError) -> any ComparingConnector {
        guard let kind = kind(named: connector) as? any ComparingConnector else {
            throw ConnectorError("the connector \"\(connector)\" cannot read its other side")
        }
        return kind
    }
}

/// Compares rows key by key. Values that are equal in SQL count as equal.
package struct RowComparison: Sendable {
    private let key: [Int]

    package init(key: [Int]) { self.key = key }

    private func hashes(_ columns: [Column], count: Int) -> EncodedKeys {
        KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
    }

    /// By the hash of each key whose rows do not cancel each other: a hash of these rows.
    package func digests(of rows: [Delta]) -> [UInt64: UInt64] {
        var digests: [UInt64: UInt64] = [:]
        for delta in rows {
            let keys: EncodedKeys = hashes(key.map { delta.columns[$0] }, count: delta.count)
            let values: EncodedKeys = hashes(delta.columns, count: delta.count)
            for row in 0..<delta.count {
                digests[keys.hash(at: row), default: 0] &+=
                    (values.hash(at: row) | 1) &* UInt64(truncatingIfNeeded: delta.weight(at: row))
            }
        }
        return digests.filter { $0.value != 0 }
    }

    /// The rows whose keys have a digest.
    package func rows(_ rows: [Delta], among digests: [UInt64: UInt64]) -> [Delta] {
        rows.compactMap { delta in
            let keys: EncodedKeys = hashes(key.map { delta.columns[$0] }, count: delta.count)
            let kept: [Int32] = (0..<Int32(delta.count)).filter { digests[keys.hash(at: Int($0))] != nil }
            return kept.isEmpty ? nil : kept.withUnsafeBufferPointer { delta.gather($0) }
        }
    }
}
