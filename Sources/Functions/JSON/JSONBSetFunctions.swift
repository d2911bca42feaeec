/// The set-returning functions of `jsonb`, which turn a value's elements, members or path matches into rows:
/// jsonb_array_elements, jsonb_each, jsonb_to_record, jsonb_path_query and their relatives.
enum JSONBSetFunctions {
    static let all: [TableFunction] =
        [elements("jsonb_array_elements", .jsonb), elements("jsonb_array_elements_text", .text)]
        + [members("jsonb_each", .jsonb), members("jsonb_each_text", .text)]
        + [
            SetFunctions.function(
                "jsonb_object_keys", [.jsonb], [.init("jsonb_object_keys", .text)], "The keys of an object.", state: {}
            ) { (row, _, output) throws(RowFailure) in
                let value = row.jsonb(0)
                guard value.kind == .object else {
                    throw RowFailure(
                        .invalidParameterValue,
                        "cannot call jsonb_object_keys on \(value.kind == .array ? "an array" : "a scalar")")
                }
                for index in 0..<value.count { try output.add(utf8: value.key(index)) }
            }
        ]
        + [
            SetFunctions.function(
                "jsonb_to_record", [.jsonb], [.init("value", .jsonb)],
                signature: "jsonb_to_record(jsonb) AS t(a type, …) → record", isStrict: false,
                "The members of an object that the column definition list names, in its types.", state: {}
            ) { (row, _, output) throws(RowFailure) in
                if row.isNull(0) { return try output.add(raw: nil) }
                let value = row.jsonb(0)
                guard value.kind == .object else {
                    throw RowFailure(
                        .invalidParameterValue,
                        "cannot call jsonb_to_record on \(value.kind == .array ? "an array" : "a scalar")")
                }
                try output.add(utf8: value.bytes)
            },
            SetFunctions.function(
                "jsonb_to_recordset", [.jsonb], [.init("value", .jsonb)],
                signature: "jsonb_to_recordset(jsonb) AS t(a type, …) → setof record",
                "For each object of an array the members that the column definition list names, in its types.",
                state: {}
            ) { (row, _, output) throws(RowFailure) in
                let value = row.jsonb(0)
                guard value.kind == .array else {
                    throw RowFailure(.invalidParameterValue, "cannot call jsonb_to_recordset on a non-array")
                }
                for index in 0..<value.count {
                    let element = value.element(index)
                    guard element.kind == .object else {
                        throw RowFailure(
                            .invalidParameterValue, "argument of jsonb_to_recordset must be an array of objects")
                    }
                    try output.add(utf8: element.bytes)
                }
            },
        ]
        + JSONPathFunctions.signatures.map { types in
            SetFunctions.function(
                "jsonb_path_query", types, [.init("jsonb_path_query", .jsonb)], "The items of the path, a row each.",
                state: { JSONPathFunctions.PathCache() }
            ) { (row, cache, output) throws(RowFailure) in
                var made = output
                try JSONPathFunctions.withItems(row, &cache, isSilent: false) { (items, _) throws(RowFailure) in
                    for item in items { try made.add(utf8: item.bytes) }
                }
                output = made
            }
        }

    /// Appends a value as jsonb or as text. As text, a string has no quotes and JSON's null becomes NULL.
    private static func append(_ value: JSONB, to column: ColumnBuilder) {
        if column.type == .jsonb { return column.append(utf8: value.bytes) }
        switch value.kind {
        case .null: column.appendNull()
        case .string, .number: column.append(utf8: value.text)
        default:
            var text: [UInt8] = []
            value.append(to: &text)
            text.withUnsafeBufferPointer { column.append(utf8: $0) }
        }
    }

    private static func elements(_ name: String, _ type: DataType) -> TableFunction {
        SetFunctions.function(
            name, [.jsonb], [.init("value", type)], "The elements of an array\(type == .text ? ", as text" : "").",
            state: {}
        ) { (row, _, output) throws(RowFailure) in
            let value = row.jsonb(0)
            guard value.kind == .array else {
                throw RowFailure(
                    .invalidParameterValue,
                    "cannot extract elements from \(value.kind == .object ? "an object" : "a scalar")")
            }
            for index in 0..<value.count { try output.add { append(value.element(index), to: $0[0]) } }
        }
    }

    private static func members(_ name: String, _ type: DataType) -> TableFunction {
        SetFunctions.function(
            name, [.jsonb], [.init("key", .text), .init("value", type)],
            "The keys and values of an object\(type == .text ? ", these as text" : "").", state: {}
        ) { (row, _, output) throws(RowFailure) in
            let value = row.jsonb(0)
            guard value.kind == .object else {
                throw RowFailure(.invalidParameterValue, "cannot call \(name) on a non-object")
            }
            for index in 0..<value.count {
                try output.add { columns in
                    columns[0].append(utf8: value.key(index))
                    append(value.value(index), to: columns[1])
                }
            }
        }
    }
}
