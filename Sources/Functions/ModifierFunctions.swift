/// A SQL type may have a *modifier* that limits its values, like the 10 in `varchar(10)` or the 3 in `timestamp(3)`.
/// When a value is cast to such a type, the query plan calls one of these functions to cut, pad or round the value:
/// `cast_length` (varchar(n), char(n)), `cast_fraction` (time types) or `cast_fields` (interval). `numeric_scale`, for
/// `numeric(p, s)`, is in ``NumericFunctions``.
///
/// The modifier of an array applies to each element. ``array(_:)`` makes those variants, and other files use it too.
enum ModifierFunctions {
    static let all: [ScalarFunction] = scalars + scalars.map { array($0) } + [array(numericScale)]

    private static let scalars: [ScalarFunction] =
        [length(.text), length(.character)]
        + [DataType.time, .timestamp, .timestamptz].map { fraction($0) } + [intervalFraction, intervalFields]

    private static var numericScale: ScalarFunction {
        guard
            let function = NumericFunctions.all.first(where: {
                $0.name == "numeric_scale" && $0.arguments.first == .numeric && $0.arguments.count == 3
            })
        else { preconditionFailure("there is no numeric_scale") }
        return function
    }

    /// Cuts a text to its length, and pads `character` with blanks. Without an explicit cast only blanks may be cut.
    private static func length(_ type: DataType) -> ScalarFunction {
        ScalarFunction(
            "cast_length", [type, .integer, .boolean], type, "Cut or padded to the length of the type."
        ) { arguments, count, validity, errors in
            arguments[0].withText { offsets, bytes in
                arguments[1].withValues(as: Int32.self) { lengths in
                    arguments[2].withValues(as: UInt8.self) { explicit in
                        TextKernels.rows(count, validity, Int(offsets[count]), &errors) {
                            (row, out) throws(RowFailure) in
                            let text = TextKernels.slice(offsets, bytes, row)
                            try fit(text, Int(lengths[row]), explicit[row] & 1 != 0, type, &out)
                        }
                        .retyped(type)
                    }
                }
            }
        }
    }

    private static func fit(
        _ text: TextKernels.Bytes, _ length: Int, _ isExplicit: Bool, _ type: DataType, _ out: inout TextWriter
    ) throws(RowFailure) {
        // Finds the end of the first `length` characters by counting the bytes that begin one.
        var (end, characters) = (0, 0)
        while end < text.count {
            if text[end] & 0xC0 != 0x80 {
                if characters == length { break }
                characters += 1
            }
            end += 1
        }
        if end < text.count, !isExplicit, text[end...].contains(where: { $0 != 0x20 }) {
            let name = TypeModifier.describe(type, .length(length))
            throw RowFailure(.stringDataRightTruncation, "value too long for type \(name)")
        }
        out.append(TextKernels.Bytes(rebasing: text[..<end]))
        guard type == .character, characters < length else { return }
        guard length <= TextKernels.bytesMax else { throw .textTooLong }
        for _ in characters..<length { out.append(0x20) }
    }

    private static func fraction(_ type: DataType) -> ScalarFunction {
        let isTimeOfDay = type == .time
        return Kernels.binary("cast_fraction", type, .integer, type, "Rounded to so many digits of a second.") {
            (a: Int64, digits: Int32) -> Int64 in
            isTimeOfDay ? TypeModifier.round(a, to: Int(digits)) : TypeModifier.roundTimestamp(a, to: Int(digits))
        }
    }

    private static let intervalFraction = Kernels.binary(
        "cast_fraction", .interval, .integer, .interval, "Rounded to so many digits of a second."
    ) { (a: Interval, digits: Int32) -> Interval in
        Interval(months: a.months, days: a.days, microseconds: TypeModifier.round(a.microseconds, to: Int(digits)))
    }

    /// Casts to a type such as `interval day to minute`, by dropping all units smaller than the type's last field, here
    /// the seconds. The second argument is that field, as the raw value of an ``IntervalFields/Field``. For a type that
    /// ends in seconds, the third argument says to how many fractional digits they are rounded.
    private static let intervalFields = RowKernels.value(
        "cast_fields", [.interval, .integer, .integer], .interval, "Without what is shorter than the type's last field."
    ) { (row) throws(RowFailure) -> Interval? in
        guard let field = IntervalFields.Field(rawValue: row.integer(1)) else { return row.interval(0) }
        return row.interval(0).cut(to: field, digits: row.integer(2))
    }

    /// Returns a variant of `function` that takes an array as its first argument, and is applied to each element.
    static func array(_ function: ScalarFunction) -> ScalarFunction {
        let (element, type) = (function.result, DataType.array(of: function.arguments[0]))
        return ScalarFunction(
            function.name, [type] + function.arguments.dropFirst(), .array(of: element), function.documentation
        ) { arguments, count, validity, errors in
            ArrayKernels.map(arguments[0], element, count, validity, &errors) { elements, rows, errors in
                let others = rows.withUnsafeBufferPointer { rows in arguments.dropFirst().map { $0.gather(rows) } }
                let pads: Bool = function.name == "cast_length" && element == .character
                let validity: Validity? =
                    pads ? withoutHugeArrays(elements, rows, lengths: others[0], &errors) : elements.validity
                return function.kernel([elements] + others, elements.count, validity, &errors).masked(by: validity)
            }
        }
    }

    /// Returns which elements may be padded. An array that would grow too much is an error, and none of its elements is
    /// padded.
    ///
    /// - Parameter rows: for each element, the row of its array.
    private static func withoutHugeArrays(
        _ elements: Column, _ rows: [Int32], lengths: Column, _ errors: inout [RowError]
    )
        -> Validity
    {
        var counts: [Int32: Int] = [:]
        for row in rows { counts[row, default: 0] += 1 }
        let isHuge: [Bool] = lengths.withValues(as: Int32.self) { lengths in
            rows.indices.map { counts[rows[$0], default: 0] * Int(lengths[$0]) > GrowthBudget.storedBytes }
        }
        for index in rows.indices where isHuge[index] && (index == 0 || rows[index - 1] != rows[index]) {
            errors.append(RowError(row: index, GrowthBudget(limit: GrowthBudget.storedBytes).failure))
        }
        return Validity(count: elements.count) { !isHuge[$0] && !elements.isNull($0) }
    }
}
