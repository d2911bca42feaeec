/// SQL's functions and operators for arrays, as in PostgreSQL: lengths, construction, searching, containment and
/// subscripts. Each is a ``FunctionTemplate``, which makes the function for a given element type.
enum ArrayFunctions {
    static let templates: [FunctionTemplate] =
        measures + building + searching + conditions + subscripts + ArrayQuantifiers.templates

    // MARK: makers

    /// A function of arrays with one element type. `make` gets this type.
    private static func template(
        _ name: String, _ parameters: [FunctionTemplate.Parameter], result: String, _ documentation: String,
        _ make: @escaping @Sendable (_ types: [DataType], _ element: DataType) -> ScalarFunction
    ) -> FunctionTemplate {
        FunctionTemplate(name, parameters, result: result, documentation) { types in
            for (type, parameter) in zip(types, parameters) {
                switch parameter {
                case .array: if let element = type.element { return make(types, element) }
                case .element: return make(types, type)
                default: break
                }
            }
            return nil
        }
    }

    private static func measure(
        _ name: String, _ parameters: [FunctionTemplate.Parameter], _ documentation: String,
        _ row: @escaping @Sendable (ArgumentRow, ArrayBytes) throws(RowFailure) -> Int32?
    ) -> FunctionTemplate {
        template(name, parameters, result: "integer", documentation) { types, element in
            RowKernels.value(name, types, .integer, documentation) { (place) throws(RowFailure) -> Int32? in
                try row(place, place.array(0, of: element))
            }
        }
    }

    /// A function with an array of the same element type as its result. `row` appends the elements, or returns false
    /// for NULL.
    private static func array(
        _ name: String, _ parameters: [FunctionTemplate.Parameter], isStrict: Bool = false, _ documentation: String,
        _ row: @escaping @Sendable ([Column], Int, inout ArrayBytes.Writer) throws(RowFailure) -> Bool
    ) -> FunctionTemplate {
        template(name, parameters, result: "anyarray", documentation) { types, element in
            array(name, types, of: element, isStrict: isStrict, documentation, row)
        }
    }

    private static func array(
        _ name: String, _ types: [DataType], of element: DataType, isStrict: Bool, _ documentation: String,
        _ row: @escaping @Sendable ([Column], Int, inout ArrayBytes.Writer) throws(RowFailure) -> Bool
    ) -> ScalarFunction {
        let type = DataType.array(of: element)
        return ScalarFunction(name, types, type, isStrict: isStrict, documentation) {
            columns, count, validity, errors in
            var writer = ArrayBytes.Writer(element: element)
            var scratch: [UInt8] = []
            return TextKernels.rows(count, validity, count * 32, type: type, &errors) {
                (i, out) throws(RowFailure) in
                if writer.count > 0 { _ = writer.finish() }
                guard try row(columns, i, &writer) else { return out.setNull() }
                scratch.removeAll(keepingCapacity: true)
                writer.finish(into: &scratch)
                out.append(scratch)
            }
        }
    }

    static func elements(_ column: Column, _ row: Int, _ body: (ArrayBytes) throws(RowFailure) -> Void)
        throws(RowFailure)
    {
        guard let element = column.type.element, !column.isNull(row) else { return }
        let offsets = column.values.base.assumingMemoryBound(to: UInt32.self)
        guard let bytes = column.bytes else { return }
        let start = Int(offsets[row])
        let raw = UnsafeRawBufferPointer(start: bytes.base + start, count: Int(offsets[row + 1]) - start)
        try body(ArrayBytes(raw, element: element))
        withExtendedLifetime(column) {}
    }

    private static func appendElements(_ column: Column, _ row: Int, _ writer: inout ArrayBytes.Writer) {
        if column.isNull(row) { return }
        column.withRaw(row) { raw in
            let array = ArrayBytes(raw, element: writer.element)
            for index in 0..<array.count { writer.append(array.raw(index)) }
        }
    }

    private static func appendValue(_ column: Column, _ row: Int, _ writer: inout ArrayBytes.Writer) {
        if column.isNull(row) { writer.append(nil) } else { column.withRaw(row) { writer.append($0) } }
    }

    // MARK: measures

