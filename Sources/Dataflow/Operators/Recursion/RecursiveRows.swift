/// Stores the rows of a `WITH RECURSIVE`. Each row has a level in an extra `bigint` column at its end, and is derived
/// only from rows of lower levels. So rows that form a cycle cannot keep each other alive after their origin is
/// retracted.
protocol RecursiveRows: AnyObject {
    /// Takes derived rows, each with the level of the row that it follows from. That level is 0 for the initial rows.
    func derive(_ rows: Delta)
    /// Returns the next changes to feed to the recursive step, or nil when there are none. By then, `emit` has received
    /// all changes of the result.
    func next(_ emit: (Delta) -> Void) -> [Delta]?

    var tables: [StateTable] { get }
    var count: Int { get }
    var byteCount: Int { get }
}

/// The rows of a recursion with UNION ALL. No rows are kept between epochs, and changes are processed level by level.
final class LevelledRows: RecursiveRows {
    private let types: [DataType]
    private var waiting: [Int64: [Delta]] = [:]
    private var levels = TimeHeap()
    private(set) var byteCount: Int = 0

    init(types: [DataType]) { self.types = types }

    func derive(_ rows: Delta) {
        let plain = Delta(columns: rows.columns.dropLast(), weights: rows.weights, count: rows.count)
        rows.columns[types.count].withValues(as: Int64.self) { own in
            var rest: ArraySlice<Int32> = RowPrefilter.all(0..<Int32(rows.count)).sorted {
                own[Int($0)] < own[Int($1)]
            }[
                ...]
            while let level: Int64 = rest.first.map({ own[Int($0)] }) {
                let part: Delta = rest.prefix { own[Int($0)] == level }.withUnsafeBufferPointer {
                    $0.count == rows.count ? plain : plain.gather($0)
                }
                rest.removeFirst(part.count)
                if waiting[level] == nil { levels.push(0, at: level) }
                waiting[level, default: []].append(part)
                byteCount += part.byteCount
            }
        }
    }

    func next(_ emit: (Delta) -> Void) -> [Delta]? {
        guard let level: Int64 = levels.pop(through: .max)?.time,
            var parts: [Delta] = waiting.removeValue(forKey: level)
        else { return nil }
        byteCount -= parts.reduce(0) { $0 + $1.byteCount }
        if parts.count > 1 || parts[0].count > 1 { parts = Consolidation.consolidate(parts, types: types) }
        return parts.filter { $0.count > 1 || $0.weight(at: 0) != 0 }.map { rows in
            emit(rows)
            let own: Column = .repeating(.bigint(level + 1), type: .bigint, count: rows.count)
            return Delta(columns: rows.columns + [own], weights: rows.weights, count: rows.count)
        }
    }

    var tables: [StateTable] { [] }
    var count: Int { 0 }
}

/// The rows of a recursion with UNION. A row stays while it follows from a row of a lower level, and is removed
/// otherwise. Once no more rows are removed, the removed rows that still follow from any row come back, at a level
/// above all such rows.
final class RankedRows: RecursiveRows {
    private struct Entry {
        /// 0 while the step does not have the row.
        var level: Int64 = 0
        /// The number of ways in which the row follows from rows of lower levels. `all` counts the ways from any rows.
        var lower: Int64 = 0
        var all: Int64 = 0
        /// The row is derived from no row above this level.
        var highest: Int64 = 0
        var isShown: Bool = false
        var isTouched: Bool = false
    }

    private let keys: KeyTable
    private let encoded = EncodedKeys()
    private var entries = StateArray<Entry>()
    /// The slots whose rows may have to be removed or added. Some are listed twice.
    private var going: [Int32] = []
    private var coming: [Int32] = []
    private var touched: [Int32] = []

    init(types: [DataType]) { keys = KeyTable(encoder: KeyEncoder(types: types, equality: .exact)) }

