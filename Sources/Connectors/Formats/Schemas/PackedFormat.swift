package import Actors
package import Dataflow
package import Reading

/// A *packed* format, such as Avro or Parquet, is one whose records cannot simply be cut from the bytes of a file or
/// request as lines can. The bytes are first unpacked to JSON lines, much as compressed text is decompressed, and the
/// code for text files then reads these lines. This file has the protocols for that step, and a buffer for formats that
/// are parsed in order.
package protocol PackedFormat: RecordFormat {
    func unpacker(of input: PackedInput, for table: TableSchema) throws(ConnectorError) -> any Unpacker
}

/// The bytes of a file or request.
package struct PackedInput {
    enum Whole {
        case file(descriptor: Int32)
        case memory([UInt8])
    }

    /// The input as a whole, for formats that need random access.
    let whole: Whole
    /// Fills a buffer with the next decompressed bytes, for formats that read in order. Returns 0 at the present end of
    /// the input.
    let read: (UnsafeMutableRawBufferPointer) throws(ConnectorError) -> Int
}

/// Makes JSON lines of one file or request. An error's message follows the name of that input.
package protocol Unpacker: AnyObject {
    /// Appends some whole lines. Returns false at the present end of the input.
    func unpack(to lines: inout [UInt8]) throws(ConnectorError) -> Bool

    /// Whether the input may end here.
    var isWhole: Bool { get }

    /// The columns that the input's schema has. The list is empty before the first lines are made.
    var columns: [ColumnSchema] { get }
}

extension PackedFormat {
    /// The lines of a whole body. `hold` is told now and then how many bytes they have.
    package func unpack(_ body: [UInt8], for table: TableSchema, hold: (Int) throws -> Void) throws -> [UInt8] {
        var position: Int = 0
        let input: PackedInput = PackedInput(whole: .memory(body)) { buffer in
            let count: Int = min(buffer.count, body.count - position)
            buffer.copyBytes(from: body[position..<position + count])
            position += count
            return count
        }
        let unpacker: any Unpacker = try unpacker(of: input, for: table)
        var lines: [UInt8] = []
        while try unpacker.unpack(to: &lines) { try hold(lines.count) }
        guard unpacker.isWhole else { throw ConnectorError("is cut off: its end is missing", isFinal: true) }
        return lines
    }
}

/// The next bytes of a ``PackedInput``, as many as a format needs at once.
struct PackedWindow {
    private let input: PackedInput
    private var bytes: [UInt8] = []
    private var used: Int = 0

    /// The size limit of a block or message.
    static let bytesMax: Int = 64 << 20
    /// About how many bytes of lines are made at once.
    static let linesBytes: Int = 256 << 10

    init(_ input: PackedInput) { self.input = input }

    var isEmpty: Bool { used == bytes.count }

    /// Parses the next bytes and consumes them. Returns nil if the input does not have enough bytes yet.
    ///
    /// - Parameter parse: throws a refusal with `isCut` set if it needs more bytes.
    mutating func take<Value>(_ parse: (inout BinaryCursor) throws -> Value) throws(ConnectorError) -> Value? {
        while true {
            do {
                let (value, count): (Value, Int) = try bytes.withUnsafeBytes { [used] all in
                    var cursor: BinaryCursor = BinaryCursor(UnsafeRawBufferPointer(rebasing: all[used...]))
                    return (try parse(&cursor), cursor.position)
                }
                used += count
                return value
            } catch let refusal as RecordRefusal where !refusal.isCut {
                throw ConnectorError("cannot be read: \(refusal.message)", isFinal: true)
            } catch let error as ConnectorError {
                throw error
            } catch {
                guard try fill() else { return nil }
            }
        }
    }

    private mutating func fill() throws(ConnectorError) -> Bool {
        bytes.removeFirst(exchange(&used, with: 0))
        guard bytes.count <= Self.bytesMax else {
            throw ConnectorError("is damaged, or has a block of more than \(Self.bytesMax >> 20) MiB", isFinal: true)
        }
        var more: [UInt8] = [UInt8](repeating: 0, count: max(Self.linesBytes, bytes.count))
        let count: Int = try more.withUnsafeMutableBytes { buffer in
            Result { () throws(ConnectorError) in try input.read(buffer) }
        }.get()
        bytes += more[..<count]
        return count > 0
    }
}