    private static let measures: [FunctionTemplate] = [
        measure(
            "array_length", [.array, .type(.integer)],
            "The number of elements along a dimension; NULL of an empty array."
        ) {
            row, array in
            array.length(of: row.integer(1)).map { Int32($0) }
        },
        measure("cardinality", [.array], "The number of elements.") { _, array in Int32(array.count) },
        measure("array_ndims", [.array], "The number of dimensions, or NULL of an empty array.") { _, array in
            array.count > 0 ? Int32(array.dimensionCount) : nil
        },
        measure(
            "array_lower", [.array, .type(.integer)], "The least index of a dimension, or NULL of an empty array."
        ) {
            row, array in
            array.indices(of: row.integer(1)).map { Int32($0.lowerBound) }
        },
        measure(
            "array_upper", [.array, .type(.integer)], "The largest index of a dimension, or NULL of an empty array."
        ) {
            row, array in
            array.indices(of: row.integer(1)).map { Int32($0.upperBound - 1) }
        },
        template("array_dims", [.array], result: "text", "The range of indices, such as [1:3], of each dimension.") {
            types, element in
            RowKernels.bytes("array_dims", types, "The range of indices.") { row, out in
                let array = row.array(0, of: element)
                if array.count == 0 { return out.setNull() }
                out.append(ArrayText.bounds(of: array))
            }
        },
        toString(withNulls: false), toString(withNulls: true),
    ]

    private static func toString(withNulls: Bool) -> FunctionTemplate {
        let parameters: [FunctionTemplate.Parameter] = [.array, .type(.text)] + (withNulls ? [.type(.text)] : [])
        let documentation =
            "The elements' texts, joined by the second" + (withNulls ? "; NULL is the third." : "; NULL is left out.")
        return template("array_to_string", parameters, result: "text", documentation) { types, element in
            RowKernels.bytes("array_to_string", types, isStrict: false, documentation) { row, out in
                if row.isNull(0) || row.isNull(1) { return out.setNull() }
                let array = row.array(0, of: element)
                var text: [UInt8] = []
                var isFirst = true
                for index in 0..<array.count {
                    let raw = array.raw(index)
                    if raw == nil, !withNulls || row.isNull(2) { continue }
                    if !isFirst { text.append(contentsOf: row.text(1)) }
                    isFirst = false
                    if let raw {
                        TextFormat.append(element, raw, to: &text)
                    } else {
                        text.append(contentsOf: row.text(2))
                    }
                }
                out.append(text)
            }
        }
    }

    // MARK: building

