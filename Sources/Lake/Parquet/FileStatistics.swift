internal import Dataflow

/// An Iceberg table lists its Parquet files in *manifests*, with the sizes, counts and value bounds of each file's
/// columns, so that query engines can skip files. ``ParquetWriter`` collects these statistics in this type while it
/// writes a file. The keys of the dictionaries are Iceberg's field ids. The encoded form is stored, so it must stay
/// readable.
package struct FileStatistics: Sendable, Codable {
    package var sizes: [Int: Int] = [:]
    /// How many values there are, and how many of them are NULL and NaN.
    package var values: [Int: Int] = [:]
    package var nulls: [Int: Int] = [:]
    package var nans: [Int: Int] = [:]
    /// The lower and upper bounds of each field, in Iceberg's binary form.
    package var lower: [Int: [UInt8]] = [:]
    package var upper: [Int: [UInt8]] = [:]
    /// Where the row groups begin.
    package var splits: [Int] = []

    /// Longer texts and bytes are cut in bounds.
    private static let lengthMax: Int = 16

    package init() {}

    /// Makes statistics that have only these bounds, of integers and times.
    init(_ bounds: [Int: ClosedRange<Int64>], of fields: [LakeField]) {
        for field in fields {
            func bytes(_ value: Int64?) -> [UInt8]? {
                value.map { withUnsafeBytes(of: $0) { Array($0.prefix(field.type.storage.size)) } }
            }
            lower[field.id] = bytes(bounds[field.id]?.lowerBound)
            upper[field.id] = bytes(bounds[field.id]?.upperBound)
        }
    }

    /// Adds a written column to the sizes and counts. NaN must not become a bound, so if the column has any, this
    /// returns the column with NULL in their place. Otherwise it returns nil.
    mutating func count(_ column: Column, of field: LakeField, in bytes: Range<Int>) -> Column? {
        sizes[field.elementID == 0 ? field.id : field.elementID, default: 0] += bytes.count
        guard field.elementID == 0 else { return nil }
        values[field.id, default: 0] += column.count
        nulls[field.id, default: 0] += column.validity?.nullCount ?? 0
        func numbers<Value: FixedWidthValue & FloatingPoint>(_: Value.Type) -> Column? {
            column.withValues(as: Value.self) { all in
                let found: Int = all.indices.count { all[$0].isNaN && !column.isNull($0) }
                nans[field.id, default: 0] += found
                return found == 0 ? nil : column.masked(by: Validity(count: all.count) { !all[$0].isNaN })
            }
        }
        return column.type == .real ? numbers(Float.self) : column.type == .double ? numbers(Double.self) : nil
    }

    /// - Parameter extremes: its two rows are the least and the greatest value.
    mutating func setBounds(of id: Int, to extremes: Column) {
        lower[id] = Self.bound(extremes, isUpper: false)
        upper[id] = Self.bound(extremes, isUpper: true)
    }

    private static func bound(_ column: Column, isUpper: Bool) -> [UInt8]? {
        let row: Int = isUpper ? 1 : 0
        var bytes: [UInt8] = column.withRaw(row) { Array($0.prefix(lengthMax + 1)) }
        switch column.datum(at: row) {
        case .numeric(let value):
            return withUnsafeBytes(of: value.mantissa.bigEndian) {
                $0.suffix((136 - value.mantissa.magnitude.leadingZeroBitCount) / 8).map(\.self)
            }
        // Iceberg puts −0 before 0.
        case .real(0), .double(0): return bytes.dropLast() + [isUpper ? 0 : 0x80]
        case .uuid: return bytes[..<8].reversed() + bytes[8...].reversed()
        case .text(let text):
            var signs: [Unicode.Scalar] = Array(text.unicodeScalars.prefix(lengthMax + 1))
            if signs.count > lengthMax {
                signs.removeLast()
                while isUpper {
                    guard let last: Unicode.Scalar = signs.popLast() else { return nil }
                    guard let next = Unicode.Scalar(last.value + 1) else { continue }
                    signs.append(next)
                    break
                }
            }
            return signs.flatMap(\.utf8)
        default:
            guard bytes.count > lengthMax else { return bytes }
            bytes.removeLast()
            guard isUpper else { return bytes }
            return bytes.lastIndex { $0 < .max }.map { bytes[..<$0] + [bytes[$0] + 1] }
        }
    }
}
