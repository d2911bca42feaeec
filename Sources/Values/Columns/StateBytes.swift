/// Writes an operator's state as little-endian bytes, and reads it back. The same calls do both, so each kind of state
/// describes its layout only once.
package struct StateBytes {
    /// What is written to, and its memory.
    private var buffer: ColumnBuffer?
    private var target = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    /// What is read; nil while writing.
    private let source: UnsafeRawBufferPointer?
    private var position = 0
    /// More was asked for than there is, or something was left: the bytes are of another state.
    package var isForeign: Bool { isCut || position != source?.count ?? 0 }
    private var isCut = false

    private init() { source = nil }

    /// Memory for a column is taken at once, as if all values were like the first, but had so many bytes at most.
    private static var guessMax: Int { 256 }

    /// A `bytea` column with what `body` passes for each slot.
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

    /// The bytes must stay until all is read.
    package init(reading source: UnsafeRawBufferPointer) { self.source = source }

    package var isReading: Bool { source != nil }

    @inline(never)
    private mutating func resize(_ capacity: Int) {
        let next = ColumnBuffer(capacity: capacity)
        if let old = target.baseAddress { next.base.copyMemory(from: old, byteCount: position) }
        (buffer, target) = (next, UnsafeMutableRawBufferPointer(start: next.base, count: capacity))
    }

    /// Where the next bytes are written.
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

    /// A list; of a damaged one as much as there is.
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
