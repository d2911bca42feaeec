/// SQL's functions and operators for `json`, which is stored as text, unlike `jsonb`. Extracted parts keep their
/// original text, and newly built values have the same spacing as in PostgreSQL.
enum JSONFunctions {
    private static let texts = DataType.array(of: .text)

    static let all: [ScalarFunction] =
        [
            part("->", .text, "The member of an object by its key.") { (row) throws(RowFailure) in
                try member(JSONText(row.text(0)), row.text(1))
            },
            part("->", .integer, "The element of an array by its index from 0, or from −1 at the end.") {
                (row) throws(RowFailure) in try element(JSONText(row.text(0)), row.integer(1))
            },
            partText("->>", .text, "The member of an object by its key, as text.") { (row) throws(RowFailure) in
                try member(JSONText(row.text(0)), row.text(1))
            },
            partText("->>", .integer, "The element of an array by its index, as text.") { (row) throws(RowFailure) in
                try element(JSONText(row.text(0)), row.integer(1))
            },
            part("#>", texts, "The part at a path of keys and indices.") { (row) throws(RowFailure) in
                try at(row.text(0), row.textArray(1))
            },
            partText("#>>", texts, "The part at a path of keys and indices, as text.") { (row) throws(RowFailure) in
                try at(row.text(0), row.textArray(1))
            },
            RowKernels.bytes("json_typeof", [.json], "object, array, string, number, boolean or null.") { row, out in
                out.append(Array(JSONBAccess.typeName(JSONText(row.text(0)).kind).utf8))
            },
            RowKernels.value("json_array_length", [.json], .integer, "The number of elements of an array.") {
                (row) throws(RowFailure) -> Int32? in
                let value = JSONText(row.text(0))
                if value.kind == .object {
                    throw RowFailure(.invalidParameterValue, "cannot get array length of a non-array")
                }
                if value.kind != .array {
                    throw RowFailure(.invalidParameterValue, "cannot get array length of a scalar")
                }
                var count: Int32 = 0
                try value.forEachElement { (_) throws(RowFailure) in
                    count += 1
                    return true
                }
                return count
            },
            RowKernels.bytes(
                "json_strip_nulls", [.json], returns: .json, "The value without members of objects that are null."
            ) { (row, out) throws(RowFailure) in
                var text: [UInt8] = []
                try appendWithoutNulls(JSONText(row.text(0)), to: &text)
                out.append(text)
            },
            object([texts], "An object of a text array's keys and values in turn.") { (row) throws(RowFailure) in
                let array = row.textArray(0)
                try array.checkPairs()
                return stride(from: 0, to: array.count, by: 2).map { (array.raw($0), array.raw($0 + 1)) }
            },
            object([texts, texts], "An object of keys and values.") { (row) throws(RowFailure) in
                let (keys, values) = (row.textArray(0), row.textArray(1))
                if keys.dimensionCount != values.dimensionCount || keys.hasSeveralDimensions {
                    throw RowFailure(.arraySubscriptError, "wrong number of array subscripts")
                }
                if keys.count != values.count { throw RowFailure(.arraySubscriptError, "mismatched array dimensions") }
                return (0..<keys.count).map { (keys.raw($0), values.raw($0)) }
            },
            build("json_build_object", [], "An empty object.") { (_, _, text) throws(RowFailure) in
                text.append(contentsOf: "{}".utf8)
            },
            build("json_build_array", [], "An empty array.") { (_, _, text) throws(RowFailure) in
                text.append(contentsOf: "[]".utf8)
            },
        ]

