/// SQL's operators and functions that read `jsonb` values: `-> ->> #> #>>`, containment, keys, types and lengths.
enum JSONBAccess {
    static let all: [ScalarFunction] = members + records + tests

    private static let texts = DataType.array(of: .text)

    // MARK: members

    private static let members: [ScalarFunction] = [
        member("->", .jsonb, "The member of an object by its key."),
        part("->", .integer, "The element of an array by its index from 0, or from −1 at the end.") { row in
            element(row.jsonb(0), row.integer(1))
        },
        member("->>", .text, "The member of an object by its key, as text."),
        partText("->>", .integer, "The element of an array by its index, as text.") { row in
            element(row.jsonb(0), row.integer(1))
        },
        part("#>", texts, "The part at a path of keys and indices.") { row in at(row.jsonb(0), row.textArray(1)) },
        partText("#>>", texts, "The part at a path of keys and indices, as text.") { row in
            at(row.jsonb(0), row.textArray(1))
        },
    ]

    /// Functions that read members for column definition lists.
    private static let records: [ScalarFunction] = [
        RowKernels.bytes(
            "record_member", [.jsonb, .text], returns: .jsonb, "The member by its key; JSON's null is SQL's."
        ) { row, out in
            let member = row.jsonb(0).member(row.text(1))
            append(member?.kind == .null ? nil : member, to: &out)
        },
        RowKernels.bytes("record_array", [.jsonb], "The text of an array with a JSON array's elements.") {
            (row, out) throws(RowFailure) in
            let value = row.jsonb(0)
            if value.kind == .string { return out.append(value.text) }
            guard value.kind == .array else { throw RowFailure(.invalidTextRepresentation, "expected JSON array") }
            let bytes = try value.array(of: .text) {
                $0.isNull ? .null : .text(String(decoding: Self.text($0), as: UTF8.self))
            }
            var text: [UInt8] = []
            bytes.withUnsafeBytes { ArrayText.append(ArrayBytes($0, element: .text), to: &text) }
            out.append(text)
        },
    ]

    static let templates: [FunctionTemplate] = [
        FunctionTemplate(
            "jsonb_extract_path", [.type(.jsonb), .type(.text)], variadicMin: 1, result: "jsonb",
            "The part at a path of keys and indices."
        ) { types in
            RowKernels.bytes("jsonb_extract_path", types, returns: .jsonb, "The part at a path.") { row, out in
                append(at(row), to: &out)
            }
        },
        FunctionTemplate(
            "jsonb_extract_path_text", [.type(.jsonb), .type(.text)], variadicMin: 1, result: "text",
            "The part at a path of keys and indices, as text."
        ) { types in
            RowKernels.bytes("jsonb_extract_path_text", types, "The part at a path, as text.") { row, out in
                appendText(at(row), to: &out)
            }
        },
    ]

    /// Makes `->` or `->>` with a key. These are the most frequent operators, so they have a loop of their own.
    private static func member(_ name: String, _ result: DataType, _ documentation: String) -> ScalarFunction {
        let isText: Bool = result == .text
        return ScalarFunction(name, [.jsonb, .text], result, isStrict: true, documentation) {
            columns, count, validity, errors in
            ArgumentRow.with(columns) { row in
                // Objects tend to have the same keys, so the index of the previous row's match is tried first.
                var place: Int = 0
                return TextKernels.rows(count, validity, count * 16, type: result, &errors) { index, out in
                    row.move(to: index)
                    let (object, key): (JSONB, JSONB.Bytes) = (row.jsonb(0), row.text(1))
                    guard object.bytes[0] == JSONB.Kind.object.rawValue else { return out.setNull() }
                    if place >= object.count || !isSame(object.key(place), key) {
                        guard let found: Int = object.index(of: key) else { return out.setNull() }
                        place = found
                    }
                    let value: JSONB = object.value(place)
                    guard isText else { return out.append(value.bytes) }
                    // Only strings and numbers have a text and no parts.
                    if value.isContainer || value.text.isEmpty { return appendText(value, to: &out) }
                    out.append(value.text)
                }
            }
        }
    }

