/// An operator of a view, such as an aggregate, keeps state in memory, for example a running sum for each group. To be
/// saved and restored, that state must become bytes. This type is both the writer and the reader of those little-endian
/// bytes: `pass(&value)` writes the value when saving, and overwrites it when restoring. So each kind of state
/// describes its layout only once.
package struct StateBytes {
    /// The buffer that is written to. `target` is its memory.
    private var buffer: ColumnBuffer?
    private var target = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    /// The bytes that are read, or nil while writing.
    private let source: UnsafeRawBufferPointer?
    private var position = 0
    /// Whether the reader ran out of bytes or left some unread, which means that the bytes have another state's layout.
    package var isForeign: Bool { isCut || position != source?.count ?? 0 }
    private var isCut = false

    private init() { source = nil }

    /// A column's memory is reserved at once, assuming that each value is as long as the first. This limits that
    /// estimate.
    private static var guessMax: Int { 256 }

    /// Returns a `bytea` column with one row for each slot, which is the index of one state in the caller's storage.
    /// The row holds the bytes that `body` writes for that slot.
    @inline(__always)
    package static func column(_ slots: UnsafeBufferPointer<Int32>, _ body: (Int32, inout StateBytes) -> Void) -> Column
    {
        let offsets = ColumnBuffer(capacity: (slots.count + 1) * 4)
        let ends = offsets.base.assumingMemoryBound(to: UInt32.self)
        var bytes = StateBytes()
        bytes.resize(guessMax)
        ends[0] = 0
        for row in 0..<slots.count {
            body(slots[row], &bytes)
            ends[row + 1] = UInt32(bytes.position)
            if row == 0 { bytes.resize(bytes.position + min(bytes.position, guessMax) * (slots.count - 1)) }
        }
        return Column(type: .bytea, count: slots.count, validity: nil, values: offsets, bytes: bytes.buffer)
    }

    /// Creates a reader. `source` must stay valid until everything has been read.
    package init(reading source: UnsafeRawBufferPointer) { self.source = source }

    package var isReading: Bool { source != nil }

    @inline(never)
    private mutating func resize(_ capacity: Int) {
        let next = ColumnBuffer(capacity: capacity)
        if let old = target.baseAddress { next.base.copyMemory(from: old, byteCount: position) }
        (buffer, target) = (next, UnsafeMutableRawBufferPointer(start: next.base, count: capacity))
    }

    /// Reserves `count` bytes for writing, and returns their address.
    @inline(__always)
    private mutating func next(_ count: Int) -> UnsafeMutableRawPointer {
        if count > target.count - position { resize(2 * position + count) }
        defer { position += count }
        return target.baseAddress.unsafelyUnwrapped + position
    }

    @inline(__always)
    package mutating func pass<Value: BitwiseCopyable>(_ value: inout Value) {
        let size = MemoryLayout<Value>.size
        guard let source else { return next(size).storeBytes(of: value, as: Value.self) }
        guard size <= source.count - position else {
            isCut = true
            return
        }
        value = source.loadUnaligned(fromByteOffset: position, as: Value.self)
        position += size
    }

    package mutating func pass(_ text: inout [UInt8]) {
        var count = UInt32(text.count)
        pass(&count)
        guard let source else { return next(text.count).copyMemory(from: text, byteCount: text.count) }
        guard count <= source.count - position else {
            isCut = true
            return
        }
        text = Array(source[position..<position + Int(count)])
        position += Int(count)
    }

    /// Writes or reads a list. If the bytes end too early, reading stops there.
    package mutating func pass<Element>(
        _ list: inout [Element], empty: Element, _ body: (inout Element, inout StateBytes) -> Void
    ) {
        var count = UInt32(list.count)
        pass(&count)
        if isReading { list = [] }
        for index in 0..<Int(count) where !isCut {
            var element = isReading ? empty : list[index]
            body(&element, &self)
            if isReading { list.append(element) }
        }
    }

    package mutating func pass<Value>(
        _ value: inout Value?, empty: @autoclosure () -> Value, _ body: (inout Value, inout StateBytes) -> Void
    ) {
        var isThere = value != nil
        pass(&isThere)
        guard isThere else { return value = nil }
        var some = value ?? empty()
        body(&some, &self)
        if isReading { value = some }
    }

    /// The next value while reading; nil if too few bytes are left.
    package mutating func read<Value: BitwiseCopyable>(_: Value.Type) -> Value? {
        guard !isCut, let source, source.count - position >= MemoryLayout<Value>.size else {
            isCut = true
            return nil
        }
        defer { position += MemoryLayout<Value>.size }
        return source.loadUnaligned(fromByteOffset: position, as: Value.self)
    }
}
