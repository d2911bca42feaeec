internal import CXXHash
import Glibc

/// The in-memory storage for the rows that operators keep. Each row has a number, which is reused after its removal,
/// and the values lie column by column in growing raw buffers.
///
/// To save memory, a column begins in a compact form, such as 32-bit integers or one-byte codes for texts, and is
/// widened when a value does not fit: see docs/decisions/0074-narrow-columns.md.
package final class RowStore {
    package let types: [DataType]
    /// The number of rows.
    package internal(set) var count = 0
    /// One past the highest number ever used.
    package internal(set) var rowEnd: Int32 = 0
    var capacity = 0
    var columns: [Storage]
    var free: [Int32] = []
    /// The columns with a heap. A removal must look at these, and at wide numbers if `hasWides` was ever set.
    private let heapColumns: [Int]
    var hasWides = false
    /// Set while rows move to other workers, so that heaps are not compacted. See
    /// ``StateTable/prepareMove(isLeaving:)``.
    var isLeaving: Bool = false

    /// One column: the values by row number, a byte per row that says whether it is a value, and a heap for types of no
    /// fixed size.
    struct Storage {
        let type: DataType
        var stride: Int
        var values: UnsafeMutableRawPointer
        var valid: UnsafeMutablePointer<UInt8>
        var heap: UnsafeMutablePointer<UInt8>
        var heapCapacity = 0
        var heapUsed = 0
        var heapDead = 0
        /// The length of the longest value so far that has no code.
        var longest: Int = 0
        /// The column's dictionary. It is used from the first row on, until a text gets no code.
        var codes: TextCodes?
        /// The texts that had codes lie at the heap's start. They stay, because many rows may have each.
        var heapShared: Int = 0
        /// For each length, where the heap has a gap of just that size; −1 for none. A gap begins with the place of the
        /// next one. So rows that are replaced by similar ones do not let the heap grow. A small heap has no such list.
        var gaps: UnsafeMutablePointer<Int>?
        /// Whether a NULL was ever stored. Until then, `valid` is neither written nor read.
        var mayHaveNulls = false
        /// The rows with a wide number, each of which has its own block.
        var wides: Set<Int32> = []

        @inline(__always)
        func isNull(_ number: Int32) -> Bool { mayHaveNulls && valid[Int(number)] == 0 }

        /// For a numeric column, whether all its values so far are kept as ``ShortDecimal``.
        var isShort: Bool { stride <= MemoryLayout<ShortDecimal>.stride }

        /// For a column of words, whether all its values so far are kept in 32 bits.
        var isHalved: Bool { stride == 4 }

        /// For a column with a heap, whether all its values so far have ``codes``.
        var isCoded: Bool { stride == 1 }

        /// A 64-bit integer, or the bits of a ``ShortDecimal``.
        @inline(__always)
        func word(_ number: Int32) -> Int64 {
            isHalved
                ? Int64(values.assumingMemoryBound(to: Int32.self)[Int(number)])
                : values.assumingMemoryBound(to: Int64.self)[Int(number)]
        }

        @inline(__always)
        func decimal(_ number: Int32) -> Decimal {
            isShort ? ShortDecimal(bits: word(number)).value : values.assumingMemoryBound(to: Decimal.self)[Int(number)]
        }

        @inline(__always)
        func place(_ number: Int32) -> TextLocation {
            guard let codes else { return values.assumingMemoryBound(to: TextLocation.self)[Int(number)] }
            return codes.places[Int(values.assumingMemoryBound(to: UInt8.self)[Int(number)])]
        }
    }

    /// A numeric of up to 17 digits in one word: the mantissa, and the scale in the lowest six bits.
    private struct ShortDecimal: BitwiseCopyable {
        let bits: Int64

        init(bits: Int64) { self.bits = bits }

        /// Packs a number into 64 bits. The result is meaningless for a number that does not fit.
        @inline(__always)
        init(_ value: Decimal) { bits = Int64(truncatingIfNeeded: value.mantissa) &<< 6 | Int64(value.scale & 0x3F) }

        @inline(__always)
        var value: Decimal { Decimal(mantissa: Int128(bits >> 6), scale: Int32(truncatingIfNeeded: bits & 0x3F)) }
    }

    private static var gapLengths: Range<Int> { 8..<2_048 }
    private static var gapsHeapMin: Int { 1 << 20 }

    package init(types: [DataType]) {
        self.types = types
        heapColumns = types.indices.filter { types[$0].storage == .bytes }
        columns = types.map { type in
            let stride: Int =
                switch type.storage {
                case .bytes: 1
                case .decimal, .int64: 4
                default: type.storage.stride
                }
            return Storage(
                type: type, stride: stride,
                values: StateMemory.growRaw(nil, from: 0, to: 1), valid: StateMemory.allocate(1),
                heap: StateMemory.allocate(1))
        }
    }

    deinit {
        for column in columns {
            for number in column.wides { Self.freeWide(column, number) }
            StateMemory.freeRaw(column.values, bytes: capacity * column.stride)
            StateMemory.free(column.valid, count: capacity)
            StateMemory.free(column.heap, count: column.heapCapacity)
            column.gaps?.deallocate()
            column.codes?.free()
        }
    }

    package var byteCount: Int {
        columns.reduce(0) { (sum: Int, column: Storage) -> Int in
            let codes: Int = column.codes == nil ? 0 : TextCodes.byteCount
            let values: Int = StateMemory.bytes(used: Int(rowEnd), of: capacity, stride: column.stride)
            let valid: Int = column.mayHaveNulls ? Int(rowEnd) : 0
            return sum + values + valid + StateMemory.bytes(used: column.heapUsed, of: column.heapCapacity) + codes
        }
    }

    private func reserve(_ rows: Int) {
        guard rows > capacity else { return }
        let newCapacity = max(rows, capacity * 2, 64)
        for index in columns.indices {
            columns[index].values = StateMemory.growRaw(
                columns[index].values, from: capacity * columns[index].stride, to: newCapacity * columns[index].stride)
            columns[index].valid = StateMemory.grow(columns[index].valid, from: capacity, to: newCapacity)
        }
        capacity = newCapacity
    }

    /// Stores rows of a batch and writes their numbers.
    package func insert(_ batch: [Column], rows: UnsafeBufferPointer<Int32>, numbers: UnsafeMutablePointer<Int32>) {
        reserve(Int(rowEnd) + max(rows.count - free.count, 0))
        for index in 0..<rows.count {
            if let reused = free.popLast() {
                numbers[index] = reused
            } else {
                numbers[index] = rowEnd
                rowEnd += 1
            }
        }
        count += rows.count
        WorkCount.add(rows.count)
        for (index, column) in batch.enumerated() {
            let valid = columns[index].valid
            if column.validity != nil, !columns[index].mayHaveNulls {
                columns[index].mayHaveNulls = true
                valid.update(repeating: 1, count: Int(rowEnd))
            }
            if columns[index].mayHaveNulls {
                for position in 0..<rows.count {
                    valid[Int(numbers[position])] = column.isNull(Int(rows[position])) ? 0 : 1
                }
            }
            switch columns[index].type.storage {
            case .uint8: store(index, column, rows, numbers, UInt8.self)
            case .int16: store(index, column, rows, numbers, Int16.self)
            case .int32: store(index, column, rows, numbers, Int32.self)
            case .int64:
                column.withValues(as: Int64.self) { source in storeWords(index, column, rows, numbers) { source[$0] } }
            case .float32: store(index, column, rows, numbers, Float.self)
            case .float64: store(index, column, rows, numbers, Double.self)
            case .decimal:
                if columns[index].isShort, storeShort(index, column, rows, numbers) { break }
                store(index, column, rows, numbers, Decimal.self)
                if column.wides != nil { keepWides(index, numbers, rows.count) }
            case .interval: store(index, column, rows, numbers, Interval.self)
            case .uuid: store(index, column, rows, numbers, UUIDValue.self)
            case .bytes:
                if columns[index].isCoded, storeCodes(index, column, rows, numbers) { break }
                storeText(index, column, rows, numbers)
            }
        }
    }

    private func store<Value: FixedWidthValue>(
        _ index: Int, _ column: Column, _ rows: UnsafeBufferPointer<Int32>, _ numbers: UnsafeMutablePointer<Int32>,
        _: Value.Type
    ) {
        let target = columns[index].values.assumingMemoryBound(to: Value.self)
        column.withValues(as: Value.self) { source in
            for position in 0..<rows.count { target[Int(numbers[position])] = source[Int(rows[position])] }
        }
    }

    /// Gives all rows of a column a larger form.
    @inline(__always)
    private func widen<Value: BitwiseCopyable>(_ index: Int, _ value: (Storage, Int32) -> Value) {
        let (old, wide): (Storage, UnsafeMutablePointer<Value>) = (columns[index], StateMemory.allocate(capacity))
        for number in 0..<rowEnd { wide[Int(number)] = value(old, number) }
        StateMemory.freeRaw(old.values, bytes: capacity * old.stride)
        (columns[index].values, columns[index].stride) = (UnsafeMutableRawPointer(wide), MemoryLayout<Value>.stride)
    }

    @inline(__always)
    private func storeWords(
        _ index: Int, _ column: Column, _ rows: UnsafeBufferPointer<Int32>, _ numbers: UnsafeMutablePointer<Int32>,
        _ word: (_ row: Int) -> Int64
    ) {
        if columns[index].isHalved {
            let halves: UnsafeMutablePointer<Int32> = columns[index].values.assumingMemoryBound(to: Int32.self)
            var fits: Bool = true
            for position in 0..<rows.count {
                let value: Int64 = word(Int(rows[position]))
                halves[Int(numbers[position])] = Int32(truncatingIfNeeded: value)
                if Int64(Int32(truncatingIfNeeded: value)) != value {
                    fits = fits && column.isNull(Int(rows[position]))
                }
            }
            if fits { return }
            widen(index) { $0.word($1) }
        }
        let words: UnsafeMutablePointer<Int64> = columns[index].values.assumingMemoryBound(to: Int64.self)
        for position in 0..<rows.count { words[Int(numbers[position])] = word(Int(rows[position])) }
    }

    /// Stores numerics in their short form. If one does not fit, it widens the whole column and returns false.
    private func storeShort(
        _ index: Int, _ column: Column, _ rows: UnsafeBufferPointer<Int32>, _ numbers: UnsafeMutablePointer<Int32>
    ) -> Bool {
        var fits: Bool = true
        column.withValues(as: Decimal.self) { source in
            storeWords(index, column, rows, numbers) { row in
                let short: ShortDecimal = ShortDecimal(source[row])
                if short.value.mantissa == source[row].mantissa, short.value.scale == source[row].scale {
                    return short.bits
                }
                fits = fits && column.isNull(row)
                return 0
            }
        }
        if !fits { widen(index) { $0.decimal($1) } }
        return fits
    }

    /// Stores texts as dictionary codes. If a text gets no code, it widens the whole column and returns false.
    private func storeCodes(
        _ index: Int, _ column: Column, _ rows: UnsafeBufferPointer<Int32>, _ numbers: UnsafeMutablePointer<Int32>
    ) -> Bool {
        let fits: Bool = column.withText { offsets, source in
            var (codes, used): (TextCodes, Int) = (columns[index].codes ?? TextCodes(), columns[index].heapUsed)
            defer { (columns[index].codes, columns[index].heapUsed, columns[index].heapShared) = (codes, used, used) }
            reserveHeap(index, min(Int(offsets[column.count]), TextCodes.heapBytesMax - used))
            let (heap, target) = (columns[index].heap, columns[index].values.assumingMemoryBound(to: UInt8.self))
            for position in 0..<rows.count {
                let (start, end): (Int, Int) = (
                    Int(offsets[Int(rows[position])]), Int(offsets[Int(rows[position]) + 1])
                )
                guard let code: UInt8 = codes.code(of: source + start, end &- start, heap, used: &used) else {
                    return false
                }
                target[Int(numbers[position])] = code
            }
            return true
        }
        if fits { return true }
        widen(index) { $0.place($1) }
        columns[index].codes.take()?.free()
        return false
    }

    /// Gives the wide numbers of newly stored rows their own blocks.
    private func keepWides(_ index: Int, _ numbers: UnsafeMutablePointer<Int32>, _ count: Int) {
        let values = columns[index].values.assumingMemoryBound(to: Decimal.self)
        for number in UnsafeBufferPointer(start: numbers, count: count) where values[Int(number)].isWide {
            guard !columns[index].isNull(number) else {
                values[Int(number)] = Decimal(0)
                continue
            }
            let block = values[Int(number)].block
            let copy = UnsafeMutableRawPointer.allocate(byteCount: block.count, alignment: 16)
            copy.copyMemory(from: block.baseAddress.unsafelyUnwrapped, byteCount: block.count)
            values[Int(number)] = Decimal(wideAt: copy)
            columns[index].wides.insert(number)
            hasWides = true
        }
    }

    private static func freeWide(_ column: Storage, _ number: Int32) {
        let values = column.values.assumingMemoryBound(to: Decimal.self)
        UnsafeMutableRawPointer(mutating: values[Int(number)].block.baseAddress)?.deallocate()
        values[Int(number)] = Decimal(0)
    }

    private func storeText(
        _ index: Int, _ column: Column, _ rows: UnsafeBufferPointer<Int32>, _ numbers: UnsafeMutablePointer<Int32>
    ) {
        column.withText { offsets, source in
            var needed = 0
            var longest: Int = columns[index].longest
            for row in rows {
                let length = Int(offsets[Int(row) + 1] - offsets[Int(row)])
                needed += length
                longest = max(longest, length)
            }
            columns[index].longest = longest
            reserveHeap(index, needed)
            let places = columns[index].values.assumingMemoryBound(to: TextLocation.self)
            let heap = columns[index].heap
            var used = columns[index].heapUsed
            let gaps: UnsafeMutablePointer<Int>? = columns[index].gaps
            for position in 0..<rows.count {
                let row = Int(rows[position])
                let start = Int(offsets[row])
                let length = Int(offsets[row + 1]) - start
                var offset: Int = used
                if let gaps, Self.gapLengths.contains(length), gaps[length] >= 0 {
                    offset = gaps[length]
                    gaps[length] = UnsafeRawPointer(heap + offset).loadUnaligned(as: Int.self)
                } else {
                    used += length
                }
                memcpy(heap + offset, source + start, length)
                places[Int(numbers[position])] = TextLocation(offset: offset, length: length)
            }
            columns[index].heapDead -= needed - (used - columns[index].heapUsed)
            columns[index].heapUsed = used
        }
    }

    private func reserveHeap(_ index: Int, _ needed: Int) {
        guard columns[index].heapUsed + needed > columns[index].heapCapacity else { return }
        let newCapacity = max(columns[index].heapUsed + needed, columns[index].heapCapacity * 2, 1024)
        columns[index].heap = StateMemory.grow(
            columns[index].heap, from: columns[index].heapCapacity, to: newCapacity)
        columns[index].heapCapacity = newCapacity
    }

    /// Removes a row and frees its number.
    package func remove(_ number: Int32) {
        free.append(number)
        count -= 1
        if hasWides {
            for index in columns.indices where columns[index].wides.remove(number) != nil {
                Self.freeWide(columns[index], number)
            }
        }
        for index in heapColumns where !columns[index].isCoded {
            let places = columns[index].values.assumingMemoryBound(to: TextLocation.self)
            guard places[Int(number)].offset >= columns[index].heapShared else { continue }
            columns[index].heapDead += places[Int(number)].length
            if columns[index].heapUsed >= Self.gapsHeapMin { keepGap(places[Int(number)], index) }
            places[Int(number)] = TextLocation(offset: 0, length: 0)
            if columns[index].heapDead > max(1 << 16, Int(rowEnd)),
                columns[index].heapDead * 2 > columns[index].heapUsed, !isLeaving
            {
                packHeap(index)
            }
        }
    }

    /// Removes many rows, without waiting for memory at each.
    func remove(all numbers: [Int32]) {
        for (position, number) in numbers.enumerated() {
            for index in heapColumns where position + 16 < numbers.count && !columns[index].isCoded {
                prefetch(column: index, row: numbers[position + 16])
                cache_prefetch(columns[index].heap + columns[index].place(numbers[position + 8]).offset)
            }
            remove(number)
        }
    }

    /// Hints to the CPU's cache that this value will be read soon.
    @inline(__always)
    func prefetch(column index: Int, row number: Int32) {
        cache_prefetch(columns[index].values + Int(number) &* columns[index].stride)
    }

    private func keepGap(_ place: TextLocation, _ index: Int) {
        guard Self.gapLengths.contains(place.length) else { return }
        let gaps: UnsafeMutablePointer<Int> = columns[index].gaps ?? .allocate(capacity: Self.gapLengths.upperBound)
        if columns[index].gaps == nil {
            gaps.initialize(repeating: -1, count: Self.gapLengths.upperBound)
            columns[index].gaps = gaps
        }
        UnsafeMutableRawPointer(columns[index].heap + place.offset).storeBytes(of: gaps[place.length], as: Int.self)
        gaps[place.length] = place.offset
    }

    private func packHeap(_ index: Int) {
        columns[index].gaps.take()?.deallocate()
        let places = columns[index].values.assumingMemoryBound(to: TextLocation.self)
        let live = columns[index].heapUsed - columns[index].heapDead
        let newCapacity = max(live + live / 2, 1024)
        let heap = StateMemory.allocate(newCapacity, of: UInt8.self)
        let shared: Int = columns[index].heapShared
        heap.update(from: columns[index].heap, count: shared)
        var used: Int = shared
        for row in 0..<Int(rowEnd) where places[row].length > 0 && places[row].offset >= shared {
            (heap + used).update(from: columns[index].heap + places[row].offset, count: places[row].length)
            places[row] = TextLocation(offset: used, length: places[row].length)
            used += places[row].length
        }
        StateMemory.free(columns[index].heap, count: columns[index].heapCapacity)
        columns[index].heap = heap
        columns[index].heapCapacity = newCapacity
        columns[index].heapUsed = used
        columns[index].heapDead = 0
    }

    /// The rows with these numbers, as columns.
    package func gather(_ numbers: UnsafeBufferPointer<Int32>) -> [Column] {
        Column.list(columns.count, rows: numbers.count) { gather(column: $0, numbers) }
    }

    package func gather(column index: Int, _ numbers: UnsafeBufferPointer<Int32>) -> Column {
        WorkCount.add(numbers.count)
        let storage = columns[index]
        let allValid = !storage.mayHaveNulls || numbers.allSatisfy { storage.valid[Int($0)] != 0 }
        let validity = allValid ? nil : Validity(count: numbers.count) { storage.valid[Int(numbers[$0])] != 0 }
        switch storage.type.storage {
        case .uint8: return gather(storage, numbers, validity, UInt8.self)
        case .int16: return gather(storage, numbers, validity, Int16.self)
        case .int32: return gather(storage, numbers, validity, Int32.self)
        case .int64:
            return Column(type: storage.type, count: numbers.count, validity: validity) {
                (out: UnsafeMutableBufferPointer<Int64>) in
                for position in 0..<numbers.count { out[position] = storage.word(numbers[position]) }
            }
        case .float32: return gather(storage, numbers, validity, Float.self)
        case .float64: return gather(storage, numbers, validity, Double.self)
        case .decimal where storage.isShort:
            return Column(type: .numeric, count: numbers.count, validity: validity) {
                (out: UnsafeMutableBufferPointer<Decimal>) in
                for position in 0..<numbers.count {
                    out[position] = ShortDecimal(bits: storage.word(numbers[position])).value
                }
            }
        case .decimal:
            let column = gather(storage, numbers, validity, Decimal.self)
            return storage.wides.isEmpty ? column : column.owningWides()
        case .interval: return gather(storage, numbers, validity, Interval.self)
        case .uuid: return gather(storage, numbers, validity, UUIDValue.self)
        case .bytes:
            let offsets = ColumnBuffer(capacity: (numbers.count + 1) * 4)
            let target = offsets.base.assumingMemoryBound(to: UInt32.self)
            var total = 0
            target[0] = 0
            for position in 0..<numbers.count {
                total += storage.place(numbers[position]).length
                target[position + 1] = UInt32(total)
            }
            // A short text is copied as 16 bytes, which needs no call.
            let bytes = ColumnBuffer(capacity: total + 16)
            let (base, heap, lastShort) = (bytes.base, storage.heap, storage.heapCapacity - 16)
            // A scan reads neighbouring rows, which the CPU fetches by itself.
            let isScan: Bool = Int(numbers.last ?? 0) - Int(numbers.first ?? 0) == numbers.count - 1
            let prefetchEnd: Int = isScan || storage.isCoded ? 0 : numbers.count - 12
            for position in 0..<numbers.count {
                if position < prefetchEnd {
                    cache_prefetch(heap + storage.place(numbers[position &+ 12]).offset)
                }
                let place: TextLocation = storage.place(numbers[position])
                if place.length <= 16, place.offset <= lastShort {
                    memcpy(base + Int(target[position]), heap + place.offset, 16)
                } else {
                    memcpy(base + Int(target[position]), heap + place.offset, place.length)
                }
            }
            return Column(type: storage.type, count: numbers.count, validity: validity, values: offsets, bytes: bytes)
        }
    }

    private func gather<Value: FixedWidthValue>(
        _ storage: Storage, _ numbers: UnsafeBufferPointer<Int32>, _ validity: Validity?, _: Value.Type
    ) -> Column {
        let source = storage.values.assumingMemoryBound(to: Value.self)
        return Column(type: storage.type, count: numbers.count, validity: validity) {
            (out: UnsafeMutableBufferPointer<Value>) in
            for position in 0..<numbers.count { out[position] = source[Int(numbers[position])] }
        }
    }

    /// Finds the rows in a range whose values may lie between two values, given as columns of one row. It reads the
    /// values in place. Returns nil if it cannot do that for this type.
    func rows(_ range: Range<Int32>, column index: Int, from low: Column?, through high: Column?) -> [Int32]? {
        let (values, valid) = (columns[index].values, columns[index].mayHaveNulls ? columns[index].valid : nil)
        func ends<Value: FixedWidthValue>(_ number: (Value) -> Int64) -> (low: Int64, high: Int64) {
            (
                low?.withValues(as: Value.self) { number($0[0]) } ?? .min,
                high?.withValues(as: Value.self) { number($0[0]) } ?? .max
            )
        }
        switch columns[index].type.storage {
        case .int32:
            let (from, through): (Int64, Int64) = ends { (value: Int32) in Int64(value) }
            let (least, most): (Int32, Int32) = (Int32(clamping: from), Int32(clamping: through))
            return Self.select(range, values, valid) { (value: Int32) in
                (value < least ? 0 : 1) & (value > most ? 0 : 1)
            }
        case .int64:
            let (least, most): (Int64, Int64) = ends { (value: Int64) in value }
            let width: UInt64 = UInt64(bitPattern: most &- least)
            return selectWords(range, index, valid) { (value: Int64) in
                UInt64(bitPattern: value &- least) <= width ? 1 : 0
            }
        case .decimal where columns[index].isShort:
            let bounds: [Decimal] = [low, high].compactMap { $0?.withValues(as: Decimal.self) { $0[0] } }
            guard let scale: Int32 = bounds.first?.scale,
                bounds.allSatisfy({ $0.isNarrow && $0.scale == scale && Int64(exactly: $0.mantissa) != nil })
            else { return nil }
            let (least, most): (Int64, Int64) = ends { (value: Decimal) in Int64(value.mantissa) }
            let (width, own): (UInt64, Int64) = (UInt64(bitPattern: most &- least), Int64(scale))
            // These are the bits of a ShortDecimal. A value with another scale cannot be ruled out.
            return selectWords(range, index, valid) { (bits: Int64) in
                (UInt64(bitPattern: bits >> 6 &- least) <= width ? 1 : 0) | (bits & 0x3F != own ? 1 : 0)
            }
        default: return nil
        }
    }

    @inline(__always)
    private func selectWords(
        _ range: Range<Int32>, _ index: Int, _ valid: UnsafeMutablePointer<UInt8>?, _ isKept: (Int64) -> UInt32
    ) -> [Int32] {
        guard columns[index].isHalved else { return Self.select(range, columns[index].values, valid, isKept) }
        return Self.select(range, columns[index].values, valid) { (half: Int32) in isKept(Int64(half)) }
    }

    /// The rows that are NULL, or for whose value `isKept` gives 1.
    @inline(__always)
    private static func select<Value: BitwiseCopyable>(
        _ range: Range<Int32>, _ memory: UnsafeMutableRawPointer, _ valid: UnsafeMutablePointer<UInt8>?,
        _ isKept: (Value) -> UInt32
    ) -> [Int32] {
        let values: UnsafeMutablePointer<Value> = memory.assumingMemoryBound(to: Value.self)
        return [Int32](unsafeUninitializedCapacity: range.count) { kept, total in
            var (count, start): (Int, Int) = (0, Int(range.lowerBound))
            while start < Int(range.upperBound) {
                let end: Int = min(start &+ 128, Int(range.upperBound))
                defer { start = end }
                // Most blocks have no such row, and a loop without a store is much quicker.
                var found: UInt32 = 0
                for row in start..<end { found |= isKept(values[row]) }
                if let valid { for row in start..<end { found |= UInt32(valid[row] ^ 1) } }
                guard found != 0 else { continue }
                for row in start..<end {
                    kept[count] = Int32(truncatingIfNeeded: row)
                    count &+= Int(isKept(values[row]) | UInt32((valid?[row] ?? 1) ^ 1))
                }
            }
            total = count
        }
    }

    /// Measures a row's texts as ``Delta/textBytes(at:)`` does.
    func textBytes(of number: Int32) -> Int { heapColumns.reduce(0) { $0 + columns[$1].place(number).length } }

    /// Returns the total size of the texts that these rows have in one column.
    func textBytes(column index: Int, of numbers: [Int32]) -> Int {
        types[index].storage == .bytes ? numbers.reduce(0) { $0 + columns[index].place($1).length } : 0
    }

    /// An estimate of the greatest ``textBytes(of:)`` of any row.
    var longestText: Int { heapColumns.reduce(0) { $0 + columns[$1].longest } }

    package func isNull(column index: Int, row number: Int32) -> Bool { columns[index].isNull(number) }

    /// A timestamp of a row; for NULL the largest one, which never expires.
    package func timestamp(column index: Int, row number: Int32) -> Int64 {
        guard !columns[index].isNull(number) else { return .max }
        return columns[index].type == .date
            ? Timestamp.midnight(of: load(columns[index], number, Int32.self)) : columns[index].word(number)
    }

    /// A value of a column of booleans, integers or times. nil for NULL.
    @inline(__always)
    func integer(column index: Int, row number: Int32) -> Int64? {
        guard !columns[index].isNull(number) else { return nil }
        switch columns[index].type.storage {
        case .uint8: return Int64(load(columns[index], number, UInt8.self))
        case .int16: return Int64(load(columns[index], number, Int16.self))
        case .int32: return Int64(load(columns[index], number, Int32.self))
        default: return columns[index].word(number)
        }
    }

    /// Compares two rows' values in a column by SQL's order; NULL comes last.
    package func compare(column index: Int, _ a: Int32, _ b: Int32) -> Int {
        compare(columns[index], a, columns[index], b)
    }

    /// Compares a row's value with that of a row in another store, in a column of the same type.
    func compare(column index: Int, _ a: Int32, with other: RowStore, column: Int, _ b: Int32) -> Int {
        compare(columns[index], a, other.columns[column], b)
    }

    @inline(__always)
    private func compare(_ first: Storage, _ a: Int32, _ second: Storage, _ b: Int32) -> Int {
        let (aValid, bValid) = (!first.isNull(a), !second.isNull(b))
        if !aValid || !bValid { return aValid == bValid ? 0 : aValid ? -1 : 1 }
        switch first.type.storage {
        case .uint8: return order(load(first, a, UInt8.self), load(second, b, UInt8.self))
        case .int16: return order(load(first, a, Int16.self), load(second, b, Int16.self))
        case .int32: return order(load(first, a, Int32.self), load(second, b, Int32.self))
        case .int64: return order(first.word(a), second.word(b))
        case .float32: return RowOrder.compare(load(first, a, Float.self), load(second, b, Float.self))
        case .float64: return RowOrder.compare(load(first, a, Double.self), load(second, b, Double.self))
        case .decimal: return Decimal.compare(first.decimal(a), second.decimal(b))
        case .interval: return RowOrder.compare(load(first, a, Interval.self), load(second, b, Interval.self))
        case .uuid: return order(load(first, a, UUIDValue.self), load(second, b, UUIDValue.self))
        case .bytes:
            guard first.type == .text || first.type == .bytea else {
                return ValueBytes.compare(first.type, raw(first, a), raw(second, b))
            }
            let (x, y) = (first.place(a), second.place(b))
            let result = memcmp(first.heap + x.offset, second.heap + y.offset, min(x.length, y.length))
            return result != 0 ? (result < 0 ? -1 : 1) : (x.length - y.length).signum()
        }
    }

    /// Compares the encodings of values that SQL calls equal but prints differently.
    package func compareEncoding(column index: Int, _ a: Int32, _ b: Int32) -> Int {
        let storage = columns[index]
        guard !storage.isNull(a), !storage.isNull(b) else { return 0 }
        guard storage.type.hasSeveralEncodings else { return 0 }
        if storage.type == .numeric {
            return withUnsafeBytes(of: storage.decimal(a)) { x in
                withUnsafeBytes(of: storage.decimal(b)) { ValueBytes.compareEncodings(.numeric, x, $0) }
            }
        }
        return ValueBytes.compareEncodings(storage.type, raw(storage, a), raw(storage, b))
    }

    /// Whether two rows have the same value in a column, in the same encoding.
    func isSame(column index: Int, _ a: Int32, _ b: Int32) -> Bool {
        guard columns[index].type.storage == .bytes, !columns[index].isNull(a), !columns[index].isNull(b) else {
            return compare(column: index, a, b) == 0 && compareEncoding(column: index, a, b) == 0
        }
        let x = columns[index].place(a)
        let y = columns[index].place(b)
        return x.length == y.length
            && memcmp(columns[index].heap + x.offset, columns[index].heap + y.offset, x.length) == 0
    }

    /// Compares two rows by the sort keys alone.
    func compare(by keys: [SortKey], _ a: Int32, _ b: Int32) -> Int {
        for key in keys {
            let (aNull, bNull) = (isNull(column: key.column, row: a), isNull(column: key.column, row: b))
            if aNull || bNull {
                if aNull != bNull { return aNull == key.nullsFirst ? -1 : 1 }
                continue
            }
            let result = compare(column: key.column, a, b)
            if result != 0 { return key.descending ? -result : result }
        }
        return 0
    }

    /// Compares whole rows, by the columns from left to right and then by what they print. Only identical rows are
    /// equal.
    func compareWhole(_ a: Int32, _ b: Int32, columns: Range<Int>? = nil) -> Int {
        let columns = columns ?? types.indices
        for column in columns {
            let result = compare(column: column, a, b)
            if result != 0 { return result }
        }
        for column in columns {
            let result = compareEncoding(column: column, a, b)
            if result != 0 { return result }
        }
        return 0
    }

    /// The bytes of a value that is neither a numeric nor a 64-bit integer.
    private func raw(_ storage: Storage, _ number: Int32) -> UnsafeRawBufferPointer {
        guard storage.type.storage == .bytes else {
            return UnsafeRawBufferPointer(
                start: storage.values + Int(number) * storage.stride, count: storage.type.storage.size)
        }
        let place = storage.place(number)
        return UnsafeRawBufferPointer(start: storage.heap + place.offset, count: place.length)
    }

    @inline(__always)
    private func load<Value: BitwiseCopyable>(_ storage: Storage, _ number: Int32, _: Value.Type) -> Value {
        storage.values.load(fromByteOffset: Int(number) * MemoryLayout<Value>.stride, as: Value.self)
    }

    @inline(__always)
    private func order<Value: Comparable>(_ x: Value, _ y: Value) -> Int { x < y ? -1 : x > y ? 1 : 0 }
}