    @inline(__always)
    private static func isSame(_ a: JSONB.Bytes, _ b: JSONB.Bytes) -> Bool {
        guard a.count == b.count else { return false }
        for index in 0..<a.count where a[index] != b[index] { return false }
        return true
    }

    @inline(__always)
    private static func part(
        _ name: String, _ type: DataType, _ documentation: String, _ find: @escaping @Sendable (ArgumentRow) -> JSONB?
    ) -> ScalarFunction {
        RowKernels.bytes(name, [.jsonb, type], returns: .jsonb, documentation) { row, out in append(find(row), to: &out)
        }
    }

    @inline(__always)
    private static func partText(
        _ name: String, _ type: DataType, _ documentation: String, _ find: @escaping @Sendable (ArgumentRow) -> JSONB?
    ) -> ScalarFunction {
        RowKernels.bytes(name, [.jsonb, type], documentation) { row, out in appendText(find(row), to: &out) }
    }

    static func append(_ value: JSONB?, to out: inout TextWriter) {
        if let value { out.append(value.bytes) } else { out.setNull() }
    }

    /// JSON's null becomes SQL's NULL.
    static func appendText(_ value: JSONB?, to out: inout TextWriter) {
        guard let value, value.kind != .null else { return out.setNull() }
        if value.kind == .string || value.kind == .number { return out.append(value.text) }
        out.append(text(value))
    }

    /// The value as text. A string has no quotes.
    private static func text(_ value: JSONB) -> [UInt8] {
        if value.kind == .string { return Array(value.text) }
        var text: [UInt8] = []
        value.append(to: &text)
        return text
    }

    static func element(_ value: JSONB, _ index: Int) -> JSONB? {
        // A scalar counts as an array with one element.
        if value.kind == .object { return nil }
        if value.kind != .array { return index == 0 || index == -1 ? value : nil }
        let place = index < 0 ? value.count + index : index
        return place >= 0 && place < value.count ? value.element(place) : nil
    }

    private static func at(_ value: JSONB, _ path: ArrayBytes) -> JSONB? {
        if path.hasNulls { return nil }
        var current = value
        for index in 0..<path.count {
            guard let raw = path.raw(index), let next = step(current, raw.bindMemory(to: UInt8.self)) else {
                return nil
            }
            current = next
        }
        return current
    }

    /// The arguments after the first are the path.
    private static func at(_ row: ArgumentRow) -> JSONB? {
        var current = row.jsonb(0)
        for argument in 1..<max(row.count, 1) {
            guard let next = step(current, row.text(argument)) else { return nil }
            current = next
        }
        return current
    }

    private static func step(_ value: JSONB, _ key: JSONB.Bytes) -> JSONB? {
        switch value.kind {
        case .object: value.member(key)
        case .array: index(key).flatMap { element(value, $0) }
        default: nil
        }
    }

    /// Reads an index as C's strtol does. nil if the text is not one.
    static func index(_ text: JSONB.Bytes) -> Int? {
        let digits = text.drop { TemplateNode.isBlank($0) }
        return Int32(String(decoding: digits, as: UTF8.self)).map { Int($0) }
    }

    // MARK: tests

