internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Tests the column types that ``FileSniffer`` has guessed from a file's beginning. A column that starts with small
/// numbers may have a fraction, or the code `008`, further down. So the trial reads on in the file with the guessed
/// types, and widens them until no value is refused or changed.
struct FileTrial {
    let path: String
    let folders: FileFolders
    /// The beginning of the file's text, and whether that is all.
    let sample: [UInt8]
    let isWhole: Bool

    /// A trial ends after this much text.
    private static let bytesMax: Int64 = 64 << 20

    private struct Outcome {
        var records: Int64 = 0
        /// The first refusal of each column's values.
        var columns: [Int: String] = [:]
        /// Refusals of whole records: how many, and the first one.
        var others = 0
        var firstOther = ""
        var notes: [String] = []

        mutating func note(_ refusal: String) {
            if others == 0 { firstOther = refusal }
            others += 1
        }
    }

    /// Widens the description's types until the file fits, and adds notes on the records that will still be refused.
    func settle(_ description: inout InputDescription) throws(ConnectorError) {
        while true {
            var outcome = try read(description)
            var isChanged = false
            for (index, message) in outcome.columns.sorted(by: { $0.key < $1.key }) {
                if description.widen(index, because: message) { isChanged = true } else { outcome.note(message) }
            }
            if !isChanged { isChanged = try keepValues(&description) }
            if isChanged {
                sample.withUnsafeBytes { description.findLayout($0, isWhole) }
                continue
            }
            // With a header, or with JSON, the file is meant to have fields.
            let layout = description.layout
            if outcome.others > 0, layout.shape == .fields, layout.skipped == 0,
                description.schema.options["delimiter"] == nil, description.schema.options["format"] == nil
            {
                description.readLines()
                continue
            }
            description.findings += outcome.notes
            guard outcome.others > 0 else { return }
            return description.findings.append(
                "\(outcome.others) of \(outcome.records) records will be refused, such as: \(outcome.firstOther)")
        }
    }

    /// Looks for values that a column would accept and change, such as the code `008` far down among numbers. Returns
    /// whether a column has got another type.
    private func keepValues(_ description: inout InputDescription) throws(ConnectorError) -> Bool {
        guard description.columns.contains(where: { $0.type != .text }) else { return false }
        let texts: InputDescription = description.withTextColumns
        let cursor: FileCursor = try Self.cursor(path, in: folders, texts)
        var isChanged = false
        while !cursor.isAtEnd, cursor.mark.bytes < Self.bytesMax {
            guard let rows: Delta = try cursor.decoded(Delta.rowsMax, for: texts.schema)?.rows, rows.count > 0 else {
                continue
            }
            if description.keepValues(of: rows) { isChanged = true }
        }
        return isChanged
    }

    private func read(_ description: InputDescription) throws(ConnectorError) -> Outcome {
        let (cursor, columns) = (try Self.cursor(path, in: folders, description), description.schema.columns)
        var outcome = Outcome()
        // A column that must change is tried again from the start.
        while !cursor.isAtEnd, !outcome.columns.keys.contains(where: { columns[$0].type != .text }) {
            guard cursor.mark.bytes < Self.bytesMax else {
                outcome.notes = ["the first \(cursor.mark.records) records were tried"]
                break
            }
            guard let dead = try cursor.decoded(Delta.rowsMax, for: description.schema)?.dead else { continue }
            for row in 0..<dead.count {
                let message = TextFormat.string(dead.columns[5].datum(at: row))
                guard let index = columns.firstIndex(where: { message.hasPrefix("column \"\($0.name)\": ") }) else {
                    outcome.note(message)
                    continue
                }
                if outcome.columns[index] == nil {
                    outcome.columns[index] = String(
                        message.dropFirst("column \"\(columns[index].name)\": ".count).prefix(200))
                }
            }
        }
        outcome.records = cursor.mark.records
        if cursor.isAtEnd, let note = cursor.noteOnLastRecord { outcome.notes = [note] }
        return outcome
    }

    static func cursor(
        _ path: String, in folders: FileFolders, _ description: InputDescription
    ) throws(ConnectorError) -> FileCursor {
        let format = ConnectorRegistry.shared.formats.format(of: description.schema)
        return try FileCursor(
            path: path, of: TableFiles(description.schema, format: format, in: folders), description.layout,
            isFollowed: false, hashing: nil)
    }
}

extension FileCursor {
    /// Up to so many of the next records as a table's rows and dead letters. nil if there are none.
    func decoded(_ count: Int, for table: TableSchema) throws(ConnectorError) -> SourceBatch? {
        let records = try read(bytesMax: 2 << 20, recordsMax: Int64(count), collecting: true)
        let decoder = SourceDecoder(schema: table, partition: 0)
        return records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard records.count > 0, let lengthBase = lengths.baseAddress, let base = bytes.baseAddress else {
                    return nil
                }
                return decoder.decode(
                    RawRecords(
                        bytes: base, lengths: lengthBase, count: records.count, firstOffset: 0, appendTime: .max))
            }
        }
    }
}
