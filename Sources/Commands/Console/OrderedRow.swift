internal import Dataflow

/// Parses one JSON object of a node's answer, usually a row, and keeps its keys in order, so that commands can show the
/// columns as the node sent them. Nested arrays and objects stay text.
package struct OrderedRow {
    private(set) var names: [String] = []
    /// The values as text. nil stands for JSON's null.
    package private(set) var values: [String?] = []
    private(set) var isNumber: [Bool] = []

    package subscript(name: String) -> String? { names.firstIndex(of: name).flatMap { values[$0] } }

    /// Reads the object at the start of the line. Returns nil if the line does not begin with a JSON object.
    package init?(_ line: Substring) {
        do throws(RowFailure) {
            let row: OrderedRow? = try Array(line.utf8).withUnsafeBufferPointer { bytes throws(RowFailure) in
                let value = try JSONText(startOf: bytes)
                return value.kind == .object ? try OrderedRow(object: value) : nil
            }
            guard let row else { return nil }
            self = row
        } catch {
            return nil
        }
    }

    private init(object: JSONText) throws(RowFailure) {
        try object.forEachMember { name, value throws(RowFailure) in
            names.append(try name.displayText())
            values.append(value.kind == .null ? nil : try value.displayText())
            isNumber.append(value.kind == .number)
            return true
        }
    }
}