    private static let building: [FunctionTemplate] =
        [
            FunctionTemplate(
                "{}", [.element], variadicMin: 0, result: "anyarray", argumentsMax: ArrayBytes.countMax,
                "ARRAY[…]: an array of the values."
            ) {
                types in
                guard let element = types.first, element.element == nil else { return nil }
                let type = DataType.array(of: element)
                return ScalarFunction("{}", types, type, isStrict: false, "An array of the values.") {
                    columns, count, validity, errors in
                    var writer = ArrayBytes.Writer(element: element)
                    var scratch: [UInt8] = []
                    return TextKernels.rows(count, validity, count * 32, type: type, &errors) {
                        (i, out) throws(RowFailure) in
                        for column in columns { appendValue(column, i, &writer) }
                        scratch.removeAll(keepingCapacity: true)
                        writer.finish(into: &scratch)
                        out.append(scratch)
                    }
                }
            },
            FunctionTemplate(
                "{}", [.array], variadicMin: 1, result: "anyarray", argumentsMax: 10_000,
                "ARRAY[…]: an array of a further dimension, of arrays of one shape."
            ) {
                types in
                guard let type = types.first, let element = type.element else { return nil }
                return ScalarFunction("{}", types, type, isStrict: false, "An array of the arrays.") {
                    columns, count, validity, errors in
                    TextKernels.rows(count, validity, count * 32, type: type, &errors) { (i, out) throws(RowFailure) in
                        var stack = ArrayStack(element: element)
                        var isMixed = false
                        for column in columns {
                            try elements(column, i) { if $0.count > 0, !stack.append($0) { isMixed = true } }
                        }
                        // Arrays that are NULL or empty can be combined only with other such arrays.
                        if isMixed || stack.count > 0 && stack.count < columns.count {
                            throw RowFailure(
                                .arraySubscriptError,
                                "multidimensional arrays must have array expressions with matching dimensions")
                        }
                        if stack.dimensionCount > ArrayBytes.dimensionsMax {
                            throw .tooManyDimensions(stack.dimensionCount)
                        }
                        out.append(stack.finish())
                    }
                }
            },
        ]
        + ["array_append", "||"].map { name in
            array(name, [.array, .element], "The array with the value behind it.") {
                (columns, row, writer) throws(RowFailure) in
                try checkFlat(columns[0], row)
                appendElements(columns[0], row, &writer)
                appendValue(columns[1], row, &writer)
                try keepStart(columns[0], row, &writer)
                return true
            }
        }
        + ["array_prepend", "||"].map { name in
            array(name, [.element, .array], "The array with the value before it.") {
                (columns, row, writer) throws(RowFailure) in
                try checkFlat(columns[1], row)
                appendValue(columns[0], row, &writer)
                appendElements(columns[1], row, &writer)
                try keepStart(columns[1], row, &writer)
                return true
            }
        }
        + ["array_cat", "||"].map { name in
            array(name, [.array, .array], "Both arrays' elements.") { (columns, row, writer) throws(RowFailure) in
                if columns[0].isNull(row), columns[1].isNull(row) { return false }
                if hasShape(columns[0], row) || hasShape(columns[1], row) {
                    writer.shape = try joined(shape(columns[0], row), shape(columns[1], row))
                }
                appendElements(columns[0], row, &writer)
                appendElements(columns[1], row, &writer)
                return true
            }
        }
        + [
            array("array_remove", [.array, .element], "The array without the elements equal to the value.") {
                (columns, row, writer) throws(RowFailure) in
                if columns[0].isNull(row) { return false }
                if isDeep(columns[0], row) {
                    throw RowFailure(
                        .featureNotSupported, "removing elements from multidimensional arrays is not supported")
                }
                try elements(columns[0], row) { array in
                    for index in 0..<array.count where !isSame(array, index, columns[1], row) {
                        writer.append(array.raw(index))
                    }
                }
                try keepStart(columns[0], row, &writer)
                return true
            },
            array(
                "array_replace", [.array, .element, .element],
                "The array with the elements equal to the second replaced by the third."
            ) { (columns, row, writer) throws(RowFailure) in
                if columns[0].isNull(row) { return false }
                try elements(columns[0], row) { array in
                    if array.hasShape { writer.shape = array.shape }
                    for index in 0..<array.count {
                        if isSame(array, index, columns[1], row) {
                            appendValue(columns[2], row, &writer)
                        } else {
                            writer.append(array.raw(index))
                        }
                    }
                }
                return true
            },
            array("trim_array", [.array, .type(.integer)], isStrict: true, "The array without its last n elements.") {
                (columns, row, writer) throws(RowFailure) in
                let number = Int(columns[1].withValues(as: Int32.self) { $0[row] })
                try elements(columns[0], row) { (array) throws(RowFailure) in
                    let length = array.length(of: 1) ?? 0
                    guard number >= 0, number <= length else {
                        throw RowFailure(
                            .arraySubscriptError, "number of elements to trim must be between 0 and \(length)")
                    }
                    slice(array, [array.start..<array.start + length - number], &writer)
                }
                return true
            },
            array(
                "array_fill", [.element, .type(.array(of: .integer))],
                "An array of copies of the value. The second has the length of each dimension.", fill),
            array(
                "array_fill", [.element, .type(.array(of: .integer)), .type(.array(of: .integer))],
                "An array of copies of the value. The third has the first index of each dimension.", fill),
        ]

