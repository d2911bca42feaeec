/// The keys by which a join finds the partners of an array. Only plans call `array_keys`.
package enum ArrayKeys: Int32, Sendable {
    /// Each element that is not NULL, once.
    case elements = 0
    /// The same. The second column has the elements that came before.
    case overlaps = 1
    /// The elements, and a NULL: the key of an empty ``part``.
    case whole = 2
    /// The first element unless that is NULL, or a NULL if there is none.
    case part = 3

    static let functions: [TableFunction] = DataType.scalars.map { element in
        let type = DataType.array(of: element)
        return SetFunctions.function(
            "array_keys", [type, .integer], [.init("element", element), .init("earlier", type)],
            "The keys of an array in a join.", state: {}
        ) { (row, _, output) throws(RowFailure) in
            try ArrayKeys(rawValue: row.value(1))?.add(row.array(0, of: element), to: &output)
        }
    }

    private func add(_ array: ArrayBytes, to output: inout SetFunctions.Output) throws(RowFailure) {
        var keys: [UnsafeRawBufferPointer] = (0..<(self == .part ? min(array.count, 1) : array.count)).compactMap(
            array.raw)
        keys.sort { ValueBytes.compare(array.element, $0, $1) < 0 }
        var earlier: [UnsafeRawBufferPointer] = []
        for key in keys where earlier.last.map({ ValueBytes.compare(array.element, $0, key) }) != 0 {
            var bytes: [UInt8] = []
            if self == .overlaps {
                var writer = ArrayBytes.Writer(element: array.element)
                for other in earlier { writer.append(other) }
                writer.finish(into: &bytes)
            }
            try output.add { columns in
                columns[0].append(raw: key)
                bytes.withUnsafeBytes { columns[1].append(raw: self == .overlaps ? $0 : nil) }
            }
            earlier.append(key)
        }
        guard self == .whole || self == .part && array.count == 0 else { return }
        try output.add { columns in for column in columns { column.appendNull() } }
    }
}
