package import Dataflow
internal import Reading

// Keeps the JSON value `null` apart from SQL's NULL when rows are written as JSON records. Both would be written as
// `null`, so the JSON value is replaced by a marker first.

extension Column {
    /// Whether the column has the JSON value `null`, as a value or as an element of an array.
    package var hasJSONNull: Bool {
        guard (type.element ?? type) == .jsonb || (type.element ?? type) == .json else { return false }
        let null: [UInt8] = ValueBytes.withRaw(of: .jsonb("null")) { Array($0) }
        return (0..<count).contains { row in
            guard !isNull(row) else { return false }
            guard type.element == nil else {
                guard case .array(let parts, _, _) = datum(at: row) else { return false }
                return parts.contains { !$0.isNull && TextFormat.string($0).utf8.isJSONNull }
            }
            return withRaw(row) { type == .json ? $0.isJSONNull : $0.elementsEqual(null) }
        }
    }

    /// Returns the column with ``JSONNull`` in place of each JSON `null`. A column of arrays is turned into text
    /// instead.
    package func markingJSONNulls() -> Column {
        guard hasJSONNull else { return self }
        let isArray: Bool = type.element != nil
        let builder: ColumnBuilder = ColumnBuilder(type: isArray ? .text : .json, capacity: count)
        for row in 0..<count {
            guard !isNull(row) else {
                builder.appendNull()
                continue
            }
            let text: String = TextFormat.string(datum(at: row))
            builder.append(isArray ? Datum.text(text) : Datum.json(text.utf8.isJSONNull ? JSONNull.written : text))
        }
        return builder.finish()
    }
}

extension Sequence<UInt8> {
    /// Whether these bytes, which must be valid JSON, are the value `null`.
    fileprivate var isJSONNull: Bool { first { $0 > 0x20 } == UInt8(ascii: "n") }
}
