internal import CParquet
package import Dataflow

/// The parsed footer of a Parquet file. It says where each column's bytes are, so that a reader can fetch only the
/// columns that it needs, and it decodes the fetched bytes.
// SAFETY: the library never changes a footer.
package final class ParquetFooter: @unchecked Sendable {
    package struct Outline: Decodable, Sendable {
        package struct Field: Decodable, Sendable {
            package let name: String
            /// Negative if it has none.
            package let id: Int
            /// The field's type, as SQL names it.
            package let type: String
            /// A struct's members, a list's element, or a struct with a map's key and value.
            package let fields: [Field]
        }

        package struct Group: Decodable, Sendable {
            package let rows: Int
            /// The bytes of each field.
            package let chunks: [Range<Int>]
        }

        let note: String
        package let fields: [Field]
        package let groups: [Group]
    }

    private let library: ParquetLibrary
    private let footer: Owned
    package let outline: Outline

    /// Owns an object of the Parquet library, and frees it when its last user is gone.
    private final class Owned {
        var pointer: OpaquePointer?
        private let free: @convention(c) (OpaquePointer?) -> Void

        init(_ free: @convention(c) (OpaquePointer?) -> Void) { self.free = free }

        deinit { free(pointer) }
    }

    /// The size of the footer of a file that ends with these bytes.
    package static func size(endingWith bytes: [UInt8]) -> Int {
        8 + bytes.suffix(8).prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
    }

    package init(_ tail: FileChunk) throws {
        let library: ParquetLibrary = try ParquetLibrary()
        let footer: Owned = Owned(library.columns.free_footer)
        var text: dp_parquet_bytes = dp_parquet_bytes()
        try tail.bytes.withUnsafeBytes {
            try library.check(
                library.columns.open(dp_piece(offset: Int64(tail.offset), bytes: .init($0)), &footer.pointer, &text))
        }
        outline = try StableJSON.decode(text.raw)
        (self.library, self.footer) = (library, footer)
    }

    /// Returns the index of the file's column with this Iceberg field id. Files that were not written for Iceberg have
    /// no ids, so their columns are found by name.
    package func place(of id: Int, named name: String) -> Int? {
        outline.fields.firstIndex { $0.id == id || $0.id < 0 && $0.name == name }
    }

    package func column(_ place: Int, as field: LakeField, group: Int, _ fileChunks: [FileChunk]) throws -> Column {
        let (range, array): (Range<Int>, Owned) = (
            outline.groups[group].chunks[place], Owned(library.columns.free_array)
        )
        defer { withExtendedLifetime(array) {} }
        var found: dp_values = dp_values()
        try fileChunks.bytes(range).withUnsafeBytes {
            let chunk: dp_piece = dp_piece(offset: Int64(range.lowerBound), bytes: .init($0))
            try library.check(
                library.columns.read_column(
                    footer.pointer, Int32(group), Int32(place), field.native, chunk, &array.pointer, &found))
        }
        guard found.rows == outline.groups[group].rows else {
            throw LakeError(.lasting, "column \"\(field.name)\" lacks rows")
        }
        let flat: Column = found.count == 0 ? Column(nulls: 0, of: field.scalar) : Self.scalars(found, field, array)
        guard let offsets: UnsafePointer<Int32> = found.list_offsets else { return flat }
        return Lists(
            offsets: Array(UnsafeBufferPointer(start: offsets, count: found.rows + 1)),
            validity: Self.bits(found.lists_valid, found.rows), elements: flat
        ).column
    }

    private static func bits(_ start: UnsafeRawPointer?, _ count: Int) -> Validity? {
        guard let start else { return nil }
        return Validity(uninitialized: count) {
            UnsafeMutableRawBufferPointer($0).copyMemory(
                from: UnsafeRawBufferPointer(start: start, count: (count + 7) / 8))
        }
    }

    private static func scalars(_ found: dp_values, _ field: LakeField, _ owner: Owned) -> Column {
        let (type, count, valid): (DataType, Int, Validity?) = (
            field.scalar, found.count, bits(found.valid, found.count)
        )
        let values: UnsafeRawPointer = found.values
        @inline(__always) func made<Value: FixedWidthValue>(_ value: (Int) -> Value) -> Column {
            Column(type: type, count: count, validity: valid) { (target: UnsafeMutableBufferPointer<Value>) in
                for row in 0..<count { target[row] = value(row) }
            }
        }
        func shared(_ start: UnsafeRawPointer?, _ size: Int) -> ColumnBuffer {
            ColumnBuffer(UnsafeMutableRawPointer(mutating: start ?? values), capacity: size, owner: owner)
        }
        switch type {
        case .boolean: return made { values.load(fromByteOffset: $0 >> 3, as: UInt8.self) >> UInt8($0 & 7) & 1 }
        case .bigint where found.is_narrow != 0:
            return made { Int64(values.load(fromByteOffset: 4 * $0, as: Int32.self)) }
        case .double where found.is_narrow != 0:
            return made { Double(values.load(fromByteOffset: 4 * $0, as: Float.self)) }
        case .numeric:
            let scale: Int32 = Int32(field.digits?.scale ?? 0)
            return made {
                Decimal(mantissa: values.loadUnaligned(fromByteOffset: 16 * $0, as: Int128.self), scale: scale)
            }
        case .uuid: return made { values.loadUnaligned(fromByteOffset: 16 * $0, as: UUIDValue.self) }.swappedUUIDs
        case .text, .bytea:
            let bytes: ColumnBuffer = shared(found.bytes, Int(values.load(fromByteOffset: 4 * count, as: Int32.self)))
            return Column(
                type: type, count: count, validity: valid, values: shared(values, 4 * count + 4), bytes: bytes)
        default:
            return Column(
                type: type, count: count, validity: valid, values: shared(values, count * type.storage.stride),
                bytes: nil)
        }
    }

    /// Passes on a group's rows, some at a time, as a JSON object on each line. They may have columns of any type.
    ///
    /// - Parameter names: what the wanted columns shall be called, by their places.
    package func forEachLines(
        of group: Int, names: [Int: String], _ fileChunks: [FileChunk], _ body: ([UInt8]) async throws -> Void
    ) async throws {
        guard !names.isEmpty else {
            for left in stride(from: outline.groups[group].rows, to: 0, by: -Delta.rowsMax) {
                try await body(Array(repeatElement("{}\n".utf8, count: min(left, Delta.rowsMax)).joined()))
            }
            return
        }
        let (places, reader): ([Int], Owned) = (names.keys.sorted(), Owned(library.rows.free_reader))
        let ranges: [Range<Int>] = places.map { outline.groups[group].chunks[$0] }
        var memory: ByteWriter = ByteWriter(capacity: ranges.reduce(0) { $0 + $1.count })
        defer { withExtendedLifetime((memory, reader)) {} }
        let chunks: [dp_piece] = ranges.map { range in
            let own = UnsafeRawBufferPointer(start: memory.buffer.base + memory.count, count: range.count)
            fileChunks.bytes(range).withUnsafeBytes { memory.append(bytes: $0) }
            return dp_piece(offset: Int64(range.lowerBound), bytes: .init(own))
        }
        reader.pointer = library.rows.new_reader()
        let text: [CChar] = places.flatMap { (names[$0] ?? "").utf8CString }
        try library.check(
            library.columns.open_rows(
                reader.pointer, footer.pointer, Int32(group), places.count, places.map { Int32($0) }, text, chunks))
        while true {
            var lines: dp_parquet_bytes = dp_parquet_bytes()
            try library.check(library.rows.read(reader.pointer, &lines))
            guard lines.count > 0 else { return }
            try await body(Array(lines.raw))
        }
    }
}
