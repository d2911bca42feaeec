internal import Dataflow
internal import Reading

// Writes Dataprism's values as SQL literals for PostgreSQL and MySQL. Database sinks and comparisons build their
// statements from these texts.

/// The SQL dialect in which values are written into the statements for a database.
enum SQLSpelling {
    case postgres, mySQL

    /// Quotes a text, and doubles the quotes within it. Sessions are set up so that a backslash has no special meaning.
    static func quoted(_ text: String, by quote: Unicode.Scalar) -> String {
        let mark: UInt8 = UInt8(ascii: quote)
        return String(decoding: [mark] + text.utf8.flatMap { $0 == mark ? [$0, $0] : [$0] } + [mark], as: UTF8.self)
    }
}

/// Writes a row as `(a,b)`, and a key or a removed row as a condition.
struct SQLRowFormat: RecordFormat {
    let spelling: SQLSpelling
    /// The comparison for each of the sink's columns, by the column's name.
    var comparisons: [String: Comparison] = [:]

    /// How a condition finds a value in one column.
    struct Comparison {
        let isNull: String
        /// The fixed parts of the condition. The value is inserted between each two parts.
        let parts: [String]
        /// Whether the column has pgvector's type.
        var isVector: Bool = false
    }

    /// A key's condition begins with this byte if the key has a NULL, because a unique index cannot match such a key.
    static let nullMark: UInt8 = UInt8(ascii: " ")

    var description: FormatDescription { FormatDescription(name: "sql", help: "Rows in statements.") }

    func reader(_ input: FormatInput) -> any RecordReader { JSONRecordFormat().reader(input) }

    func writer(_ output: FormatOutput) -> (any RowWriter)? { Writer(self, output.columns.map(\.name)) }

    private final class Writer: RowWriter {
        private let spelling: SQLSpelling
        private let names: [String]
        private let comparisons: [String: Comparison]
        private let isVector: [Bool]
        private var text: [UInt8] = []

        init(_ format: SQLRowFormat, _ names: [String]) {
            (spelling, comparisons, self.names) = (format.spelling, format.comparisons, names)
            isVector = names.map { format.comparisons[$0]?.isVector == true }
        }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            guard !isRemoved else { return appendKey(names, columns, row: row, to: &bytes) }
            for index in names.indices {
                bytes.append(UInt8(ascii: index == 0 ? "(" : ","))
                append(columns[index], row: row, isVector: isVector[index], to: &bytes)
            }
            bytes.append(UInt8(ascii: ")"))
        }

        func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
            if columns.contains(where: { $0.isNull(row) }) { bytes.append(SQLRowFormat.nullMark) }
            for (index, name) in names.enumerated() {
                bytes += (index == 0 ? "" : " AND ").utf8
                guard let comparison: Comparison = comparisons[name] else { preconditionFailure("no column \(name)") }
                let column: Column = columns[index]
                bytes += (column.isNull(row) ? comparison.isNull : comparison.parts[0]).utf8
                for part in comparison.parts.dropFirst() where !column.isNull(row) {
                    append(column, row: row, isVector: comparison.isVector, to: &bytes)
                    bytes += part.utf8
                }
            }
        }

        private func append(_ column: Column, row: Int, isVector: Bool, to bytes: inout [UInt8]) {
            guard !column.isNull(row) else { return bytes += "NULL".utf8 }
            if spelling == .mySQL, isVector, column.type != .bytea {
                bytes += "string_to_vector(".utf8
                append(column, row: row, isVector: false, to: &bytes)
                return bytes.append(UInt8(ascii: ")"))
            }
            text.removeAll(keepingCapacity: true)
            if spelling == .mySQL, column.type.element != nil {
                JSONFormat.append(column, row: row, to: &text)
            } else {
                TextFormat.append(column, row: row, to: &text)
                if isVector, column.type.element != nil { VectorBytes.bracket(&text) }
            }
            if spelling == .mySQL {
                switch column.type {
                case .boolean: return bytes.append(UInt8(ascii: text.first == UInt8(ascii: "t") ? "1" : "0"))
                case .timestamptz where text.suffix(3).elementsEqual("+00".utf8): text.removeLast(3)
                case .bytea:
                    text.removeFirst(2)
                    bytes.append(UInt8(ascii: "x"))
                // In quotes, MySQL would compare the value as a floating-point number.
                case _ where column.type.isNumeric && (text.last ?? 0) &- 0x30 <= 9: return bytes += text
                default: break
                }
            }
            bytes.append(0x27)
            for byte in text {
                if byte == 0x27 { bytes.append(byte) }
                bytes.append(byte)
            }
            bytes.append(0x27)
        }
    }
}
