internal import CParquet
package import Dataflow

/// Describes how a SQL column is stored in Parquet files and Iceberg tables, and converts its values in both
/// directions. A type that these formats lack is stored as its text.
package struct LakeField: Sendable, Hashable, Codable {
    package var name: String
    /// The type of the values as they are stored.
    package let type: DataType
    /// The precision and scale, if the values are stored as decimals.
    package let digits: NumericModifier?
    /// Iceberg's ids of the field, and of its elements if it is a list.
    package var id: Int
    package var elementID: Int
    package var isRequired: Bool = false
    let isDocument: Bool

    /// For each type, the letter by which the C wrapper of the Parquet library knows it, and Iceberg's name.
    private static let types: [DataType: (letter: Unicode.Scalar, name: String)] = [
        .boolean: ("b", "boolean"), .integer: ("i", "int"), .bigint: ("l", "long"), .real: ("f", "float"),
        .double: ("d", "double"), .bytea: ("y", "binary"), .date: ("D", "date"), .time: ("t", "time"),
        .timestamp: ("T", "timestamp"), .timestamptz: ("Z", "timestamptz"), .text: ("s", "string"),
        .uuid: ("u", "uuid"),
    ]

    /// A list also takes the number after `id`.
    ///
    /// - Parameter keepsUUIDs: not all engines read that type, so only the owner of a table chooses it.
    package init(_ column: ColumnSchema, id: Int, keepsUUIDs: Bool = false) {
        let own: DataType = column.type.element ?? column.type
        digits = column.numeric.flatMap {
            own == .numeric && (1...Decimal.digitsMax).contains($0.precision) && (0...$0.precision).contains($0.scale)
                ? $0 : nil
        }
        let isKnown: Bool = own == .uuid ? keepsUUIDs : digits != nil || Self.types[own] != nil
        let stored: DataType = own == .smallint ? .integer : isKnown ? own : .text
        (type, elementID) = column.type.element == nil ? (stored, 0) : (.array(of: stored), id + 1)
        (name, self.id, isDocument) = (column.name, id, own == .json || own == .jsonb)
    }

    var scalar: DataType { type.element ?? type }

    /// Iceberg's name for the type of its values, or of its elements.
    package var typeName: String {
        digits.map { "decimal(\($0.precision), \($0.scale))" } ?? Self.types[scalar]?.name ?? ""
    }

    /// SQL's type for one of Iceberg's simple ones. nil for others.
    package static func column(_ name: String, type: String) -> ColumnSchema? {
        let numbers: [Int] = type.split { !$0.isNumber }.compactMap { Int($0) }
        if type.hasPrefix("decimal"), numbers.count == 2 {
            return ColumnSchema(
                name: name, type: .numeric,
                modifier: .numeric(NumericModifier(precision: numbers[0], scale: numbers[1])))
        }
        let own: DataType? =
            type.hasPrefix("fixed")
            ? .bytea : types.first { $0.value.name == type || $0.value.name + "_ns" == type }?.key
        return own.map { ColumnSchema(name: name, type: $0) }
    }

    var native: dp_type_of_field {
        dp_type_of_field(
            kind: CChar(UInt8(ascii: isDocument ? "j" : Self.types[scalar]?.letter ?? "n")),
            precision: Int32(digits?.precision ?? 0), scale: Int32(digits?.scale ?? 0), id: Int32(clamping: id),
            element_id: Int32(clamping: elementID), is_required: isRequired ? 1 : 0)
    }

    /// The column with the field's ``type``. The rows that it cannot hold are added to `lost`: a decimal that is no
    /// number becomes NULL, and an array loses its dimensions and bounds.
    package func stored(_ column: Column, lost: inout Set<Int>) -> Column {
        guard column.type.element != nil else { return stored(scalars: column, lost: &lost) }
        var (lists, elements): (Lists, Set<Int>) = (Lists(column, shaped: &lost), [])
        lists.elements = stored(scalars: lists.elements, lost: &elements)
        for row in 0..<column.count where !elements.isEmpty && lists.range(row).contains(where: elements.contains) {
            lost.insert(row)
        }
        return lists.column
    }

    private func stored(scalars column: Column, lost: inout Set<Int>) -> Column {
        if let scale: Int = digits?.scale {
            return column.withValues(as: Decimal.self) { values in
                let others: [Int] = values.indices.filter { values[$0].scale != scale && !column.isNull($0) }
                lost.formUnion(others)
                return others.isEmpty
                    ? column : column.masked(by: Validity(count: values.count) { values[$0].scale == scale })
            }
        }
        switch column.type {
        case scalar: return column
        case .smallint: return column.mapped(to: .integer) { (value: Int16) in Int32(value) }
        case .character, .json: return column.retyped(.text)
        case .jsonb where Documents.areWritten(column): return column.retyped(.text)
        default: break
        }
        let (builder, isDocument): (ColumnBuilder, Bool) = (
            ColumnBuilder(type: .text, capacity: column.count), column.type == .jsonb
        )
        var text: [UInt8] = []
        column.forEachValue { _, raw in
            guard let raw, !isDocument || !Documents.isWritten(raw[0]) else { return builder.append(raw: raw) }
            text.removeAll(keepingCapacity: true)
            TextFormat.append(column.type, raw, to: &text)
            text.withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }

    /// Converts a stored column back to its SQL type, undoing ``stored(_:lost:)``. Of JSON documents, only the parts
    /// that `need` names have to be parsed.
    package static func restored(_ column: Column, as type: DataType, need: Need) throws -> Column {
        guard column.type != type else { return column }
        if let element: DataType = type.element {
            var lists: Lists = Lists(column)
            lists.elements = try restored(lists.elements, as: element, need: .whole)
            return lists.column
        }
        switch type {
        case .smallint: return column.mapped(to: type) { (value: Int32) in Int16(truncatingIfNeeded: value) }
        case .character, .json: return column.retyped(type)
        default: return try Documents.parse(column, as: type, need: need)
        }
    }
}
