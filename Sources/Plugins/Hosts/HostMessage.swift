internal import CPlugin
internal import Dataflow
internal import Foundation

/// Users' plug-ins often run in a child process, called a *host*, so that their crashes do not end the node. This file
/// has the messages in which the node sends a batch of rows to a host, and gets the results back. `HostMessage` writes
/// a message, and ``HostReader`` reads and checks it. All numbers have 64 bits, and all parts are padded to 8 bytes:
///
///     size of the rest | item | method | rows | until | size of the note | note, as JSON | arrays
///
/// An array has Arrow's layout: `length | NULLs | offset | buffers | children | three sizes`, then its buffers and its
/// children. A size of 0 is no message, but says that the host makes progress.
struct HostMessage {
    private(set) var bytes: [UInt8] = []

    init(item: Int = 0, method: Int = 0, rows: Int = 0, until: Int64 = 0, note: (any Encodable)? = nil) {
        var text: Data = Data()
        do { if let note { text = try JSONEncoder().encode(note) } } catch {
            preconditionFailure("a note has only texts and whole numbers: \(error)")
        }
        append([0, item, method, rows, Int(until), text.count])
        text.withUnsafeBytes { append(raw: $0) }
    }

    private mutating func append(_ numbers: [Int]) { numbers.withUnsafeBytes { append(raw: $0) } }

    private mutating func append(raw: UnsafeRawBufferPointer) {
        bytes.append(contentsOf: raw)
        bytes.append(contentsOf: repeatElement(0, count: -raw.count & 7))
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: $0.count - 8, as: Int.self) }
    }

    mutating func append(_ columns: [Column]) {
        for column in columns {
            var array: ArrowArray = ArrowExport.array(column)
            append(array, column.type)
            array.release(&array)
        }
    }

    private mutating func append(_ array: ArrowArray, _ type: DataType) {
        let count: Int = Int(array.length)
        var sizes: [Int] = [array.buffers[0] == nil ? 0 : (count + 7) / 8, (count + 1) * 4, 0]
        switch ArrowForm(type) {
        case .plain, .uuid, .interval: sizes[1] = count * type.storage.stride
        case .bits: sizes[1] = (count + 7) / 8
        case .bytes, .text: sizes[2] = Int(array.buffers[1]?.load(fromByteOffset: count * 4, as: UInt32.self) ?? 0)
        case .list: break
        }
        append([count, Int(array.null_count), 0, Int(array.n_buffers), Int(array.n_children)] + sizes)
        for place in 0..<Int(array.n_buffers) {
            append(raw: UnsafeRawBufferPointer(start: array.buffers[place], count: sizes[place]))
        }
        if let element: DataType = type.element, let child: ArrowArray = array.children[0]?.pointee {
            append(child, element)
        }
    }
}

/// Reads a ``HostMessage`` without its size. Columns share its memory.
struct HostReader {
    private struct Truncated: CursorError {
        static func cut(wanted: Int, remaining: Int) -> Truncated { Truncated() }
    }

    private let data: ColumnBuffer
    private var cursor: ByteCursor<UnsafeRawBufferPointer, Truncated>
    private(set) var head: [Int] = []
    private var note: Data = Data()

    private static let garbled: RowFailure = .ofHost("its process has sent a broken message")

    init(_ data: ColumnBuffer) throws(RowFailure) {
        self.data = data
        cursor = ByteCursor(UnsafeRawBufferPointer(start: data.base, count: data.capacity))
        head = try numbers(5)
        note = Data(bytes: try take(head[4]), count: head[4])
    }

    var isAtEnd: Bool { cursor.isAtEnd }

    func note<Note: Decodable>(_: Note.Type) throws(RowFailure) -> Note? {
        do { return note.isEmpty ? nil : try JSONDecoder().decode(Note.self, from: note) } catch { throw Self.garbled }
    }

    private mutating func take(_ size: Int) throws(RowFailure) -> UnsafeMutableRawPointer {
        do {
            let start: Int = try cursor.skip(size).lowerBound
            try cursor.skip(-size & 7)
            return data.base + start
        } catch { throw Self.garbled }
    }

    private mutating func numbers(_ count: Int) throws(RowFailure) -> [Int] {
        Array(UnsafeBufferPointer(start: try take(count * 8).assumingMemoryBound(to: Int.self), count: count))
    }

    /// Reads one column for each type. Rows whose values are invalid for their type are added to `invalid`.
    mutating func columns(_ types: [DataType], _ invalid: inout [RowError]) throws(RowFailure) -> [Column] {
        var columns: [Column] = []
        for type in types { columns.append(try ArrowImport(try array(type)).column(type, &invalid)) }
        return columns
    }

    /// The sizes are checked, so that a host with damaged memory cannot make the node read beyond the message.
    private mutating func array(_ type: DataType) throws(RowFailure) -> ArrowArray {
        let own: [Int] = try numbers(8)
        guard own.allSatisfy({ $0 >= 0 && $0 <= Int32.max }), (2...3).contains(own[3]) else { throw Self.garbled }
        var buffers: [ColumnBuffer?] = []
        for size in own[5..<5 + own[3]] { buffers.append(ColumnBuffer(try take(size), capacity: size, owner: data)) }
        let end: Int = own[0] + own[2]
        let needed: Int =
            switch ArrowForm(type) {
            case .plain, .uuid, .interval: end * type.storage.stride
            case .bits: (end + 7) / 8
            case .bytes, .text, .list: (end + 1) * 4
            }
        if own[0] > 0 {
            guard own[6] >= needed, own[1] == 0 || own[5] >= (end + 7) / 8,
                own[3] == 2
                    || own[6] > end * 4 && buffers[1]?.base.load(fromByteOffset: end * 4, as: Int32.self) ?? 0 <= own[7]
            else { throw Self.garbled }
        }
        var children: [ArrowArray] = []
        if let element: DataType = type.element { children = [try array(element)] }
        var array: ArrowArray = ArrowExport.array(count: own[0], nulls: own[1], buffers, children: children)
        array.offset = Int64(own[2])
        return array
    }
}

/// The JSON part of a host's answer, which lists the rows that have failed.
struct HostNote: Codable {
    /// The failure of one row, as a plug-in reports it with `fail` of the C interface.
    struct Failure: Codable {
        var key: Int = -1
        var row: Int
        var time: Int64 = 0
        var code: String?
        var message: String

        var error: RowError {
            RowError(row: row, code: code.map { SQLState($0) } ?? .externalRoutineException, message: message)
        }
    }

    /// `failures` is about the input rows, and `invalid` about the output rows.
    var failures: [Failure]?
    var invalid: [Failure]?
}

extension HostNote.Failure {
    init(_ error: RowError) { self.init(row: error.row, code: error.code.text, message: error.message) }
}

extension RowFailure {
    static func ofHost(_ message: String) -> RowFailure { RowFailure(.ioError, message) }

    /// Whether the host process has failed or the call was cancelled, so that no row is to blame.
    var isOfHost: Bool { code == .ioError || code == .queryCanceled }
}

extension Column {
    init<Value: FixedWidthValue>(_ values: [Value], of type: DataType) {
        self.init(type: type, count: values.count) { (out: UnsafeMutableBufferPointer<Value>) in
            _ = out.initialize(from: values)
        }
    }

    func all<Value: FixedWidthValue>(_: Value.Type) -> [Value] { withValues(as: Value.self) { Array($0) } }
}
