internal import Dataflow
internal import SQL
internal import Session

/// Encodes the rows that a PostgreSQL client downloads with `COPY … TO STDOUT`, in the text, CSV or binary format. Each
/// row becomes one CopyData message. The connection calls `begin`, then `append` for each batch, and then `end`.
struct CopyWriter {
    private let layout: RowLayout
    private let options: CopyOptions
    /// For each column, whether CSV always quotes it.
    private let isQuoted: [Bool]
    /// For each byte, whether a value with it needs escapes or quotes.
    private var isSpecial: [Bool] = Array(repeating: false, count: 256)
    private var value: [UInt8] = []

    init(_ columns: [ColumnSchema], _ options: CopyOptions) throws(SessionError) {
        (layout, self.options) = (RowLayout(columns), options)
        isQuoted = try columns.marking(options.forceQuote, for: "FORCE_QUOTE").map { $0 || options.quotesAll }
        let others: [UInt8] = options.format == .csv ? [options.quote] : [8, 9, 11, 12, UInt8(ascii: "\\")]
        for byte in others + [10, 13, options.delimiter] { isSpecial[Int(byte)] = true }
    }

    mutating func begin(_ out: inout Output) {
        out.copyResponse(isIn: false, isBinary: options.format == .binary, columns: layout.columns.count)
        hasBegun = options.format != .binary
        guard options.header != .absent else { return }
        out.message("d") { line in
            for (index, column) in layout.columns.enumerated() {
                if index > 0 { line.append(options.delimiter) }
                value = Array(column.name.utf8)
                appendValue(isQuoted: false, to: &line)
            }
            line.append(10)
        }
    }

    /// Whether the binary format's header is out. Clients expect it in one message with what follows it.
    private var hasBegun: Bool = false

    private mutating func putHeader(intoMessageAt start: Int, _ out: inout Output) {
        guard !hasBegun else { return }
        hasBegun = true
        out.bytes.insert(contentsOf: CopyReader.signature + repeatElement(0, count: 8), at: start + 5)
        out.bytes.setLength(at: start + 1, includesItself: true)
    }

    /// Appends rows until `out` is full, and takes them from `rows`.
    mutating func append(_ batch: Delta, _ rows: inout Range<Int>, to out: inout Output) {
        guard options.format != .binary else {
            if !hasBegun, !out.isFull, let row: Int = rows.popFirst() {
                var first: Range<Int> = row..<row + 1
                let start: Int = out.bytes.count
                layout.append(batch, &first, .all(isBinary: true), as: "d", to: &out)
                putHeader(intoMessageAt: start, &out)
            }
            return layout.append(batch, &rows, .all(isBinary: true), as: "d", to: &out)
        }
        while !out.isFull, let row: Int = rows.popFirst() {
            out.message("d") { line in
                for index in isQuoted.indices {
                    if index > 0 { line.append(options.delimiter) }
                    guard !batch.columns[index].isNull(row) else {
                        line.append(contentsOf: options.null)
                        continue
                    }
                    value.removeAll(keepingCapacity: true)
                    TextFormat.append(batch.columns[index], row: row, to: &value)
                    if layout.fields[index].type.isVector { VectorBytes.bracket(&value) }
                    appendValue(isQuoted: isQuoted[index], to: &line)
                }
                line.append(10)
            }
        }
    }

    mutating func end(_ out: inout Output) {
        if options.format == .binary {
            let start: Int = out.bytes.count
            out.message("d") { $0.put(Int16(-1)) }
            putHeader(intoMessageAt: start, &out)
        }
        out.signal(.copyDone)
    }

    private func appendValue(isQuoted: Bool, to line: inout [UInt8]) {
        let isPlain: Bool = !value.contains { isSpecial[Int($0)] }
        guard options.format == .csv else {
            if isPlain { return line.append(contentsOf: value) }
            for byte in value {
                if isSpecial[Int(byte)] { line.append(UInt8(ascii: "\\")) }
                line.append(byte >= 8 && byte <= 13 ? CopyReader.controlLetters[Int(byte) - 8] : byte)
            }
            return
        }
        let looksLikeEnd: Bool = layout.columns.count == 1 && value.elementsEqual("\\.".utf8)
        if isPlain, !isQuoted, !looksLikeEnd, value != options.null { return line.append(contentsOf: value) }
        line.append(options.quote)
        for byte in value {
            if byte == options.quote || byte == options.escape { line.append(options.escape) }
            line.append(byte)
        }
        line.append(options.quote)
    }
}

extension [ColumnSchema] {
    /// For each column, whether an option of COPY names it.
    func marking(_ names: [String], for option: String) throws(SessionError) -> [Bool] {
        if let other: String = names.first(where: { name in !contains { $0.name == name } }) {
            throw SessionError(
                .statement, .invalidColumnReference, "\(option) column \"\(other)\" not referenced by COPY")
        }
        return map { names.contains($0.name) }
    }
}
