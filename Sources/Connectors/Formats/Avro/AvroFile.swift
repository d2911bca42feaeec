internal import Actors
internal import CSnappy
internal import CZlib
internal import Dataflow
internal import Reading

// Reads and writes Avro's object container files, which have a header with the schema and then compressed blocks of
// records.

/// Reads Avro's container file: a header with the schema, and blocks of records.
final class AvroFile: Unpacker {
    private var window: PackedWindow
    private let table: TableSchema
    private var header: (decoder: AvroDecoder, codec: String, marker: [UInt8])?
    /// The present block, where its next record begins, and how many it still has.
    private var (block, position, left): ([UInt8], Int, Int) = ([], 0, 0)

    static let mark: [UInt8] = Array("Obj\u{1}".utf8)
    static let markerBytes: Int = 16

    init(_ input: PackedInput, for table: TableSchema) { (window, self.table) = (PackedWindow(input), table) }

    var isWhole: Bool { window.isEmpty }
    var columns: [ColumnSchema] { header?.decoder.columns ?? [] }

    func unpack(to lines: inout [UInt8]) throws(ConnectorError) -> Bool {
        if header == nil { header = try window.take { [table] in try Self.header(&$0, table) } }
        guard let (decoder, codec, marker) = header else { return false }
        while left == 0 {
            guard position == block.count else { throw Self.damage("a block has more bytes than its records") }
            guard let next: (count: Int, bytes: [UInt8]) = try window.take({ try Self.block(&$0, codec, marker) })
            else {
                return false
            }
            (block, position, left) = (next.bytes, 0, next.count)
        }
        let (end, isRow): (Int, Bool) = (lines.count + PackedWindow.linesBytes, !decoder.columns.isEmpty)
        let outcome: Result<Int, RecordRefusal> = block.withUnsafeBytes { all in
            Result { () throws(RecordRefusal) in
                var cursor: BinaryCursor = BinaryCursor(UnsafeRawBufferPointer(rebasing: all[position...]))
                while left > 0, lines.count < end {
                    if !isRow { lines += #"{"value":"#.utf8 }
                    try decoder.append(next: &cursor, to: &lines)
                    if !isRow { lines.append(UInt8(ascii: "}")) }
                    lines.append(0x0A)
                    left -= 1
                }
                return cursor.position
            }
        }
        position += try outcome.mapError { Self.damage("a record does not fit the schema: \($0.message)") }.get()
        return true
    }

    private static func damage(_ problem: String) -> ConnectorError {
        ConnectorError("cannot be read: \(problem)", isFinal: true)
    }

    private static func header(_ cursor: inout BinaryCursor, _ table: TableSchema) throws -> (
        AvroDecoder, String, [UInt8]
    ) {
        guard try cursor.take(mark.count).elementsEqual(mark) else {
            throw RecordRefusal("it is no Avro file, which would begin with \"Obj\"")
        }
        var entries: [String: String] = [:]
        while case let count:Int = try cursor.signed(), count != 0 {
            if count < 0 { _ = try cursor.signed() }
            for _ in 0..<count.magnitude {
                let name: String = String(decoding: try cursor.counted(), as: UTF8.self)
                entries[name] = String(decoding: try cursor.counted(), as: UTF8.self)
            }
        }
        let marker: [UInt8] = Array(try cursor.take(markerBytes))
        do throws(ConnectorError) {
            let schema: SchemaText = SchemaText(language: .avro, text: entries["avro.schema"] ?? "")
            return (try AvroDecoder(schema, for: table), entries["avro.codec"] ?? "null", marker)
        } catch {
            throw RecordRefusal(error.message)
        }
    }

    private static func block(_ cursor: inout BinaryCursor, _ codec: String, _ marker: [UInt8]) throws -> (Int, [UInt8])
    {
        let count: Int = try cursor.signed()
        let stored: [UInt8] = Array(try cursor.counted())
        guard try cursor.take(markerBytes).elementsEqual(marker) else { throw RecordRefusal("a block is damaged") }
        let bytes: [UInt8]
        do throws(InflateError) {
            switch codec {
            case "null": bytes = stored
            case "deflate":
                bytes = try GzipInflater(isBare: true).inflate(stored, named: codec, bytesMax: PackedWindow.bytesMax)
            case "zstandard": bytes = try BodyEncoding.zstd.inflate(stored, bytesMax: PackedWindow.bytesMax)
            case "snappy": bytes = try unsnapped(stored)
            default: throw InflateError(message: "has the codec \(codec): write it with deflate, snappy or zstandard")
            }
        } catch {
            throw RecordRefusal("a block \(error.message)")
        }
        // Only records without any value take no bytes.
        guard (0...max(bytes.count, 1 << 16)).contains(count) else {
            throw RecordRefusal("a block has \(count) records")
        }
        return (count, bytes)
    }

    /// Decompresses a Snappy block, and checks the CRC-32 of the plain bytes, which follows the compressed bytes.
    private static func unsnapped(_ stored: [UInt8]) throws(InflateError) -> [UInt8] {
        var size: Int = 0
        let packed: [CChar] = stored.dropLast(4).map { CChar(truncatingIfNeeded: $0) }
        if snappy_uncompressed_length(packed, packed.count, &size) == SNAPPY_OK, size <= PackedWindow.bytesMax {
            var bytes: [UInt8] = [UInt8](repeating: 0, count: size)
            if snappy_uncompress(packed, packed.count, &bytes, &size) == SNAPPY_OK,
                crc32(0, bytes, UInt32(size)) == stored.suffix(4).reduce(0, { $0 << 8 | UInt($1) })
            {
                return bytes
            }
        }
        throw InflateError(message: "is damaged, or has more than \(PackedWindow.bytesMax >> 20) MiB")
    }
}

/// Writes Avro's container file, with one block for each chunk of rows.
final class AvroPacker: RowPacker {
    private var header: [UInt8] = AvroFile.mark

    /// The sync marker between blocks. It is fixed, because the same rows must give the same file.
    private static let marker: [UInt8] = [
        0xD4, 0x7A, 0x9B, 0x15, 0xE2, 0x60, 0x3C, 0xAF, 0x81, 0x5E, 0xC7, 0x29, 0xF3, 0x4D, 0x96, 0xB8,
    ]

    init(schema: String, notes: [String: String] = [:]) {
        header.append(signed: 2 + notes.count)
        for text in notes.sorted(by: <).flatMap({ [$0.key, $0.value] }) { header.append(counted: text.utf8) }
        for text in ["avro.schema", schema, "avro.codec", "deflate"] { header.append(counted: text.utf8) }
        header += [0] + Self.marker
    }

    func pack(_ rows: [UInt8], count: Int) throws(PackingError) -> [UInt8] {
        var size: UInt = compressBound(UInt(rows.count))
        var packed: [UInt8] = [UInt8](repeating: 0, count: Int(size))
        guard compress2(&packed, &size, rows, UInt(rows.count), Z_BEST_SPEED) == Z_OK else {
            throw PackingError("zlib has no memory to compress \(rows.count) bytes")
        }
        var bytes: [UInt8] = finish()
        bytes.append(signed: count)
        // Without zlib's header and checksum.
        bytes.append(counted: packed[2..<Int(size) - 4])
        return bytes + Self.marker
    }

    func finish() -> [UInt8] { exchange(&header, with: []) }
}
