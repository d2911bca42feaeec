internal import Dataflow
internal import Reading

/// The sink format that writes the rows of an alert as the body of Prometheus Alertmanager's `POST /api/v2/alerts`: one
/// JSON array in each request.
struct AlertmanagerFormat: RecordFormat {
    let description: FormatDescription = FormatDescription(
        name: "alertmanager",
        help: "[Alerts](quality.md#alertmanager) as Alertmanager takes them. Only for `http` sinks.",
        output: .init(mediaType: "application/json", ending: ".json", checkColumns: Self.check, connector: "http"))

    private static let columns: [(name: String, type: DataType)] = [
        ("labels", .jsonb), ("annotations", .jsonb), ("starts_at", .timestamptz), ("ends_at", .timestamptz),
        ("expires_at", .timestamptz),
    ]

    @Sendable private static func check(_ given: [ColumnSchema]) throws(OptionProblem) {
        for (name, type) in columns where !given.contains(where: { $0.name == name && $0.type == type }) {
            throw OptionProblem(
                "format \"alertmanager\" needs a column \"\(name)\" of type \(type.name)",
                hint: "Its sink reads an alert, or a view with the columns of alerts.", option: "format")
        }
    }

    func reader(_ input: FormatInput) -> any RecordReader { Reader() }

    func writer(_ output: FormatOutput) -> (any RowWriter)? {
        Writer(places: Self.columns.compactMap { own in output.columns.firstIndex { $0.name == own.name } })
    }

    private final class Reader: RecordReader {
        func read(
            _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
        ) -> RecordBuilder.Outcome { builder.addRefusal(record, because: "format \"alertmanager\" is only for sinks") }
    }

    private final class Writer: RowWriter {
        private let places: [Int]

        init(places: [Int]) { self.places = places }

        var rowEnd: [UInt8] { [] }

        func packer() -> (any RowPacker)? { Packer() }

        /// Appends a row, preceded by a comma. A removal is not worth sending, because a row is removed long after its
        /// alert was resolved.
        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            guard !isRemoved, places.count == AlertmanagerFormat.columns.count else { return }
            let own: [Column] = places.map { columns[$0] }
            for (name, column) in zip([#",{"labels":"#, #","annotations":"#], own) {
                bytes += name.utf8
                if column.isNull(row) { bytes += "{}".utf8 } else { JSONFormat.append(column, row: row, to: &bytes) }
            }
            // Without an end, Alertmanager would resolve the alert after some minutes.
            let end: String = time(own[3], row) ?? time(own[4], row) ?? "2200-01-01T00:00:00Z"
            if let start: String = time(own[2], row) { bytes += #","startsAt":"\#(start)""#.utf8 }
            bytes += #","endsAt":"\#(end)"}"#.utf8
        }

        /// Formats a time as in RFC 3339.
        private func time(_ column: Column, _ row: Int) -> String? {
            guard case .timestamptz(let time) = column.datum(at: row) else { return nil }
            return String(TextFormat.string(.timestamp(time)).map { $0 == " " ? "T" : $0 }) + "Z"
        }
    }

    private final class Packer: RowPacker {
        private var hasBegun: Bool = false

        func pack(_ rows: [UInt8], count: Int) -> [UInt8] {
            guard !hasBegun, !rows.isEmpty else { return rows }
            hasBegun = true
            return [UInt8(ascii: "[")] + rows.dropFirst()
        }

        func finish() -> [UInt8] { Array((hasBegun ? "]" : "[]").utf8) }
    }
}
