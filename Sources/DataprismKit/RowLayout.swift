@_spi(Reflection) import Swift

/// Plug-in authors describe rows as ordinary Swift types, but the node passes and expects columns. This type converts
/// between the two, by reflection. The columns are the stored properties of a struct, the elements of a tuple, or one
/// ``SQLValue``.
///
/// A property `sensorID` is the column `sensor_id`. Rows are converted column by column.
struct RowLayout<Row>: Sendable {
    private struct Property: Sendable {
        var name: String?
        var offset: Int
        var type: any SQLValue.Type
    }

    private var properties: [Property] = []
    /// The columns. A property that is not an ``SQLValue`` gets a made-up SQL type, which the node refuses by name.
    private(set) var fields: [Field] = []

    init() {
        if let type: any SQLValue.Type = Row.self as? any SQLValue.Type {
            (properties, fields) = ([Property(name: nil, offset: 0, type: type)], [Field(nil, type.sqlType)])
            return
        }
        let isPlain: Bool = _forEachField(of: Row.self) { label, offset, type, _ in
            let name: String = Self.columnName(String(cString: label), place: fields.count)
            let value: (any SQLValue.Type)? = type as? any SQLValue.Type
            fields.append(Field(name, value?.sqlType ?? SQLType("Swift's \(type)", .bytes)))
            if let value { properties.append(Property(name: name, offset: offset, type: value)) }
            return true
        }
        // An enum has bytes, but no fields.
        if !isPlain || fields.isEmpty && MemoryLayout<Row>.size > 0 {
            fields = [Field(nil, SQLType("Swift's \(Row.self), which is no struct or tuple", .bytes))]
        }
    }

    static func columnName(_ label: String, place: Int) -> String {
        guard label.first?.isLetter == true else { return "column\(place + 1)" }
        let letters: [Character] = Array(label)
        var name: String = ""
        for (place, letter) in letters.enumerated() {
            if letter.isUppercase, place > 0, letters[place - 1] != "_",
                !letters[place - 1].isUppercase || letters.dropFirst(place + 1).first?.isLowercase == true
            {
                name += "_"
            }
            name += letter.lowercased()
        }
        return name
    }

    /// One column for each of ``fields``.
    func write(_ rows: [Row]) -> [ColumnWriter] {
        rows.withUnsafeBytes { memory in
            properties.map { property in
                let column: ColumnWriter = ColumnWriter(property.type.sqlType)
                if let first: UnsafeRawPointer = memory.baseAddress {
                    property.type.write(first + property.offset, MemoryLayout<Row>.stride, rows.count, to: column)
                }
                return column
            }
        }
    }

    /// Reads rows from the columns of a batch, from column `first` on. Only columns with an optional type may have
    /// NULLs.
    func read(_ batch: ColumnReader, from first: Int = 0) -> [Row] {
        read(count: batch.count) { batch.child(first + $0) }
    }

    /// Reads `total` rows. `column` returns the column for the property at an index.
    func read(count total: Int, _ column: (Int) -> ColumnReader) -> [Row] {
        [Row](unsafeUninitializedCapacity: total) { rows, count in
            guard let start: UnsafeMutableRawPointer = UnsafeMutableRawPointer(rows.baseAddress) else { return }
            for (place, property) in properties.enumerated() {
                property.type.read(column(place), to: start + property.offset, MemoryLayout<Row>.stride)
            }
            count = total
        }
    }
}

extension SQLValue {
    fileprivate static func write(_ first: UnsafeRawPointer, _ stride: Int, _ count: Int, to column: ColumnWriter) {
        if Self.self is any PlainSQLValue.Type, MemoryLayout<Self>.size == 8 {
            for row in 0..<count {
                column.append(plain: first.loadUnaligned(fromByteOffset: row * stride, as: Int64.self))
            }
            return
        }
        for row in 0..<count { (first + row * stride).assumingMemoryBound(to: Self.self).pointee.write(to: column) }
    }

    fileprivate static func read(_ column: ColumnReader, to first: UnsafeMutableRawPointer, _ stride: Int) {
        if Self.self is any PlainSQLValue.Type, MemoryLayout<Self>.size == 8 {
            for row in 0..<column.count {
                first.storeBytes(of: column.load(row), toByteOffset: row * stride, as: Int64.self)
            }
            return
        }
        for row in 0..<column.count {
            (first + row * stride).assumingMemoryBound(to: Self.self).initialize(to: Self(column, row: row))
        }
    }
}
