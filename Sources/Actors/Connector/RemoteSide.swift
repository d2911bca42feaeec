package import Dataflow

// The statement `VERIFY` checks that a table or a sink with a key has the same rows as the external system that it
// reads or writes, and can repair a sink's target. This file is the interface that a connector implements for that
// check, with a helper that compares rows by their hashes. Rows come as `Delta`s: batches in which each row has a
// weight, such as 1 for "present" or −1 for "to be removed".

/// The external system behind a keyed source or sink, as `VERIFY` reads it to compare its rows with Dataprism's. Calls
/// come one at a time.
package protocol RemoteSide: Sendable {
    typealias Barrier = @Sendable ([String: [UInt8]]) throws(ConnectorError) -> Bool

    /// The columns of the compared rows, of which the first is the key. The default, nil, means the local columns.
    var columns: [ColumnSchema]? { get }

    /// Converts local rows to ``columns``.
    func project(_ own: [Delta]) -> [Delta]

    /// Returns the rows that differ: local ones with the weight 1, and remote ones with −1. It may stop after `limit`.
    func differences(from own: SlicedRows, limit: Int) async throws(ConnectorError) -> Differences

    /// Returns the remote rows that have the same keys as `some`.
    func rows(withKeysOf some: [Delta]) async throws(ConnectorError) -> [Delta]

    /// For a source: returns a test of the source's stored read positions, which passes once the log has all changes
    /// that the remote side has now. With nil, the lag that the source reports decides instead.
    func barrier() async throws(ConnectorError) -> Barrier?

    /// For a sink: writes the rows with the weight 1, which are Dataprism's rows as of `epoch`, and removes the others.
    func repair(_ differences: [Delta], at epoch: Int64) async throws(ConnectorError)
}

extension RemoteSide {
    package var columns: [ColumnSchema]? { nil }

    package func project(_ own: [Delta]) -> [Delta] { own }
}

/// The local rows of a comparison, in slices by key that each fit into memory. Each call reads a slice's newest rows.
package struct SlicedRows: Sendable {
    package let sliceCount: Int
    package let slice: @Sendable (Int) async throws(ConnectorError) -> [Delta]

    package init(sliceCount: Int, slice: @escaping @Sendable (Int) async throws(ConnectorError) -> [Delta]) {
        (self.sliceCount, self.slice) = (sliceCount, slice)
    }
}

/// The result of comparing local rows with those of a ``RemoteSide``.
package struct Differences: Sendable {
    package var rows: [Delta] = []
    /// Whether all rows were compared.
    package var isWhole: Bool = true
    /// How many remote rows were read because checksums differed. `unfitCount` of them do not fit the local columns.
    package var readCount: Int = 0
    package var unfitCount: Int = 0
    /// Notes for the user about rows that were not compared.
    package var notes: [String] = []

    package init() {}
}

/// A connector that can read its external system for `VERIFY`. A final error means that this source or sink can never
/// be compared.
package protocol ComparingConnector: ConnectorKind {
    /// - Parameter columns: how many of the table's columns are compared. The others belong to another version of the
    ///   table.
    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any RemoteSide

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        async throws(ConnectorError) -> any RemoteSide
}

extension ComparingConnector {
    package func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]])
        async throws(ConnectorError)
        -> any RemoteSide
    {
        throw ConnectorError("the connector \"\(description.name)\" has no sources", isFinal: true)
    }
}

extension ConnectorRegistry {
    package func compares(_ connector: String) -> Bool { kind(named: connector) is any ComparingConnector }

    package func remoteSide(of member: SourceGroup.Member, columns: Int, positions: [String: [UInt8]])
        async throws(ConnectorError) -> any RemoteSide
    {
        try await comparing(member.schema.connector).remoteSide(
            of: tables(of: [member])[0], columns: columns, positions: positions)
    }

    package func remoteSide(of sink: SinkDefinition) async throws(ConnectorError) -> any RemoteSide {
        let options: OptionValues = OptionValues(
            sink.name, sink.options, description(of: sink.connector)?.sink?.options ?? [])
        return try await comparing(sink.connector).remoteSide(of: sink, options, self)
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

    /// Passes on each row's number, the hash of its key, and a hash of all its values, which is never 0.
    package func forEachHash(of delta: Delta, _ body: (_ row: Int, _ key: UInt64, _ values: UInt64) -> Void) {
        let keys: EncodedKeys = hashes(key.map { delta.columns[$0] }, count: delta.count)
        let values: EncodedKeys = hashes(delta.columns, count: delta.count)
        for row in 0..<delta.count { body(row, keys.hash(at: row), values.hash(at: row) | 1) }
    }

    /// Maps the hash of each key to a hash of its rows. Keys whose rows cancel each other are left out.
    package func digests(of rows: [Delta]) -> [UInt64: UInt64] {
        var digests: [UInt64: UInt64] = [:]
        for delta in rows {
            forEachHash(of: delta) {
                digests[$1, default: 0] &+= $2 &* UInt64(truncatingIfNeeded: delta.weight(at: $0))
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
