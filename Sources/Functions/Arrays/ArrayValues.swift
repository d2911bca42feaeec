/// Tests whether values occur in a SQL array, for operators such as `@>` and `&&`, which look up every element of one
/// array in another. A linear search for each would take quadratic time. So for many look-ups in a long array, this
/// type sorts the array's values first, and searches by bisection.
struct ArrayValues {
    private let array: ArrayBytes
    /// The indices of the elements, sorted by value. It is nil if a linear search is as fast.
    private let order: [Int]?

    /// With fewer values or look-ups than this, sorting does not pay.
    private static let orderedMin = 32

    init(_ array: ArrayBytes, lookups: Int) {
        self.array = array
        guard array.count >= Self.orderedMin, lookups >= Self.orderedMin else {
            order = nil
            return
        }
        order = (0..<array.count).filter { !array.isNull($0) }.sorted { first, second in
            guard let first = array.raw(first), let second = array.raw(second) else { return false }
            return ValueBytes.compare(array.element, first, second) < 0
        }
    }

    func contains(_ value: UnsafeRawBufferPointer) -> Bool {
        func compare(_ place: Int) -> Int? {
            array.raw(place).map { ValueBytes.compare(array.element, $0, value) }
        }
        guard let order else { return (0..<array.count).contains { compare($0) == 0 } }
        var (low, high) = (0, order.count)
        while low < high {
            let middle = (low + high) / 2
            guard let found = compare(order[middle]), found != 0 else { return true }
            if found < 0 { low = middle + 1 } else { high = middle }
        }
        return false
    }
}