    private static func fill(_ columns: [Column], _ row: Int, _ writer: inout ArrayBytes.Writer) throws(RowFailure)
        -> Bool
    {
        if columns.dropFirst().contains(where: { $0.isNull(row) }) {
            throw RowFailure(.nullValueNotAllowed, "dimension array or low bound array cannot be null")
        }
        let lengths = try numbers(columns[1], row)
        if lengths.count > ArrayBytes.dimensionsMax { throw .tooManyDimensions(lengths.count) }
        let starts = columns.count > 2 ? try numbers(columns[2], row) : lengths.map { _ in 1 }
        if starts.count != lengths.count { throw RowFailure(.arraySubscriptError, "wrong number of array subscripts") }
        if lengths.isEmpty { return true }
        // The product may be too large for an integer.
        let size = lengths.reduce(1.0) { $0 * Double($1) }
        guard lengths.allSatisfy({ $0 >= 0 }), size <= Double(ArrayBytes.countMax) else {
            throw RowFailure(.programLimitExceeded, "array size exceeds the maximum allowed (\(ArrayBytes.countMax))")
        }
        writer.shape = try zip(starts, lengths).map { (start, length) throws(RowFailure) in
            try ArrayBytes.indices(from: start, count: length)
        }
        for _ in 0..<Int(size) { appendValue(columns[0], row, &writer) }
        return true
    }

    /// Reads an array that has one integer for each dimension.
    private static func numbers(_ column: Column, _ row: Int) throws(RowFailure) -> [Int] {
        var numbers: [Int] = []
        try elements(column, row) { (array) throws(RowFailure) in
            if array.hasSeveralDimensions { throw RowFailure(.arraySubscriptError, "wrong number of array subscripts") }
            if array.hasNulls { throw RowFailure(.nullValueNotAllowed, "dimension values cannot be null") }
            numbers = (0..<array.count).compactMap(array.raw).map { Int(ValueBytes.load($0, as: Int32.self)) }
        }
        return numbers
    }

    private static func hasShape(_ column: Column, _ row: Int) -> Bool {
        guard let element = column.type.element, !column.isNull(row) else { return false }
        return column.withRaw(row) { ArrayBytes($0, element: element).hasShape }
    }

    private static func shape(_ column: Column, _ row: Int) -> ArrayBytes.Shape {
        guard let element = column.type.element, !column.isNull(row) else { return [] }
        return column.withRaw(row) { ArrayBytes($0, element: element).shape }
    }

    /// Whether a row's array has several dimensions.
    private static func isDeep(_ column: Column, _ row: Int) -> Bool {
        hasShape(column, row) && shape(column, row).count > 1
    }

    /// Lets the written elements begin at the same index as a row's array.
    private static func keepStart(_ column: Column, _ row: Int, _ writer: inout ArrayBytes.Writer) throws(RowFailure) {
        guard hasShape(column, row) else { return }
        writer.shape = [try ArrayBytes.indices(from: shape(column, row)[0].lowerBound, count: writer.count)]
    }

    private static func checkFlat(_ column: Column, _ row: Int) throws(RowFailure) {
        if isDeep(column, row) { throw RowFailure(.dataException, "argument must be empty or one-dimensional array") }
    }

    /// Returns the shape of two concatenated arrays. One array may have a dimension less, and then becomes one part of
    /// the other.
    private static func joined(_ a: ArrayBytes.Shape, _ b: ArrayBytes.Shape) throws(RowFailure) -> ArrayBytes.Shape {
        if a.isEmpty || b.isEmpty { return a + b }
        if a.count < b.count { return try joined(b, a) }
        let added = b.count < a.count ? [0..<1] + b : b
        guard a[1...] == added[1...] else {
            throw RowFailure(.arraySubscriptError, "cannot concatenate incompatible arrays")
        }
        return [try ArrayBytes.indices(from: a[0].lowerBound, count: a[0].count + added[0].count)] + a[1...]
    }

    /// Appends the elements within these indices of the first dimensions. The indices of the result begin at 1.
    private static func slice(_ array: ArrayBytes, _ wanted: ArrayBytes.Shape, _ writer: inout ArrayBytes.Writer) {
        guard wanted.count <= array.dimensionCount else { return }
        func kept(_ all: Range<Int>, _ depth: Int) -> Range<Int> {
            depth < wanted.count ? wanted[depth].clamped(to: all) : all
        }
        func append(part: Int, depth: Int) {
            guard let all = array.indices(of: depth + 1) else { return writer.append(array.raw(part)) }
            for index in kept(all, depth) { append(part: part * all.count + index - all.lowerBound, depth: depth + 1) }
        }
        append(part: 0, depth: 0)
        if array.hasSeveralDimensions { writer.shape = array.shape.enumerated().map { 1..<1 + kept($1, $0).count } }
    }

