internal import CPlugin

/// Builds a column that a plug-in returns to the node, in Arrow's memory layout. Each ``SQLValue`` writes itself to it.
public final class ColumnWriter {
    /// Bytes that grow at their end.
    @usableFromInline
    struct Memory {
        @usableFromInline var base: UnsafeMutableRawPointer = .allocate(byteCount: 64, alignment: 16)
        @usableFromInline var count: Int = 0
        @usableFromInline var capacity: Int = 64

        /// Returns the new bytes, which are not initialised.
        @inlinable
        mutating func extend(by more: Int) -> UnsafeMutableRawPointer {
            if count &+ more > capacity { grow(to: count + more) }
            defer { count &+= more }
            return base + count
        }

        @usableFromInline
        mutating func grow(to needed: Int) {
            capacity = max(needed, capacity * 4)
            let grown: UnsafeMutableRawPointer = .allocate(byteCount: capacity, alignment: 16)
            grown.copyMemory(from: base, byteCount: count)
            base.deallocate()
            base = grown
        }

        mutating func append(_ bytes: UnsafeRawBufferPointer) {
            guard let start: UnsafeRawPointer = bytes.baseAddress else { return }
            extend(by: bytes.count).copyMemory(from: start, byteCount: bytes.count)
        }
    }

    private let layout: SQLType.Layout?
    @usableFromInline var count: Int = 0
    @usableFromInline var values: Memory = Memory()
    private var heap: Memory = Memory()
    private var nulls: [Int] = []
    /// The elements of lists, or the columns of a batch.
    private let children: [ColumnWriter]

    convenience init(_ type: SQLType) { self.init(layout: type.layout) }

    private init(layout: SQLType.Layout) {
        self.layout = layout
        if case .list(let element) = layout { children = [ColumnWriter(layout: element)] } else { children = [] }
        if layout == .bytes || !children.isEmpty { values.extend(by: 4).storeBytes(of: 0, as: Int32.self) }
    }

    deinit {
        values.base.deallocate()
        heap.base.deallocate()
    }

    /// A struct array of these columns, which are complete.
    init(batch columns: [ColumnWriter]) { (layout, children, count) = (nil, columns, columns.first?.count ?? 0) }

    @inlinable
    func append<Value: BitwiseCopyable>(plain value: Value) {
        values.extend(by: MemoryLayout<Value>.stride).storeBytes(of: value, as: Value.self)
        count &+= 1
    }

    @usableFromInline
    func append(plain bytes: UnsafeRawBufferPointer, rows: Int) {
        values.append(bytes)
        count += rows
    }

    func append(bit: Bool) {
        if count & 7 == 0 { values.extend(by: 1).storeBytes(of: 0, as: UInt8.self) }
        values.base.assumingMemoryBound(to: UInt8.self)[count >> 3] |= (bit ? 1 : 0) << UInt8(count & 7)
        count += 1
    }

    func append(bytes: UnsafeRawBufferPointer) {
        heap.append(bytes)
        append(end: heap.count)
    }

    @usableFromInline
    func appendList(_ write: (ColumnWriter) -> Void) {
        write(children[0])
        append(end: children[0].count)
    }

    /// Appends a row's end offset. An offset beyond `Int32` becomes -1, which the node refuses before it calls with
    /// fewer rows.
    private func append(end: Int) { append(plain: Int32(exactly: end) ?? -1) }

    @usableFromInline
    func appendNull() {
        nulls.append(count)
        switch layout {
        case .bits: append(bit: false)
        case .fixed(let size):
            values.extend(by: size).initializeMemory(as: UInt8.self, repeating: 0, count: size)
            count += 1
        case .bytes: append(end: heap.count)
        case .list, nil: append(end: children[0].count)
        }
    }

    /// The column as an array that owns it. Nothing may be written afterwards.
    func export() -> ArrowArray {
        let owner: Owner = Owner(self)
        var array: ArrowArray = ArrowArray()
        (array.length, array.null_count) = (Int64(count), Int64(nulls.count))
        (array.n_buffers, array.buffers) = (layout == nil ? 1 : layout == .bytes ? 3 : 2, owner.buffers)
        (array.n_children, array.children) = (Int64(children.count), owner.children.baseAddress)
        array.private_data = Unmanaged.passRetained(owner).toOpaque()
        array.release = { array in
            guard let array else { return }
            Unmanaged<Owner>.fromOpaque(array.pointee.private_data).release()
            array.pointee.release = nil
        }
        return array
    }

    /// Owns the memory that an exported array points to.
    private final class Owner {
        let writer: ColumnWriter
        let buffers: UnsafeMutablePointer<UnsafeRawPointer?> = .allocate(capacity: 3)
        let children: UnsafeMutableBufferPointer<UnsafeMutablePointer<ArrowArray>?>

        init(_ writer: ColumnWriter) {
            self.writer = writer
            var validity: UnsafeMutablePointer<UInt8>?
            if !writer.nulls.isEmpty {
                let bits: UnsafeMutablePointer<UInt8> = .allocate(capacity: writer.count / 8 + 1)
                bits.initialize(repeating: .max, count: writer.count / 8 + 1)
                for row in writer.nulls { bits[row >> 3] &= ~(1 << UInt8(row & 7)) }
                validity = bits
            }
            buffers[0] = UnsafeRawPointer(validity)
            (buffers[1], buffers[2]) = (UnsafeRawPointer(writer.values.base), UnsafeRawPointer(writer.heap.base))
            children = .allocate(capacity: writer.children.count)
            for (place, column) in writer.children.enumerated() {
                children[place] = .allocate(capacity: 1)
                children[place]?.initialize(to: column.export())
            }
        }

        deinit {
            for child in children {
                child?.pointee.release?(child)
                child?.deallocate()
            }
            children.deallocate()
            buffers[0]?.deallocate()
            buffers.deallocate()
        }
    }
}