    static let templates: [FunctionTemplate] = [
        FunctionTemplate("to_json", [.any], result: "json", "The value as JSON.") { types in
            build("to_json", types, isStrict: true, "The value as JSON.") { (columns, row, text) throws(RowFailure) in
                JSONText.append(columns[0], row, to: &text)
            }
        },
        FunctionTemplate("array_to_json", [.array], result: "json", "The array as JSON.") { types in
            build("array_to_json", types, isStrict: true, "The array as JSON.") {
                (columns, row, text) throws(RowFailure) in JSONText.append(columns[0], row, to: &text)
            }
        },
        FunctionTemplate(
            "json_build_array", [.any], variadicMin: 1, result: "json", "An array of the values."
        ) { types in
            build("json_build_array", types, "An array of the values.") { (columns, row, text) throws(RowFailure) in
                text.append(UInt8(ascii: "["))
                for (index, column) in columns.enumerated() {
                    if index > 0 { text.append(contentsOf: ", ".utf8) }
                    JSONText.append(column, row, to: &text)
                }
                text.append(UInt8(ascii: "]"))
            }
        },
        FunctionTemplate(
            "json_build_object", [.any], variadicMin: 1, result: "json", "An object of keys and values in turn."
        ) { types in
            build("json_build_object", types, "An object of keys and values in turn.") {
                (columns, row, text) throws(RowFailure) in
                if columns.count % 2 != 0 {
                    throw RowFailure(.invalidParameterValue, "argument list must have even number of elements")
                }
                try appendObject(columns, row, separator: ", ", colon: " : ", to: &text)
            }
        },
        // The planner names the columns of a row: row_to_json(t) gets them as keys and values in turn.
        FunctionTemplate(
            "row_to_json", [.any], variadicMin: 2, result: "json", argumentsMax: 3200,
            "A row, named by its table, as an object."
        ) { types in
            guard types.count % 2 == 0 else { return nil }
            return build("row_to_json", types, "The row as an object.") { (columns, row, text) throws(RowFailure) in
                try appendObject(columns, row, separator: ",", colon: ":", to: &text)
            }
        },
        FunctionTemplate(
            "json_extract_path", [.type(.json), .type(.text)], variadicMin: 1, result: "json",
            "The part at a path of keys and indices."
        ) { types in
            RowKernels.bytes("json_extract_path", types, returns: .json, "The part at a path.") {
                (row, out) throws(RowFailure) in append(try at(row), to: &out)
            }
        },
        FunctionTemplate(
            "json_extract_path_text", [.type(.json), .type(.text)], variadicMin: 1, result: "text",
            "The part at a path of keys and indices, as text."
        ) { types in
            RowKernels.bytes("json_extract_path_text", types, "The part at a path, as text.") {
                (row, out) throws(RowFailure) in try appendText(try at(row), to: &out)
            }
        },
    ]

    // MARK: parts

    private static func part(
        _ name: String, _ type: DataType, _ documentation: String,
        _ find: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> JSONText?
    ) -> ScalarFunction {
        RowKernels.bytes(name, [.json, type], returns: .json, documentation) { (row, out) throws(RowFailure) in
            append(try find(row), to: &out)
        }
    }

    private static func partText(
        _ name: String, _ type: DataType, _ documentation: String,
        _ find: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> JSONText?
    ) -> ScalarFunction {
        RowKernels.bytes(name, [.json, type], documentation) { (row, out) throws(RowFailure) in
            try appendText(try find(row), to: &out)
        }
    }

    private static func append(_ value: JSONText?, to out: inout TextWriter) {
        if let value { out.append(value.bytes) } else { out.setNull() }
    }

    /// JSON's null becomes SQL's NULL.
    private static func appendText(_ value: JSONText?, to out: inout TextWriter) throws(RowFailure) {
        guard let value, value.kind != .null else { return out.setNull() }
        if value.kind == .string { out.append(try value.string()) } else { out.append(value.bytes) }
    }

    /// Returns the member with this key. If several members have the key, the last one counts.
    private static func member(_ value: JSONText, _ key: JSONText.Bytes) throws(RowFailure) -> JSONText? {
        guard value.kind == .object else { return nil }
        var found: JSONText?
        try value.forEachMember { (name, value) throws(RowFailure) in
            if try name.string().elementsEqual(key) { found = value }
            return true
        }
        return found
    }

    private static func element(_ value: JSONText, _ index: Int) throws(RowFailure) -> JSONText? {
        guard value.kind == .array else { return nil }
        var elements: [JSONText] = []
        try value.forEachElement { (element) throws(RowFailure) in
            elements.append(element)
            return index < 0 || elements.count <= index
        }
        let place = index < 0 ? elements.count + index : index
        return elements.indices.contains(place) ? elements[place] : nil
    }

    private static func step(_ value: JSONText, _ key: JSONText.Bytes) throws(RowFailure) -> JSONText? {
        switch value.kind {
        case .object: return try member(value, key)
        case .array:
            guard let index = JSONBAccess.index(key) else { return nil }
            return try element(value, index)
        default: return nil
        }
    }

