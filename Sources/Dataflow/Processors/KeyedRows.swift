/// A ``KeyedProcessor``, a user's stream function with a state for each key, must see each key's rows in the order of
/// their times, however they have arrived. This type prepares the rows that are due for ``ProcessOperator``: it groups
/// them by key, and sorts each key's rows by time and then by the order for ties.
struct KeyedRows {
    struct Item {
        var time: Int64
        var row: Int32
    }

    /// A key, and the range of ``items`` that it has yet to process.
    struct Group {
        var slot: Int32
        var next: Int32 = 0
        var end: Int32 = 0
        /// The time of the key's last output row, and the number of that row among the output rows of the same time.
        var lastTime: Int64 = .min
        var lastNumber: Int64 = 0
    }

    /// The rows as they came. Only the time and the columns that are read have values.
    let columns: [Column]
    private(set) var items: [Item] = []
    var groups: [Group] = []

    /// - Parameters:
    ///   - places: scratch space with an element for each key slot. All elements are −1 before and after the call.
    ///   - until: keys with timers up to this time get a group, even without rows.
    init(
        _ parts: [Delta], _ spec: OperatorKind.Process, types: [DataType], _ states: KeyStates,
        places: inout [Int32], until: Int64
    ) {
        let read: Set<Int> = Set(spec.arguments + spec.tieBy.map(\.column) + [spec.time])
        columns = types.indices.map { column in
            parts.isEmpty || !read.contains(column)
                ? Column(nulls: 0, of: types[column]) : Column.concatenating(parts.map { $0.columns[column] })
        }
        var slots: [Int32] = Array(repeating: 0, count: columns[spec.time].count)
        slots.withUnsafeMutableBufferPointer { slots in
            guard var next: UnsafeMutablePointer<Int32> = slots.baseAddress else { return }
            for part in parts {
                states.find(spec.partitionBy.map { part.columns[$0] }, count: part.count, next)
                next += part.count
            }
        }
        places.append(contentsOf: repeatElement(-1, count: max(0, Int(states.keys.slotEnd) - places.count)))
        var found: [Group] = []
        for row in slots.indices {
            let slot: Int = Int(slots[row])
            if places[slot] < 0 {
                places[slot] = Int32(truncatingIfNeeded: found.count)
                found.append(Group(slot: slots[row]))
            }
            slots[row] = places[slot]
            found[Int(slots[row])].end &+= 1
        }
        for slot in states.due(through: until) where places[Int(slot)] < 0 { found.append(Group(slot: slot)) }
        for group in found { places[Int(group.slot)] = -1 }
        items = Self.items(times: columns[spec.time], of: slots, &found)
        groups = found
        sort(TieOrder(spec.tieBy, columns))
    }

    /// Puts the rows of each group together. On entry, each group's `end` is the number of its rows.
    private static func items(times: Column, of places: [Int32], _ groups: inout [Group]) -> [Item] {
        var ends: [Int32] = Array(repeating: 0, count: groups.count)
        var total: Int32 = 0
        for place in groups.indices {
            (groups[place].next, ends[place]) = (total, total)
            total += groups[place].end
            groups[place].end = total
        }
        return Array(unsafeUninitializedCapacity: places.count) { items, count in
            times.withValues(as: Int64.self) { times in
                for row in places.indices {
                    items[Int(ends[Int(places[row])])] = Item(time: times[row], row: Int32(truncatingIfNeeded: row))
                    ends[Int(places[row])] &+= 1
                }
            }
            count = places.count
        }
    }

    private mutating func sort(_ ties: TieOrder) {
        let groups: [Group] = groups
        items.withUnsafeMutableBufferPointer { items in
            for group in groups where group.end - group.next > 1 {
                var own: UnsafeMutableBufferPointer<Item> = UnsafeMutableBufferPointer(
                    rebasing: items[Int(group.next)..<Int(group.end)])
                own.sort { $0.time != $1.time ? $0.time < $1.time : ties.precedes(Int($0.row), Int($1.row)) }
            }
        }
    }
}

/// Compares rows by sort keys. Leading keys that are ascending integers or times without NULLs, such as those for the
/// order of arrival, are read directly from their columns.
private final class TieOrder {
    private struct Plain {
        let values: UnsafeRawPointer
        let isWide: Bool

        subscript(row: Int) -> Int64 {
            isWide
                ? values.load(fromByteOffset: row &* 8, as: Int64.self)
                : Int64(values.load(fromByteOffset: row &* 4, as: Int32.self))
        }
    }

    private let columns: [Column]
    /// The leading keys that can be read directly.
    private let plain: [Plain]
    private let others: [SortKey]

    init(_ keys: [SortKey], _ columns: [Column]) {
        self.columns = columns
        plain = keys.prefix { key in
            let column: Column = columns[key.column]
            return !key.descending && column.validity == nil && [.int32, .int64].contains(column.type.storage)
        }.map { Plain(values: columns[$0.column].values.base, isWide: columns[$0.column].type.storage == .int64) }
        others = Array(keys.dropFirst(plain.count))
    }

    func precedes(_ first: Int, _ second: Int) -> Bool {
        for key in plain where key[first] != key[second] { return key[first] < key[second] }
        for key in others {
            let column: Column = columns[key.column]
            let (lacksFirst, lacksSecond): (Bool, Bool) = (column.isNull(first), column.isNull(second))
            if lacksFirst != lacksSecond { return lacksFirst == key.nullsFirst }
            let order: Int = lacksFirst ? 0 : RowOrder.compareValues(column, first, column, second)
            if order != 0 { return key.descending == (order > 0) }
        }
        return false
    }
}