    /// Whether an element equals a row's value, where NULL equals NULL.
    private static func isSame(_ array: ArrayBytes, _ index: Int, _ column: Column, _ row: Int) -> Bool {
        guard let raw = array.raw(index) else { return column.isNull(row) }
        if column.isNull(row) { return false }
        return column.withRaw(row) { ValueBytes.compare(array.element, raw, $0) == 0 }
    }

    // MARK: searching

    private static func checkSearched(_ array: ArrayBytes) throws(RowFailure) {
        if array.hasSeveralDimensions {
            throw RowFailure(.featureNotSupported, "searching for elements in multidimensional arrays is not supported")
        }
    }

    private static let searching: [FunctionTemplate] =
        [[FunctionTemplate.Parameter.array, .element], [.array, .element, .type(.integer)]].map { parameters in
            template(
                "array_position", parameters, result: "integer",
                "The index of the first element that is the value, from a start on."
            ) { types, _ in
                ScalarFunction("array_position", types, .integer, isStrict: false, "The index of the value.") {
                    columns, count, _, errors in
                    var nulls = PooledList<Int32>()
                    let column = Kernels.rows(.integer, count, nil, &errors) { i throws(RowFailure) -> Int32 in
                        var found: Int32?
                        try elements(columns[0], i) { (array) throws(RowFailure) in
                            try checkSearched(array)
                            // If the array is empty or NULL, there is nothing to search for, whatever the start is.
                            if array.count == 0 || columns[1].isNull(i) && !array.hasNulls { return }
                            if columns.count > 2, columns[2].isNull(i) {
                                throw RowFailure(.nullValueNotAllowed, "initial position must not be null")
                            }
                            let first = columns.count > 2 ? columns[2].withValues(as: Int32.self) { $0[i] } : Int32.min
                            for index in (0..<array.count).dropFirst(max(Int(first) - array.start, 0))
                            where isSame(array, index, columns[1], i) {
                                found = Int32(index + array.start)
                                break
                            }
                        }
                        if found == nil { nulls.append(Int32(i)) }
                        return found ?? 0
                    }
                    return column.settingNull(nulls)
                }
            }
        }
        + [
            template(
                "array_positions", [.array, .element], result: "integer[]",
                "The indices of all elements that are the value."
            ) { types, _ in
                let result = DataType.array(of: .integer)
                return ScalarFunction("array_positions", types, result, isStrict: false, "The indices of the value.") {
                    columns, count, validity, errors in
                    var writer = ArrayBytes.Writer(element: .integer)
                    return TextKernels.rows(count, validity, count * 16, type: result, &errors) {
                        (i, out) throws(RowFailure) in
                        if columns[0].isNull(i) { return out.setNull() }
                        try elements(columns[0], i) { (array) throws(RowFailure) in
                            try checkSearched(array)
                            for index in 0..<array.count where isSame(array, index, columns[1], i) {
                                withUnsafeBytes(of: Int32(index + array.start)) { writer.append($0) }
                            }
                        }
                        out.append(writer.finish())
                    }
                }
            }
        ]

    // MARK: conditions

    private static let conditions: [FunctionTemplate] = [
        relation("@>", "Whether every element of the second is one of the first.") { contains($0, $1) },
        relation("<@", "Whether every element of the first is one of the second.") { contains($1, $0) },
        relation("&&", "Whether the arrays have an element in common.") { a, b in
            let values = ArrayValues(a, lookups: b.count)
            return (0..<b.count).contains { index in b.raw(index).map { values.contains($0) } ?? false }
        },
    ]

    private static func relation(
        _ name: String, _ documentation: String, _ test: @escaping @Sendable (ArrayBytes, ArrayBytes) -> Bool
    ) -> FunctionTemplate {
        template(name, [.array, .array], result: "boolean", documentation) { types, element in
            RowKernels.predicate(name, types, documentation) { row in
                test(row.array(0, of: element), row.array(1, of: element))
            }
        }
    }

    /// Whether each element of `part` is in `whole`. A NULL element matches nothing.
    private static func contains(_ whole: ArrayBytes, _ part: ArrayBytes) -> Bool {
        let values = ArrayValues(whole, lookups: part.count)
        return (0..<part.count).allSatisfy { index in part.raw(index).map { values.contains($0) } ?? false }
    }

    // MARK: subscripts