    private static let tests: [ScalarFunction] = [
        RowKernels.predicate("@>", [.jsonb, .jsonb], "Whether the first contains the second.") { row in
            contains(row.jsonb(0), row.jsonb(1))
        },
        RowKernels.predicate("<@", [.jsonb, .jsonb], "Whether the second contains the first.") { row in
            contains(row.jsonb(1), row.jsonb(0))
        },
        RowKernels.predicate(
            "?", [.jsonb, .text], "Whether the text is a key of the object or an element of the array."
        ) {
            row in hasKey(row.jsonb(0), row.text(1))
        },
        RowKernels.predicate("?|", [.jsonb, texts], "Whether any of the texts is a key or an element.") { row in
            let (value, keys) = (row.jsonb(0), row.textArray(1))
            return (0..<keys.count).contains { index in
                keys.raw(index).map { hasKey(value, $0.bindMemory(to: UInt8.self)) } ?? false
            }
        },
        RowKernels.predicate("?&", [.jsonb, texts], "Whether all of the texts are keys or elements.") { row in
            let (value, keys) = (row.jsonb(0), row.textArray(1))
            return (0..<keys.count).allSatisfy { index in
                keys.raw(index).map { hasKey(value, $0.bindMemory(to: UInt8.self)) } ?? true
            }
        },
        RowKernels.bytes("jsonb_typeof", [.jsonb], "object, array, string, number, boolean or null.") { row, out in
            out.append(Array(typeName(row.jsonb(0).kind).utf8))
        },
        RowKernels.value("jsonb_array_length", [.jsonb], .integer, "The number of elements of an array.") {
            (row) throws(RowFailure) -> Int32? in
            let value = row.jsonb(0)
            if value.kind == .object {
                throw RowFailure(.invalidParameterValue, "cannot get array length of a non-array")
            }
            if value.kind != .array { throw RowFailure(.invalidParameterValue, "cannot get array length of a scalar") }
            return Int32(value.count)
        },
    ]

    static func typeName(_ kind: JSONB.Kind) -> String {
        switch kind {
        case .null: "null"
        case .string: "string"
        case .number: "number"
        case .boolean: "boolean"
        case .array: "array"
        case .object: "object"
        }
    }

    private static func hasKey(_ value: JSONB, _ key: JSONB.Bytes) -> Bool {
        switch value.kind {
        case .object: value.index(of: key) != nil
        case .array:
            !isOver(value)
                && (0..<value.count).contains { index in
                    let element = value.element(index)
                    return element.kind == .string && element.text.elementsEqual(key)
                }
        case .string: value.text.elementsEqual(key)
        default: false
        }
    }

    /// Whether the query has been cancelled. This is checked before each of many scans of a long array.
    private static func isOver(_ array: JSONB) -> Bool { array.count > 1_000 && LongWork.isOver }

    static func isEqual(_ a: JSONB, _ b: JSONB) -> Bool { a.kind == b.kind && JSONB.compare(a, b) == 0 }

    /// `@>`: whether `whole` has every member and element of `part`. A top-level array also contains a scalar that is
    /// one of its elements.
    static func contains(_ whole: JSONB, _ part: JSONB) -> Bool {
        if whole.kind == .array, !part.isContainer { return hasElement(whole, part) }
        return containsDeep(whole, part)
    }

    private static func hasElement(_ array: JSONB, _ scalar: JSONB) -> Bool {
        (0..<array.count).contains { isEqual(array.element($0), scalar) }
    }

    private static func containsDeep(_ whole: JSONB, _ part: JSONB) -> Bool {
        guard whole.kind == part.kind else { return false }
        switch part.kind {
        case .object:
            if whole.count < part.count { return false }
            return (0..<part.count).allSatisfy { index in
                whole.member(part.key(index)).map { containsDeep($0, part.value(index)) } ?? false
            }
        case .array:
            return (0..<part.count).allSatisfy { index in
                if isOver(whole) { return false }
                let wanted = part.element(index)
                if !wanted.isContainer { return hasElement(whole, wanted) }
                return (0..<whole.count).contains { containsDeep(whole.element($0), wanted) }
            }
        default: return isEqual(whole, part)
        }
    }
}

extension ArgumentRow {
    func jsonb(_ argument: Int) -> JSONB { JSONB(text(argument)) }

    func array(_ argument: Int, of element: DataType) -> ArrayBytes {
        ArrayBytes(UnsafeRawBufferPointer(text(argument)), element: element)
    }

    func textArray(_ argument: Int) -> ArrayBytes { array(argument, of: .text) }

    /// Reads an argument that must be an array of texts with at most one dimension.
    func textList(_ argument: Int) throws(RowFailure) -> ArrayBytes {
        let array = textArray(argument)
        if array.hasSeveralDimensions { throw RowFailure(.arraySubscriptError, "wrong number of array subscripts") }
        return array
    }
}
