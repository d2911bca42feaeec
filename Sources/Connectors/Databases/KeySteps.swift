internal import Actors
internal import Log

/// Scratch storage with which ``CopyDifference`` compares a table's records in the log with rows that were read again
/// from the database (a *copy*). Both may be far larger than the memory.
///
/// Each record is reduced to a small *step*, which says what the record does to its key, such as putting or deleting
/// the row. The steps are kept on disk, divided by key into *shares* that each fit into memory. So a table of any size
/// can be compared with one pass over its records.
final class KeySteps {
    struct Step: BitwiseCopyable {
        enum Kind: UInt8 {
            /// The record has the whole row.
            case put
            /// The hash does not tell the whole row, as when the record keeps values of the key's former row.
            case uncertainPut
            case delete
            /// The record deletes the rows whose records lie below ``Step/offset`` in its partition, whatever their
            /// keys.
            case sweep
        }

        /// A hash of the key.
        var key: UInt128
        /// A hash of the record's bytes and values.
        var hash: UInt64
        var offset: Int64
        /// The record's partition, or its chunk of a copy.
        var part: Int32
        var kind: Kind
    }

    /// A share has at most about so many keys, which take some 100 bytes each while they are compared.
    private static let keysPerShare: Int = 1_000_000
    /// The number of a share's steps that are written to the file together.
    private static let stepsPerChunk: Int = 2048

    private let spool = RecordSpool()
    private var shares: [(chunks: [PackedRecords], rest: [Step])]

    init(keysMax: Int) { shares = Array(repeating: ([], []), count: keysMax / Self.keysPerShare + 1) }

    var shareCount: Int { shares.count }

    func add(_ steps: [Step]) throws(ConnectorError) {
        for step in steps {
            let own = Int(UInt64(truncatingIfNeeded: step.key) % UInt64(shares.count))
            for share in step.kind == .sweep ? shares.indices : own..<own + 1 {
                shares[share].rest.append(step)
                guard shares[share].rest.count == Self.stepsPerChunk else { continue }
                var chunk = RecordSet()
                exchange(&shares[share].rest, with: []).withUnsafeBytes { chunk.append(key: nil, value: $0) }
                shares[share].chunks += try spool.keep(chunk)
            }
        }
    }

    /// Calls `body` for the steps of one share, in the order in which they were added.
    func forEach(inShare share: Int, _ body: (Step) -> Void) throws(ConnectorError) {
        for chunk in shares[share].chunks {
            guard !Task.isCancelled else { throw .cancelled }
            let records: RecordSet
            do throws(LogError) { records = try chunk.unpacked() } catch { throw ConnectorError(error.message) }
            records.bytes.withUnsafeBytes { bytes in
                for start in stride(from: 0, to: bytes.count, by: MemoryLayout<Step>.stride) {
                    body(bytes.loadUnaligned(fromByteOffset: start, as: Step.self))
                }
            }
        }
        shares[share].rest.forEach(body)
    }
}