    /// The element at an index for each dimension.
    private static func at(_ indices: [Int], of array: ArrayBytes) -> UnsafeRawBufferPointer? {
        guard indices.count == array.dimensionCount else { return nil }
        var place = 0
        for (dimension, index) in indices.enumerated() {
            guard let all = array.indices(of: dimension + 1), all.contains(index) else { return nil }
            place = place * all.count + index - all.lowerBound
        }
        return array.raw(place)
    }

    private static let subscripts: [FunctionTemplate] = [
        FunctionTemplate(
            "[]", [.array, .type(.integer)], variadicMin: 1, result: "anyelement",
            argumentsMax: 1 + ArrayBytes.dimensionsMax,
            "a[i]: the element of an index for each dimension; NULL if there is none."
        ) { types in
            guard let element = types[0].element else { return nil }
            return ScalarFunction("[]", types, element, "The element of an index.") { columns, count, validity, _ in
                let builder = ColumnBuilder(type: element, capacity: count)
                guard columns.count == 2 else {
                    for row in 0..<count {
                        guard validity?.isValid(row) ?? true else {
                            builder.appendNull()
                            continue
                        }
                        let indices = columns.dropFirst().map { $0.withValues(as: Int32.self) { Int($0[row]) } }
                        columns[0].withRaw(row) {
                            builder.append(raw: at(indices, of: ArrayBytes($0, element: element)))
                        }
                    }
                    return builder.finish()
                }
                columns[1].withValues(as: Int32.self) { indices in
                    for row in 0..<count {
                        guard validity?.isValid(row) ?? true else {
                            builder.appendNull()
                            continue
                        }
                        columns[0].withRaw(row) { raw in
                            let array = ArrayBytes(raw, element: element)
                            let index = Int(indices[row]) - array.start
                            let isThere = index >= 0 && index < array.count && !array.hasSeveralDimensions
                            builder.append(raw: isThere ? array.raw(index) : nil)
                        }
                    }
                }
                return builder.finish()
            }
        },
        FunctionTemplate(
            "[:]", [.array, .type(.integer), .type(.integer)], variadicMin: 1, result: "anyarray",
            argumentsMax: 1 + 2 * ArrayBytes.dimensionsMax,
            "a[i:j]: the elements within a range of indices for each dimension."
        ) { types in
            guard let element = types[0].element, types.count % 2 == 1 else { return nil }
            return array("[:]", types, of: element, isStrict: true, "A slice.") {
                (columns, row, writer) throws(RowFailure) in
                func bound(_ place: Int) -> Int { columns[place].withValues(as: Int32.self) { Int($0[row]) } }
                let wanted = stride(from: 1, to: columns.count, by: 2).map { place -> Range<Int> in
                    let (first, last) = (bound(place), bound(place + 1))
                    return first..<max(first, last + 1)
                }
                try elements(columns[0], row) { slice($0, wanted, &writer) }
                return true
            }
        },
        template(
            "width_bucket", [.element, .array], result: "integer",
            "The bucket among those that the sorted array's lower bounds make."
        ) {
            types, element in
            RowKernels.value("width_bucket", types, .integer, "The bucket of a value.") {
                (row) throws(RowFailure) -> Int32? in
                let bounds = row.array(1, of: element)
                if bounds.hasSeveralDimensions {
                    throw RowFailure(.arraySubscriptError, "thresholds must be one-dimensional array")
                }
                if bounds.hasNulls { throw RowFailure(.nullValueNotAllowed, "thresholds array must not contain NULLs") }
                return row.withRaw(0, element) { value in
                    var (low, high) = (0, bounds.count)
                    while low < high {
                        let middle = (low + high) / 2
                        let isBelow = bounds.raw(middle).map { ValueBytes.compare(element, value, $0) < 0 } ?? false
                        if isBelow { high = middle } else { low = middle + 1 }
                    }
                    return Int32(low)
                }
            }
        },
    ]
}

extension ArgumentRow {
    /// Lends the bytes of an argument of this type.
    func withRaw<Result>(_ argument: Int, _ type: DataType, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        if type.storage == .bytes { return body(UnsafeRawBufferPointer(text(argument))) }
        return body(raw(argument, stride: type.storage.stride, size: type.storage.size))
    }
}
