internal import Actors
internal import Connectors
package import Dataflow
package import Reading

/// Cuts the input of `dataprism push` into request bodies of about 2 MB, so that a file of any size can be sent. It
/// cuts only between records, and each body repeats the input's header.
package struct BatchCutter {
    package struct Batch {
        var body: [UInt8] = []
        /// The line on which each record begins, in the body and in the input. The node names a refused record by its
        /// line in the body, and the user needs the line in the input.
        package var lines: [(ofBody: Int, ofInput: Int)] = []
    }

    private let input: PushInput
    private let table: TableSchema
    private let converts: Bool
    /// The input's layout, and the reader for it. They are known after the first lines.
    package private(set) var layout: InputLayout?
    private var reader: (any RecordReader)?
    private var converter: CSVConverter?
    private var toSkip: Int = 0
    /// A byte order mark tells the node that this is UTF-8, whatever encoding the table has.
    private var header: [UInt8] = [0xEF, 0xBB, 0xBF]
    private var pending: [UInt8] = []
    private var isAtEnd: Bool = false
    private var (inputLine, bodyLine): (Int, Int) = (1, 1)

    private static let bodyBytes: Int = 2 << 20
    /// How long the records from a slow pipe wait for more before they are sent.
    private static let linger: Duration = .milliseconds(200)

    /// Makes a cutter. `table` says how the input is read, and `converts` whether it is CSV that must be converted to
    /// JSON.
    package init(_ input: PushInput, as table: TableSchema, converts: Bool) {
        (self.input, self.table, self.converts) = (input, table, converts)
    }

    /// The notes about the input that the node cannot make itself, because it only sees the converted text.
    var notes: [String] { converts ? layout?.notes ?? [] : [] }

    /// Returns the next batch, or nil at the end of the input.
    package mutating func next() throws -> Batch? {
        var batch: Batch = Batch()
        var due: ContinuousClock.Instant?
        while !isAtEnd, batch.body.count < Self.bodyBytes {
            if let more: [UInt8] = try input.text(for: table) { pending += more } else { isAtEnd = true }
            due = due ?? .now + Self.linger
            let pauses: Bool = isAtEnd || input.pauses(until: due ?? .now)
            if layout == nil, !pending.isEmpty, pauses || pending.count >= InputLayout.sampleBytes { try findLayout() }
            cut(into: &batch)
            guard pending.count <= PushTarget.bodyBytesMax else {
                throw CommandFailure(
                    "\(input.name):\(inputLine): the record does not end within \(pending.count) bytes")
            }
            if pauses, !batch.lines.isEmpty { break }
        }
        guard !batch.lines.isEmpty else { return nil }
        if layout?.shape == .documents { batch.body.append(UInt8(ascii: "]")) }
        return batch
    }

    private mutating func findLayout() throws(CommandFailure) {
        let format: any RecordFormat = ConnectorRegistry.shared.formats.format(of: table)
        let isShort: Bool = pending.count < InputLayout.sampleBytes
        let found: InputLayout? = pending.prefix(InputLayout.sampleBytes).withUnsafeBytes {
            format.layout(of: $0, isWhole: isAtEnd && isShort, for: table)
        }
        guard let own: InputLayout = found ?? (isShort && !isAtEnd ? nil : format.assumedLayout(for: table)) else {
            return
        }
        if let refusal: String = own.refusal { throw CommandFailure("\(input.name) cannot be read: \(refusal)") }
        (layout, toSkip, reader) = (own, own.skipped, format.reader(FormatInput(table, layout: own)))
        if converts { converter = CSVConverter(FormatInput(table, layout: own)) }
    }

    private mutating func cut(into batch: inout Batch) {
        guard let layout, let reader else { return }
        let all: [UInt8] = exchange(&pending, with: [])
        func ends(_ bytes: Slice<UnsafeRawBufferPointer>) -> Int { bytes.count { $0 == layout.lineEnd } }
        var position: Int = 0
        all.withUnsafeBytes { text in
            while position < text.count,
                let chunk: RecordCutter.Chunk = reader.next(in: text, from: position, isLast: isAtEnd)
            {
                let whole: Slice<UnsafeRawBufferPointer> = text[position..<chunk.end]
                let line: Int = inputLine
                position = chunk.end
                inputLine += ends(whole)
                if toSkip > 0, !converts { header += whole }
                guard !chunk.record.isEmpty else { continue }
                guard toSkip == 0 else {
                    toSkip -= 1
                    continue
                }
                if batch.lines.isEmpty { (batch.body, bodyLine) = (header, 1 + header.count { $0 == layout.lineEnd }) }
                if converts {
                    batch.lines.append((batch.lines.count + 1, line))
                    converter?.append(chunk.record, readBy: reader, to: &batch.body)
                } else if layout.shape == .documents {
                    batch.body.append(UInt8(ascii: batch.lines.isEmpty ? "[" : ","))
                    batch.lines.append((bodyLine, inputLine - ends(chunk.record[...])))
                    batch.body += chunk.record
                    batch.body.append(layout.lineEnd)
                    bodyLine += ends(chunk.record[...]) + 1
                } else {
                    batch.lines.append((bodyLine, line))
                    batch.body += UnsafeRawBufferPointer(rebasing: whole)
                    bodyLine += inputLine - line
                }
            }
        }
        pending = Array(all[position...])
    }
}
