internal import Dataflow

/// Appends bytes to a buffer whose size is known in advance. The code that writes and reads the archive uses it,
/// because it is much cheaper than appending to an array.
struct ByteWriter {
    let buffer: ColumnBuffer
    var count: Int = 0

    init(capacity: Int) { buffer = ColumnBuffer(capacity: capacity) }

    @inline(__always)
    mutating func append(bytes: UnsafeRawBufferPointer) {
        guard let start: UnsafeRawPointer = bytes.baseAddress else { return }
        precondition(bytes.count <= buffer.capacity &- count)
        (buffer.base + count).copyMemory(from: start, byteCount: bytes.count)
        count &+= bytes.count
    }

    @inline(__always)
    mutating func append(_ value: some BitwiseCopyable) { withUnsafeBytes(of: value) { append(bytes: $0) } }

    var array: [UInt8] {
        withExtendedLifetime(buffer) { Array(UnsafeRawBufferPointer(start: buffer.base, count: count)) }
    }
}
