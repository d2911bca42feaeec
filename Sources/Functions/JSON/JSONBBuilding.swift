/// Creates `jsonb` from other values: to_jsonb, jsonb_build_… and jsonb_object.
package enum JSONBBuilding {
    private static let texts = DataType.array(of: .text)

    package static let all: [ScalarFunction] = [
        object([texts], "An object of a text array's keys and values in turn.") { (row, writer) throws(RowFailure) in
            let array = row.textArray(0)
            try array.checkPairs()
            for index in stride(from: 0, to: array.count, by: 2) {
                try member(array.raw(index), array.raw(index + 1), &writer)
            }
        },
        object([texts, texts], "An object of keys and values.") { (row, writer) throws(RowFailure) in
            let (keys, values) = (row.textArray(0), row.textArray(1))
            if keys.dimensionCount != values.dimensionCount || keys.hasSeveralDimensions {
                throw RowFailure(.arraySubscriptError, "wrong number of array subscripts")
            }
            if keys.count != values.count { throw RowFailure(.arraySubscriptError, "mismatched array dimensions") }
            for index in 0..<keys.count { try member(keys.raw(index), values.raw(index), &writer) }
        },
        build("jsonb_build_object", []) { (_, _, writer) throws(RowFailure) in
            writer.beginObject()
            writer.endObject()
        },
        build("jsonb_build_array", []) { (_, _, writer) throws(RowFailure) in
            writer.beginArray()
            writer.endArray()
        },
    ]

    static let templates: [FunctionTemplate] = [
        FunctionTemplate("to_jsonb", [.any], result: "jsonb", "The value as JSON.") { types in
            build("to_jsonb", types, isStrict: true) { (columns, row, writer) throws(RowFailure) in
                try append(columns[0], row, &writer)
            }
        },
        FunctionTemplate(
            "jsonb_build_array", [.any], variadicMin: 1, result: "jsonb", "An array of the values."
        ) { types in
            build("jsonb_build_array", types) { (columns, row, writer) throws(RowFailure) in
                writer.beginArray()
                for column in columns { try append(column, row, &writer) }
                writer.endArray()
            }
        },
        FunctionTemplate(
            "jsonb_build_object", [.any], variadicMin: 1, result: "jsonb", "An object of keys and values in turn."
        ) { types in
            build("jsonb_build_object", types) { (columns, row, writer) throws(RowFailure) in
                if columns.count % 2 != 0 {
                    throw RowFailure(.invalidParameterValue, "argument list must have even number of elements")
                }
                writer.beginObject()
                for index in stride(from: 0, to: columns.count, by: 2) {
                    try checkKey(columns[index], row, null: "argument \(index + 1): key must not be null")
                    key(columns[index], row, &writer)
                    try append(columns[index + 1], row, &writer)
                }
                writer.endObject()
            }
        },
    ]

    private static func build(
        _ name: String, _ types: [DataType], isStrict: Bool = false,
        _ row: @escaping @Sendable ([Column], Int, inout JSONBWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, types, .jsonb, isStrict: isStrict, "JSON of the values.") {
            columns, count, validity, errors in
            var writer = JSONBWriter()
            return TextKernels.rows(count, validity, count * 32, type: .jsonb, &errors) { (i, out) throws(RowFailure) in
                writer.reset()
                try row(columns, i, &writer)
                out.append(writer.bytes)
            }
        }
    }

    private static func object(
        _ types: [DataType], _ documentation: String,
        _ members: @escaping @Sendable (ArgumentRow, inout JSONBWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        RowKernels.bytes("jsonb_object", types, returns: .jsonb, documentation, state: { JSONBWriter() }) {
            (row, writer, out) throws(RowFailure) in
            writer.reset()
            writer.beginObject()
            try members(row, &writer)
            writer.endObject()
            out.append(writer.bytes)
        }
    }

    private static func member(
        _ key: UnsafeRawBufferPointer?, _ value: UnsafeRawBufferPointer?, _ writer: inout JSONBWriter
    ) throws(RowFailure) {
        guard let key else { throw RowFailure(.nullValueNotAllowed, "null value not allowed for object key") }
        writer.key(key.bindMemory(to: UInt8.self))
        if let value { writer.string(value.bindMemory(to: UInt8.self)) } else { writer.null() }
    }

    /// Throws unless a value can be the key of a member. `null` is the message for NULL.
    package static func checkKey(_ column: Column, _ row: Int, null: @autoclosure () -> String) throws(RowFailure) {
        if column.isNull(row) { throw RowFailure(.invalidParameterValue, null()) }
        if column.type == .jsonb || column.type == .json || column.type.element != nil {
            throw RowFailure(.invalidParameterValue, "key value must be scalar, not array, composite, or json")
        }
    }

    /// Writes a value that was checked as a key.
    package static func key(_ column: Column, _ row: Int, _ writer: inout JSONBWriter) {
        writer.key { text in
            column.withRaw(row) { raw in
                // In JSON, a boolean is a word.
                guard column.type == .boolean else { return JSONText.plainText(column.type, raw, to: &text) }
                text.append(contentsOf: (ValueBytes.load(raw, as: UInt8.self) & 1 != 0 ? "true" : "false").utf8)
            }
        }
    }

    // MARK: values

    package static func append(_ column: Column, _ row: Int, _ writer: inout JSONBWriter) throws(RowFailure) {
        if column.isNull(row) { return writer.null() }
        try column.withRaw(row) { raw in Result { () throws(RowFailure) in try append(column.type, raw, &writer) } }
            .get()
    }

    /// Appends a value in the form of ``Column/withRaw(_:_:)``.
    package static func append(_ type: DataType, _ raw: UnsafeRawBufferPointer, _ writer: inout JSONBWriter)
        throws(RowFailure)
    {
        switch type {
        case .boolean: writer.boolean(ValueBytes.load(raw, as: UInt8.self) & 1 != 0)
        case .jsonb: writer.value(JSONB(raw))
        case .json: try JSONText(ValueBytes.text(raw)).write(to: &writer)
        case .text, .character: writer.string(ValueBytes.text(raw))
        case .array(let element):
            let array = ArrayBytes(raw, element: element.type)
            writer.beginArray()
            let sizes = array.partSizes
            for index in 0..<array.count {
                for size in sizes where index % size == 0 { writer.beginArray() }
                if let raw = array.raw(index) { try append(element.type, raw, &writer) } else { writer.null() }
                for size in sizes where (index + 1) % size == 0 { writer.endArray() }
            }
            writer.endArray()
        case .smallint, .integer, .bigint: number(type, raw, &writer)
        case .numeric:
            ValueBytes.load(raw, as: Decimal.self).isFinite ? number(type, raw, &writer) : string(type, raw, &writer)
        case .real:
            ValueBytes.load(raw, as: Float.self).isFinite ? number(type, raw, &writer) : string(type, raw, &writer)
        case .double:
            ValueBytes.load(raw, as: Double.self).isFinite ? number(type, raw, &writer) : string(type, raw, &writer)
        default: string(type, raw, &writer)
        }
    }

    private static func number(_ type: DataType, _ raw: UnsafeRawBufferPointer, _ writer: inout JSONBWriter) {
        // Only floating point may have an exponent, which JSONB writes out.
        guard type == .real || type == .double else {
            return writer.number { TextFormat.append(type, raw, to: &$0) }
        }
        var text: [UInt8] = []
        TextFormat.append(type, raw, to: &text)
        var digits: [UInt8] = []
        text.withUnsafeBufferPointer { token in
            do throws(RowFailure) {
                try JSONBNumber.append(token, to: &digits)
            } catch {
                // SQL's numbers are never too long for JSON.
                preconditionFailure("\(error.message)")
            }
        }
        writer.number(digits)
    }

    private static func string(_ type: DataType, _ raw: UnsafeRawBufferPointer, _ writer: inout JSONBWriter) {
        writer.string { JSONText.plainText(type, raw, to: &$0) }
    }
}
