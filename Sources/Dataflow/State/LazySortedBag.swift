/// An ordered multiset that sorts only once something is removed. Until then it keeps the best element and a list of
/// arrivals. Each call passes the order, and which end of it is the best.
struct LazySortedBag<Element> {
    /// The weight of ``best`` while it is the only arrival. Most bags never have another, so they need no list.
    private var soleWeight: Int64 = 0
    /// While there is no ``bag``: the elements, each with a positive weight. Equal ones may occur more than once.
    private var arrivals: [(element: Element, weight: Int64)] = []
    /// The number of arrivals at which equal ones are merged.
    private var mergedAt = 64
    private var bag: SortedBag<Element>?
    private var best: Element?

    /// Adds to the weight of the only element, if it `isMeant` and stays. Returns false otherwise.
    @inline(__always)
    mutating func addToSole(weight: Int64, if isMeant: (Element) -> Bool) -> Bool {
        guard soleWeight != 0, soleWeight + weight > 0, best.map(isMeant) == true else { return false }
        soleWeight += weight
        return true
    }

    /// Adds to an element's weight. Returns how much the total `size` of the elements kept has changed.
    mutating func add(
        _ element: Element, weight: Int64, isBetter: (Element, Element) -> Bool, order: (Element, Element) -> Int,
        size: (Element) -> Int
    ) -> Int {
        if addToSole(weight: weight, if: { order($0, element) == 0 }) { return 0 }
        if weight > 0, bag == nil {
            if best == nil {
                (best, soleWeight) = (element, weight)
                return size(element)
            }
            listSole()
            if let best, !isBetter(element, best) {} else { best = element }
            arrivals.append((element, weight))
            guard arrivals.count >= mergedAt else { return size(element) }
            return size(element) - merge(order, size)
        }
        var change = 0
        if bag == nil {
            listSole()
            change -= merge(order, size)
            bag = SortedBag(ascending: arrivals)
            arrivals = []
        }
        switch bag?.add(element, weight: weight, order: order) {
        case .inserted: change += size(element)
        case .removed: change -= size(element)
        case .merged, nil: break
        }
        if bag?.count == 0 { self = Self() }
        return change
    }

    private mutating func listSole() {
        guard soleWeight != 0, let best else { return }
        arrivals.append((best, soleWeight))
        soleWeight = 0
    }

    /// Sorts the arrivals and merges equal ones; returns the size of those dropped.
    private mutating func merge(_ order: (Element, Element) -> Int, _ size: (Element) -> Int) -> Int {
        arrivals.sort { order($0.element, $1.element) < 0 }
        var dropped = 0
        var kept = 0
        for index in arrivals.indices.dropFirst() {
            if order(arrivals[kept].element, arrivals[index].element) == 0 {
                arrivals[kept].weight += arrivals[index].weight
                dropped += size(arrivals[index].element)
            } else {
                kept += 1
                arrivals[kept] = arrivals[index]
            }
        }
        arrivals.removeLast(arrivals.count - min(kept + 1, arrivals.count))
        mergedAt = max(64, 2 * arrivals.count)
        return dropped
    }

    /// The best element; `inBag` finds it in the sorted bag.
    func extreme(_ inBag: (SortedBag<Element>) -> Element?) -> Element? {
        if let bag { return inBag(bag) }
        return best
    }

    /// Visits the elements with their weights, in no particular order; equal ones may come more than once.
    func forEach(_ body: (Element, Int64) -> Void) {
        if soleWeight != 0, let best { body(best, soleWeight) }
        for arrival in arrivals { body(arrival.element, arrival.weight) }
        bag?.forEach { element, weight in
            body(element, weight)
            return true
        }
    }
}
