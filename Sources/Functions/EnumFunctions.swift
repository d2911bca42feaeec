/// The SQL functions behind enum types (`CREATE TYPE mood AS ENUM …`). An enum value is stored as its label, in plain
/// text. So the planner adds calls of these functions to check that a text is one of the labels, and to compare values
/// in the labels' declared order instead of alphabetically. Their operands are a text or an array of texts, the type's
/// labels, and the type's name.
package enum EnumFunctions {
    /// The name of the function that returns the value itself, or fails if the value is not a label.
    package static let cast: String = "cast_enum"
    /// The name of the function that returns the position of the value's label, counted from 1.
    package static let rank: String = "enum_rank"

    package static let all: [ScalarFunction] = scalars + scalars.map(ModifierFunctions.array)

    private static let scalars: [ScalarFunction] = [
        RowKernels.bytes(cast, [.text, .array(of: .text), .text], "") { (row, out) throws(RowFailure) in
            _ = try place(row)
            out.append(row.text(0))
        },
        RowKernels.value(rank, [.text, .array(of: .text), .text], .integer, "") { (row) throws(RowFailure) -> Int32? in
            Int32(try place(row) + 1)
        },
    ]

    private static func place(_ row: ArgumentRow) throws(RowFailure) -> Int {
        let labels: ArrayBytes = ArrayBytes(UnsafeRawBufferPointer(row.text(1)), element: .text)
        for place in 0..<labels.count where labels.raw(place)?.elementsEqual(row.text(0)) == true { return place }
        throw EnumType.refusal(of: row.string(0), by: row.string(2))
    }
}
