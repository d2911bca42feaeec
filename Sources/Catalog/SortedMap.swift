internal import Synchronization

/// A map that is sorted by its keys, and cheap to copy and change. The catalog uses it because copies of the catalog
/// are changed all the time. Copies share the map's pages, so a change copies only one page and the list of pages.
package struct SortedMap<Key: Comparable & Sendable, Value: Sendable>: Sendable {
    private struct Page: Sendable {
        var keys: [Key]
        var values: [Value]
    }

    /// The values of one version of the map, once somebody has asked for all of them.
    private final class List: Sendable {
        let values: Mutex<[Value]?> = Mutex(nil)
    }

    private static var pageMax: Int { 128 }

    /// The pages with the entries. No page is empty.
    private var pages: [Page] = []
    private var list: List?
    package private(set) var count: Int = 0

    package init() {}

    package var isEmpty: Bool { pages.isEmpty }

    package var keys: [Key] { pages.flatMap(\.keys) }

    /// All values in the order of their keys. The first call after a change copies all of them.
    package var values: [Value] {
        guard let list else { return [] }
        return list.values.withLock { known in
            let all: [Value] = known ?? pages.flatMap(\.values)
            known = all
            return all
        }
    }

    package subscript(key: Key) -> Value? {
        get {
            let (page, slot): (Int, Int) = position(of: key)
            return has(key, page, slot) ? pages[page].values[slot] : nil
        }
        set {
            let (page, slot): (Int, Int) = position(of: key)
            switch (newValue, has(key, page, slot)) {
            case (let value?, true): pages[page].values[slot] = value
            case (let value?, false): insert(key, value, page, slot)
            case (nil, true): remove(page, slot)
            case (nil, false): return
            }
            list = List()
        }
    }

    /// Visits the keys from `first` on, until `goesOn` returns false.
    func visitKeys(from first: Key, _ goesOn: (Key) -> Bool) {
        var (page, slot): (Int, Int) = position(of: first)
        while page < pages.count {
            guard pages[page].keys[slot...].allSatisfy(goesOn) else { return }
            page += 1
            slot = 0
        }
    }

    private func has(_ key: Key, _ page: Int, _ slot: Int) -> Bool {
        page < pages.count && slot < pages[page].keys.count && pages[page].keys[slot] == key
    }

    /// Where the key is, or belongs.
    private func position(of key: Key) -> (page: Int, slot: Int) {
        guard !pages.isEmpty else { return (0, 0) }
        let page: Int = Self.first(below: pages.count - 1) { key < pages[$0 + 1].keys[0] }
        let keys: [Key] = pages[page].keys
        return (page, Self.first(below: keys.count) { !(keys[$0] < key) })
    }

    /// The first number that passes, or `end`. All later ones must pass, too.
    private static func first(below end: Int, passes: (Int) -> Bool) -> Int {
        var (low, high): (Int, Int) = (0, end)
        while low < high {
            let middle: Int = (low + high) / 2
            if passes(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    private mutating func insert(_ key: Key, _ value: Value, _ page: Int, _ slot: Int) {
        count += 1
        guard !pages.isEmpty else { return pages.append(Page(keys: [key], values: [value])) }
        pages[page].keys.insert(key, at: slot)
        pages[page].values.insert(value, at: slot)
        guard pages[page].keys.count > Self.pageMax else { return }
        let full: Page = pages[page]
        let halves: [Page] = [0..<Self.pageMax / 2, Self.pageMax / 2..<full.keys.count].map {
            Page(keys: Array(full.keys[$0]), values: Array(full.values[$0]))
        }
        pages.replaceSubrange(page...page, with: halves)
    }

    private mutating func remove(_ page: Int, _ slot: Int) {
        count -= 1
        pages[page].keys.remove(at: slot)
        pages[page].values.remove(at: slot)
        if pages[page].keys.isEmpty {
            pages.remove(at: page)
        } else if page > 0, pages[page - 1].keys.count + pages[page].keys.count <= Self.pageMax / 2 {
            let small: Page = pages.remove(at: page)
            pages[page - 1].keys += small.keys
            pages[page - 1].values += small.values
        }
    }
}

extension SortedMap: Sequence {
    package func makeIterator() -> some IteratorProtocol<(key: Key, value: Value)> {
        pages.lazy.flatMap { zip($0.keys, $0.values) }.map { (key: $0.0, value: $0.1) }.makeIterator()
    }
}