    private static func at(_ text: JSONText.Bytes, _ path: ArrayBytes) throws(RowFailure) -> JSONText? {
        if path.hasNulls { return nil }
        var current = JSONText(text)
        for index in 0..<path.count {
            guard let raw = path.raw(index), let next = try step(current, raw.bindMemory(to: UInt8.self)) else {
                return nil
            }
            current = next
        }
        return current
    }

    /// The arguments after the first are the path.
    private static func at(_ row: ArgumentRow) throws(RowFailure) -> JSONText? {
        var current = JSONText(row.text(0))
        for argument in 1..<max(row.count, 1) {
            guard let next = try step(current, row.text(argument)) else { return nil }
            current = next
        }
        return current
    }

    private static func appendWithoutNulls(_ value: JSONText, to text: inout [UInt8]) throws(RowFailure) {
        var isFirst = true
        func separate() {
            if !isFirst { text.append(UInt8(ascii: ",")) }
            isFirst = false
        }
        switch value.kind {
        case .array:
            text.append(UInt8(ascii: "["))
            try value.forEachElement { (element) throws(RowFailure) in
                separate()
                try appendWithoutNulls(element, to: &text)
                return true
            }
            text.append(UInt8(ascii: "]"))
        case .object:
            text.append(UInt8(ascii: "{"))
            try value.forEachMember { (key, value) throws(RowFailure) in
                if value.kind == .null { return true }
                separate()
                try appendWithoutNulls(key, to: &text)
                text.append(UInt8(ascii: ":"))
                try appendWithoutNulls(value, to: &text)
                return true
            }
            text.append(UInt8(ascii: "}"))
        case .string: try value.string().withUnsafeBufferPointer { JSONB.appendQuoted($0, to: &text) }
        default: text.append(contentsOf: value.bytes)
        }
    }

    // MARK: building

