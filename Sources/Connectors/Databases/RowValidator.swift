internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Finds out which of a database's rows the source's table will refuse, before ``RowEncoder`` hands them to the log.
/// Suppose that an update gives a row a value that does not fit its column. The update becomes a dead letter, which
/// changes no row, so the outdated row would stay. The source must know this to delete that row itself.
///
/// The table's own decoder decides, so no reason for a dead letter is missed. Rows are decoded together, and no values
/// are built.
final class RowValidator {
    /// The result of validating one row or deletion.
    struct Verdict {
        /// The index of the row's record in the encoder.
        let record: Int
        /// The texts of the key's fields. nil stands for NULL.
        let key: [[UInt8]?]
        /// The message and the text of its dead letter. nil if the table accepts the record.
        let refusal: (message: String, text: String)?
    }

    private let decoder: SourceDecoder
    /// The records that wait for their verdicts, and where their keys begin in ``keyLengths`` and ``keyBytes``.
    private var waiting: [(record: Int, firstLength: Int, firstByte: Int)] = []
    private var keyLengths: [Int] = []
    private var keyBytes: [UInt8] = []

    init(for schema: TableSchema) {
        var serving: TableSchema = schema.present
        // The further columns belong only to the table's other version, while a change of the pipeline is deployed.
        serving.columns = Array(serving.columns.prefix(schema.use?.servingCount ?? .max))
        decoder = SourceDecoder(schema: serving, partition: 0)
        decoder.needs = serving.sourceColumns.map { _ in .nothing }
    }

    var hasWaitingRows: Bool { !waiting.isEmpty }

    /// Notes the key of the record that the encoder adds next.
    func expect(record: Int, _ cells: UnsafeMutablePointer<RowEncoder.Cell>, keyFields: [Int]) {
        waiting.append((record, keyLengths.count, keyBytes.count))
        for field in keyFields {
            keyLengths.append(cells[field].count)
            keyBytes.append(contentsOf: cells[field].bytes)
        }
    }

    /// Judges all waiting records, in their order.
    ///
    /// - Parameter records: records that include all waiting ones. Their offsets are their indexes in the encoder.
    /// - Parameter includesAccepted: whether the accepted records get verdicts too.
    func validate(_ records: RawRecords, includesAccepted: Bool) -> [Verdict] {
        defer {
            waiting.removeAll(keepingCapacity: true)
            keyLengths.removeAll(keepingCapacity: true)
            keyBytes.removeAll(keepingCapacity: true)
        }
        let refusals: [Int: (message: String, text: String)] = Self.refusals(in: decoder.decode(records).dead)
        guard includesAccepted || !refusals.isEmpty else { return [] }
        let fieldCount: Int = keyLengths.count / waiting.count
        return waiting.map { record, firstLength, firstByte in
            var end: Int = firstByte
            let key: [[UInt8]?] = keyLengths[firstLength..<firstLength + fieldCount].map { length in
                guard length >= 0 else { return nil }
                end += length
                return Array(keyBytes[end - length..<end])
            }
            return Verdict(record: record, key: key, refusal: refusals[record])
        }
    }

    /// Whether the table accepts all these records.
    func accepts(_ records: RecordSet) -> Bool { decoder.decode(records)?.dead.count == 0 }

    /// The messages and the texts of dead letters, by their offsets.
    private static func refusals(in dead: Delta) -> [Int: (message: String, text: String)] {
        var found: [Int: (message: String, text: String)] = [:]
        for row in 0..<dead.count {
            let offset: Int64 = dead.columns[1].withValues(as: Int64.self) { $0[row] }
            found[Int(offset)] = (
                TextFormat.string(dead.columns[5].datum(at: row)), TextFormat.string(dead.columns[6].datum(at: row))
            )
        }
        return found
    }
}
