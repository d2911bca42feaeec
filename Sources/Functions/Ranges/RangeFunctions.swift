/// SQL's functions and operators for range types such as `int4range` and `tstzrange`: constructors, containment and
/// overlap, bounds, and union, intersection and difference.
enum RangeFunctions {
    /// `int4range(1, 5)` and `int4range(1, 5, '[]')`.
    static let all: [ScalarFunction] = DataType.ranges.flatMap { type -> [ScalarFunction] in
        guard let bound = type.bound else { return [] }
        return [constructor(type, [bound, bound]), constructor(type, [bound, bound, .text])]
    }

    static let templates: [FunctionTemplate] = relations + members + properties + ends + combinations

    // MARK: makers

    /// The values of the third argument.
    private static let flags = ["[]", "[)", "(]", "()"]

    private static func constructor(_ type: DataType, _ arguments: [DataType]) -> ScalarFunction {
        let bound = arguments[0]
        return RowKernels.bytes(
            type.name, arguments, returns: type, isStrict: false,
            arguments.count > 2
                ? "The range between two values. NULL means no bound. The third argument, such as [], says which bounds are included."
                : "The range from the first value up to the second, which is not included. NULL means no bound.",
            state: { RangeBytes.Writer(of: bound) }
        ) { (row, writer, out) throws(RowFailure) in
            var marks = "[)"
            if row.count > 2 {
                if row.isNull(2) {
                    throw RowFailure(.dataException, "range constructor flags argument must not be null")
                }
                marks = row.string(2)
                guard flags.contains(marks) else {
                    throw RowFailure(.syntaxError, "invalid range bound flags")
                }
            }
            func value(_ argument: Int) -> UnsafeRawBufferPointer? {
                row.isNull(argument)
                    ? nil : row.raw(argument, stride: bound.storage.stride, size: bound.storage.size)
            }
            try writer.set(
                .init(value: value(0), isInclusive: marks.hasPrefix("["), isLower: true),
                .init(value: value(1), isInclusive: marks.hasSuffix("]"), isLower: false))
            out.append(writer.bytes)
        }
    }

    private static func condition(
        _ name: String, _ parameters: [FunctionTemplate.Parameter], _ documentation: String,
        _ test: @escaping @Sendable (ArgumentRow, DataType) -> Bool
    ) -> FunctionTemplate {
        FunctionTemplate(name, parameters, result: "boolean", documentation) { types in
            guard let bound = types.lazy.compactMap(\.bound).first else { return nil }
            return RowKernels.predicate(name, types, documentation) { (row) throws(RowFailure) -> Bool? in
                test(row, bound)
            }
        }
    }

    private static func relation(
        _ name: String, _ documentation: String, _ test: @escaping @Sendable (RangeBytes, RangeBytes) -> Bool
    ) -> FunctionTemplate {
        condition(name, [.range, .range], documentation) { row, bound in
            test(row.range(0, of: bound), row.range(1, of: bound))
        }
    }

    private static func property(
        _ name: String, _ documentation: String, _ test: @escaping @Sendable (RangeBytes) -> Bool
    )
        -> FunctionTemplate
    {
        condition(name, [.range], documentation) { row, bound in test(row.range(0, of: bound)) }
    }

    /// Makes a function that combines two ranges into a range of the same type.
    private static func combination(
        _ name: String, _ documentation: String,
        _ combine: @escaping @Sendable (RangeBytes, RangeBytes, inout RangeBytes.Writer) throws(RowFailure) -> Void
    ) -> FunctionTemplate {
        FunctionTemplate(name, [.range, .range], result: "anyrange", documentation) { types in
            guard let bound = types[0].bound else { return nil }
            return RowKernels.bytes(
                name, types, returns: types[0], documentation, state: { RangeBytes.Writer(of: bound) }
            ) { (row, writer, out) throws(RowFailure) in
                try combine(row.range(0, of: bound), row.range(1, of: bound), &writer)
                out.append(writer.bytes)
            }
        }
    }

    private static func end(
        _ name: String, _ documentation: String, _ end: @escaping @Sendable (RangeBytes) -> RangeBytes.Bound
    )
        -> FunctionTemplate
    {
        FunctionTemplate(name, [.range], result: "anyelement", documentation) { types in
            guard let bound = types[0].bound else { return nil }
            return ScalarFunction(name, types, bound, documentation) { columns, count, validity, _ in
                let builder = ColumnBuilder(type: bound, capacity: count)
                for row in 0..<count {
                    guard validity?.isValid(row) ?? true else {
                        builder.appendNull()
                        continue
                    }
                    columns[0].withRaw(row) { builder.append(raw: end(RangeBytes($0, of: bound)).value) }
                }
                return builder.finish()
            }
        }
    }

    // MARK: conditions

    private static let relations = [
        relation("@>", "Whether the first range has all of the second.") { contains($0, $1) },
        relation("<@", "Whether the second range has all of the first.") { contains($1, $0) },
        relation("&&", "Whether the ranges have a value in common.") { overlap($0, $1) },
        relation("<<", "Whether the first range ends before the second begins.") { a, b in
            areFull(a, b) && a.order(a.upper, b.lower) < 0
        },
        relation(">>", "Whether the first range begins after the second ends.") { a, b in
            areFull(a, b) && a.order(a.lower, b.upper) > 0
        },
        relation("&<", "Whether the first range does not go on after the second.") { a, b in
            areFull(a, b) && a.order(a.upper, b.upper) <= 0
        },
        relation("&>", "Whether the first range does not begin before the second.") { a, b in
            areFull(a, b) && a.order(a.lower, b.lower) >= 0
        },
        relation("-|-", "Whether one range begins where the other ends.") { touch($0, $1) },
    ]