    private static func build(
        _ name: String, _ types: [DataType], isStrict: Bool = false, _ documentation: String,
        _ row: @escaping @Sendable ([Column], Int, inout [UInt8]) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, types, .json, isStrict: isStrict, documentation) { columns, count, validity, errors in
            var text: [UInt8] = []
            return TextKernels.rows(count, validity, count * 32, type: .json, &errors) { (i, out) throws(RowFailure) in
                text.removeAll(keepingCapacity: true)
                try row(columns, i, &text)
                out.append(text)
            }
        }
    }

    private static func appendObject(
        _ columns: [Column], _ row: Int, separator: String, colon: String, to text: inout [UInt8]
    ) throws(RowFailure) {
        text.append(UInt8(ascii: "{"))
        for index in stride(from: 0, to: columns.count, by: 2) {
            if index > 0 { text.append(contentsOf: separator.utf8) }
            let key = columns[index]
            try JSONBBuilding.checkKey(key, row, null: "argument \(index + 1) cannot be null")
            JSONText.appendKey(key, row, to: &text)
            text.append(contentsOf: colon.utf8)
            JSONText.append(columns[index + 1], row, to: &text)
        }
        text.append(UInt8(ascii: "}"))
    }

    private static func object(
        _ types: [DataType], _ documentation: String,
        _ members:
            @escaping @Sendable (ArgumentRow) throws(RowFailure) -> [(
                key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?
            )]
    ) -> ScalarFunction {
        RowKernels.bytes("json_object", types, returns: .json, documentation) { (row, out) throws(RowFailure) in
            var text = [UInt8(ascii: "{")]
            for (index, member) in try members(row).enumerated() {
                guard let key = member.key else {
                    throw RowFailure(.nullValueNotAllowed, "null value not allowed for object key")
                }
                if index > 0 { text.append(contentsOf: ", ".utf8) }
                JSONB.appendQuoted(key.bindMemory(to: UInt8.self), to: &text)
                text.append(contentsOf: " : ".utf8)
                if let value = member.value {
                    JSONB.appendQuoted(value.bindMemory(to: UInt8.self), to: &text)
                } else {
                    text.append(contentsOf: "null".utf8)
                }
            }
            text.append(UInt8(ascii: "}"))
            out.append(text)
        }
    }

    // MARK: sets

    static let sets: [TableFunction] =
        [elements("json_array_elements", .json), elements("json_array_elements_text", .text)]
        + [members("json_each", .json), members("json_each_text", .text)]
        + [
            SetFunctions.function(
                "json_object_keys", [.json], [.init("json_object_keys", .text)], "The keys of an object.", state: {}
            ) { (row, _, output) throws(RowFailure) in
                let value = JSONText(row.text(0))
                guard value.kind == .object else {
                    throw RowFailure(
                        .invalidParameterValue,
                        "cannot call json_object_keys on \(value.kind == .array ? "an array" : "a scalar")")
                }
                var made = output
                try value.forEachMember { (key, _) throws(RowFailure) in
                    let text = try key.string()
                    try made.add { columns in text.withUnsafeBufferPointer { columns[0].append(utf8: $0) } }
                    return true
                }
                output = made
            },
            records("json_to_record", isSet: false), records("json_to_recordset", isSet: true),
        ]

    /// The records as jsonb, whose members the column definition list reads.
    private static func records(_ name: String, isSet: Bool) -> TableFunction {
        SetFunctions.function(
            name, [.json], [.init("value", .jsonb)],
            signature: "\(name)(json) AS t(a type, …) → \(isSet ? "setof " : "")record", isStrict: isSet,
            isSet
                ? "For each object of an array the members that the column definition list names, in its types."
                : "The members of an object that the column definition list names, in its types.", state: {}
        ) { (row, _, output) throws(RowFailure) in
            if row.isNull(0) { return try output.add(raw: nil) }
            let value = JSONText(row.text(0))
            guard value.kind == (isSet ? .array : .object) else {
                throw RowFailure(
                    .invalidParameterValue, "cannot call \(name) on \(isSet ? "a non-array" : "a non-object")")
            }
            var made = output
            func add(_ record: JSONText) throws(RowFailure) -> Bool {
                guard record.kind == .object else {
                    throw RowFailure(.invalidParameterValue, "argument of \(name) must be an array of objects")
                }
                let bytes = try JSONBParser.parse(record.bytes)
                try made.add { columns in bytes.withUnsafeBufferPointer { columns[0].append(utf8: $0) } }
                return true
            }
            if isSet { try value.forEachElement(add) } else { _ = try add(value) }
            output = made
        }
    }

    /// Appends a value as json, or as text: a string without quotes, JSON's null as SQL's.
    private static func append(_ value: JSONText, to column: ColumnBuilder, _ string: [UInt8]?) {
        if let string { return string.withUnsafeBufferPointer { column.append(utf8: $0) } }
        if column.type == .text, value.kind == .null { return column.appendNull() }
        column.append(utf8: value.bytes)
    }

    private static func elements(_ name: String, _ type: DataType) -> TableFunction {
        SetFunctions.function(
            name, [.json], [.init("value", type)], "The elements of an array\(type == .text ? ", as text" : "").",
            state: {}
        ) { (row, _, output) throws(RowFailure) in
            let value = JSONText(row.text(0))
            guard value.kind == .array else {
                throw RowFailure(
                    .invalidParameterValue,
                    "cannot call \(name) on \(value.kind == .object ? "a non-array" : "a scalar")")
            }
            var made = output
            try value.forEachElement { (element) throws(RowFailure) in
                let string = type == .text && element.kind == .string ? try element.string() : nil
                try made.add { append(element, to: $0[0], string) }
                return true
            }
            output = made
        }
    }

    private static func members(_ name: String, _ type: DataType) -> TableFunction {
        SetFunctions.function(
            name, [.json], [.init("key", .text), .init("value", type)],
            "The keys and values of an object\(type == .text ? ", these as text" : "").", state: {}
        ) { (row, _, output) throws(RowFailure) in
            let value = JSONText(row.text(0))
            guard value.kind == .object else {
                throw RowFailure(
                    .invalidParameterValue,
                    "cannot deconstruct \(value.kind == .array ? "an array as an object" : "a scalar")")
            }
            var made = output
            try value.forEachMember { (key, value) throws(RowFailure) in
                let name = try key.string()
                let string = type == .text && value.kind == .string ? try value.string() : nil
                try made.add { columns in
                    name.withUnsafeBufferPointer { columns[0].append(utf8: $0) }
                    append(value, to: columns[1], string)
                }
                return true
            }
            output = made
        }
    }
}
