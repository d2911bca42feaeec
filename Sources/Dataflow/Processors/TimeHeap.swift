/// A binary min-heap of numbers, such as row numbers or key slots, each with a time. Operators use it to find the
/// timers or waiting rows that are due first.
struct TimeHeap {
    struct Item {
        var time: Int64
        var number: Int32
    }

    private(set) var items: ContiguousArray<Item> = []

    var byteCount: Int { items.capacity * MemoryLayout<Item>.stride }

    mutating func push(_ number: Int32, at time: Int64) {
        var place: Int = items.count
        items.append(Item(time: time, number: number))
        while place > 0, time < items[(place - 1) / 2].time {
            items[place] = items[(place - 1) / 2]
            place = (place - 1) / 2
        }
        items[place] = Item(time: time, number: number)
    }

    /// Removes the first item, unless it is later than `limit`.
    mutating func pop(through limit: Int64) -> Item? {
        guard let first: Item = items.first, first.time <= limit else { return nil }
        let last: Item = items.removeLast()
        guard !items.isEmpty else { return first }
        items.withUnsafeMutableBufferPointer { items in
            var (place, child): (Int, Int) = (0, 1)
            while child < items.count {
                if child + 1 < items.count, items[child + 1].time < items[child].time { child += 1 }
                guard items[child].time < last.time else { break }
                items[place] = items[child]
                (place, child) = (child, 2 * child + 1)
            }
            items[place] = last
        }
        return first
    }
}