    private static let members = [
        condition("@>", [.range, .bound], "Whether the value is in the range.") { row, bound in
            contains(row.range(0, of: bound), row.raw(1, stride: bound.storage.stride, size: bound.storage.size))
        },
        condition("<@", [.bound, .range], "Whether the value is in the range.") { row, bound in
            contains(row.range(1, of: bound), row.raw(0, stride: bound.storage.stride, size: bound.storage.size))
        },
    ]

    private static let properties = [
        property("isempty", "Whether no value is in the range.") { $0.isEmpty },
        property("lower_inc", "Whether the lower bound is in the range.") { $0.lower.isInclusive },
        property("upper_inc", "Whether the upper bound is in the range.") { $0.upper.isInclusive },
        property("lower_inf", "Whether the range has no lower bound.") { !$0.isEmpty && $0.lower.value == nil },
        property("upper_inf", "Whether the range has no upper bound.") { !$0.isEmpty && $0.upper.value == nil },
    ]

    private static let ends = [
        end("lower", "The lower bound; NULL if there is none.") { $0.lower },
        end("upper", "The upper bound; NULL if there is none.") { $0.upper },
    ]

    private static func areFull(_ a: RangeBytes, _ b: RangeBytes) -> Bool { !a.isEmpty && !b.isEmpty }

    private static func contains(_ whole: RangeBytes, _ part: RangeBytes) -> Bool {
        part.isEmpty
            || !whole.isEmpty && whole.order(whole.lower, part.lower) <= 0 && whole.order(whole.upper, part.upper) >= 0
    }

    private static func contains(_ range: RangeBytes, _ value: UnsafeRawBufferPointer) -> Bool {
        let value = RangeBytes.Bound(value: value, isInclusive: true, isLower: true)
        return !range.isEmpty && range.order(range.lower, value) <= 0 && range.order(range.upper, value) >= 0
    }

    private static func overlap(_ a: RangeBytes, _ b: RangeBytes) -> Bool {
        areFull(a, b) && a.order(a.lower, b.upper) <= 0 && a.order(b.lower, a.upper) <= 0
    }

    private static func touch(_ a: RangeBytes, _ b: RangeBytes) -> Bool {
        func meet(_ upper: RangeBytes.Bound, _ lower: RangeBytes.Bound) -> Bool {
            upper.value != nil && a.order(upper, lower.opposite) == 0
        }
        return areFull(a, b) && (meet(a.upper, b.lower) || meet(b.upper, a.lower))
    }

    // MARK: ranges of ranges

    private static let combinations = [
        combination("*", "What is in both ranges.") { (a, b, writer) throws(RowFailure) in
            guard overlap(a, b) else { return writer.setEmpty() }
            try writer.set(
                a.order(a.lower, b.lower) >= 0 ? a.lower : b.lower, a.order(a.upper, b.upper) <= 0 ? a.upper : b.upper)
        },
        combination("+", "What is in either range, if that is one range.") { (a, b, writer) throws(RowFailure) in
            if areFull(a, b), !overlap(a, b), !touch(a, b) {
                throw RowFailure(.dataException, "result of range union would not be contiguous")
            }
            try merge(a, b, &writer)
        },
        combination("-", "The first range without what is in the second, if that is one range.") {
            (a, b, writer) throws(RowFailure) in
            if a.isEmpty { return writer.setEmpty() }
            guard overlap(a, b) else { return try writer.set(a.lower, a.upper) }
            let (begins, ends) = (a.order(a.lower, b.lower) < 0, a.order(a.upper, b.upper) > 0)
            if begins, ends { throw RowFailure(.dataException, "result of range difference would not be contiguous") }
            if begins { return try writer.set(a.lower, b.lower.opposite) }
            if ends { return try writer.set(b.upper.opposite, a.upper) }
            writer.setEmpty()
        },
        combination("range_merge", "The smallest range that has both.") { (a, b, writer) throws(RowFailure) in
            try merge(a, b, &writer)
        },
    ]

    private static func merge(_ a: RangeBytes, _ b: RangeBytes, _ writer: inout RangeBytes.Writer) throws(RowFailure) {
        if a.isEmpty, b.isEmpty { return writer.setEmpty() }
        if a.isEmpty || b.isEmpty {
            let range = a.isEmpty ? b : a
            return try writer.set(range.lower, range.upper)
        }
        try writer.set(
            a.order(a.lower, b.lower) < 0 ? a.lower : b.lower, a.order(a.upper, b.upper) > 0 ? a.upper : b.upper)
    }
}

extension ArgumentRow {
    /// A range of bounds of this type.
    fileprivate func range(_ argument: Int, of type: DataType) -> RangeBytes {
        RangeBytes(UnsafeRawBufferPointer(text(argument)), of: type)
    }
}
