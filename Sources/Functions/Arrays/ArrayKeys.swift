/// Makes joins on arrays fast. A join on `a.tags && b.tags` (overlap) or on `@>` (containment) would have to compare
/// every pair of rows. But two such arrays can match only if they share an element. So the planner expands each array
/// into one row for each element, with this internal table function `array_keys`, and joins on equal keys. Users do not
/// call it.
///
/// A key is a kind and an element. An array has one key of kind 0 for each distinct element that is not NULL. A row is
/// copied for each of its keys, so a long array gets no such keys. Instead, it is paired with all rows of the other
/// side through a key of kind 1 or 2, which has no element.
package enum ArrayKeys: Int32, Sendable {
    /// The two sides of `&&`. On the first side, each key also carries the array's smaller elements.
    case first = 0, second = 1
    /// The two sides of `@>`. The contained array needs a key only for its first element. If it is empty, it meets all
    /// rows.
    case whole = 2, part = 3

    /// An array counts as long if its copies, one for each element, would take more bytes than this.
    private static var copiesBytesMax: Int { 1 << 20 }

    static let functions: [TableFunction] = DataType.scalars.map { element in
        let type = DataType.array(of: element)
        return SetFunctions.function(
            "array_keys", [type, .integer],
            [.init("kind", .integer), .init("element", element), .init("earlier", type)],
            "The keys of an array in a join.", state: {}
        ) { (row, _, output) throws(RowFailure) in
            try ArrayKeys(rawValue: row.value(1))?.add(row.array(0, of: element), bytes: row.text(0).count, to: &output)
        }
    }

    private func add(_ array: ArrayBytes, bytes: Int, to output: inout SetFunctions.Output) throws(RowFailure) {
        var earlier: [UnsafeRawBufferPointer] = []
        func add(kind: Int32, _ element: UnsafeRawBufferPointer?) throws(RowFailure) {
            var writer = ArrayBytes.Writer(element: array.element)
            for other in earlier where self == .first { writer.append(other) }
            var written: [UInt8] = []
            writer.finish(into: &written)
            try output.add { columns in
                columns[0].append(kind)
                columns[1].append(raw: element)
                written.withUnsafeBytes { columns[2].append(raw: $0) }
            }
        }
        let isLong: Bool = self != .part && array.count * bytes > Self.copiesBytesMax
        let kinds: [Int32] =
            switch self {
            case .first: isLong ? [1] : [2]
            case .second: isLong ? [1, 2] : [1]
            case .whole: isLong ? [2] : [1]
            case .part: array.count == 0 ? [1, 2] : [2]
            }
        for kind in kinds { try add(kind: kind, nil) }
        guard !isLong else { return }
        let elements: [UnsafeRawBufferPointer] = (0..<(self == .part ? min(array.count, 1) : array.count)).compactMap(
            array.raw)
        for element in elements.sorted(by: { ValueBytes.compare(array.element, $0, $1) < 0 })
        where earlier.last.map({ ValueBytes.compare(array.element, $0, element) }) != 0 {
            try add(kind: 0, element)
            earlier.append(element)
        }
    }
}