    private func slots(of rows: Delta) -> [Int32] {
        var slots = [Int32](repeating: 0, count: rows.count)
        keys.encoder.encode(Array(rows.columns.prefix(keys.encoder.types.count)), count: rows.count, into: encoded)
        keys.findOrInsert(encoded, &slots)
        entries.grow(to: Int(keys.slotEnd), with: Entry())
        slots.withUnsafeBufferPointer(keys.noteChanges)
        return slots
    }

    func derive(_ rows: Delta) {
        let slots: [Int32] = slots(of: rows)
        rows.columns[rows.columns.count - 1].withValues(as: Int64.self) { levels in
            for (row, slot) in slots.enumerated() {
                var entry: Entry = entries[Int(slot)]
                entry.all += rows.weight(at: row)
                entry.highest = max(entry.highest, levels[row])
                if levels[row] < entry.level { entry.lower += rows.weight(at: row) }
                if entry.level == 0 { coming.append(slot) } else if entry.lower <= 0 { going.append(slot) }
                if !exchange(&entry.isTouched, with: true) { touched.append(slot) }
                entries[Int(slot)] = entry
            }
        }
    }

    func next(_ emit: (Delta) -> Void) -> [Delta]? {
        var slots: [Int32] = []
        var levels: [Int64] = []
        for slot in exchange(&going, with: []) where entries[Int(slot)].level > 0 && entries[Int(slot)].lower <= 0 {
            slots.append(slot)
            levels.append(exchange(&entries[Int(slot)].level, with: 0))
            coming.append(slot)
        }
        guard slots.isEmpty else { return batches(slots, [levels], weight: -1) }
        for slot in exchange(&coming, with: []) where entries[Int(slot)].level == 0 && entries[Int(slot)].all > 0 {
            entries[Int(slot)].level = entries[Int(slot)].highest + 1
            entries[Int(slot)].lower = entries[Int(slot)].all
            slots.append(slot)
            levels.append(entries[Int(slot)].level)
        }
        guard slots.isEmpty else { return batches(slots, [levels], weight: 1) }
        show(emit)
        return nil
    }

    private func show(_ emit: (Delta) -> Void) {
        let changed: [Int32] = touched.filter { entries[Int($0)].isShown != (entries[Int($0)].level > 0) }
        Consolidation.batches(of: changed, keys) { entries[Int($0)].isShown ? -1 : 1 }.forEach(emit)
        for slot in exchange(&touched, with: []) {
            entries[Int(slot)].isShown = true
            entries[Int(slot)].isTouched = false
            guard entries[Int(slot)].level == 0 else { continue }
            entries[Int(slot)] = Entry()
            keys.remove(slot)
        }
    }

    /// The rows of these slots, with further columns.
    private func batches(_ slots: [Int32], _ numbers: [[Int64]], weight: Int64) -> [Delta] {
        var start: Int = 0
        return Consolidation.batches(of: slots, keys) { _ in weight }.map { rows in
            defer { start += rows.count }
            let more: [Column] = numbers.map { Column.bigints(Array($0[start..<start + rows.count])) }
            return Delta(columns: rows.columns + more, weights: rows.weights, count: rows.count)
        }
    }

    var tables: [StateTable] {
        let types: [DataType] = keys.encoder.types
        let table = StateTable(
            keys: keys, key: Array(types.indices), types: types + repeatElement(.bigint, count: 4),
            write: { [self] slots, body in
                let own: [Entry] = slots.map { entries[Int($0)] }
                let numbers: [[Int64]] = [own.map(\.level), own.map(\.lower), own.map(\.all), own.map(\.highest)]
                for rows in batches(Array(slots), numbers, weight: 1) { body(0, rows) }
            },
            read: { [self] rows, _ in
                let numbers: [[Int64]] = rows.columns.suffix(4).map { $0.withValues(as: Int64.self) { Array($0) } }
                for (row, slot) in slots(of: rows).enumerated() {
                    entries[Int(slot)] = Entry(
                        level: numbers[0][row], lower: numbers[1][row], all: numbers[2][row], highest: numbers[3][row],
                        isShown: true)
                }
            })
        return [table]
    }

    var count: Int { keys.count }
    var byteCount: Int { keys.byteCount + entries.byteCount }
}
