/// Finds the best entry, such as the minimum, in any range of a list in logarithmic time. A sliding `min(x) OVER (…)`,
/// for example, would otherwise read all rows of each frame. The lists are the B-trees of a ``RowLists``, and this
/// class caches the best entry of each tree node until that node changes.
package final class BestEntries {
    package typealias Entry = RowLists.Entry

    private struct Known: BitwiseCopyable {
        var stamp: UInt64 = 0
        var best = Entry(place: 0, value: 0, row: -1)
    }

    private let lists: RowLists
    private let isBetter: (Entry, Entry) -> Bool
    /// The cached best entry of each tree node, by ``RowLists/Child/id``.
    private var known = StateArray<Known>()

    package init(_ lists: RowLists, isBetter: @escaping (Entry, Entry) -> Bool) {
        self.lists = lists
        self.isBetter = isBetter
    }

    var byteCount: Int { known.byteCount }

    /// Returns the best entry of a range, or the first of several that are equally good. nil if the range is empty.
    package func best(in range: Range<Int>, of slot: Int32) -> Entry? { best(in: range, below: lists.root(of: slot)) }

    @inline(__always)
    func better(_ first: Entry?, _ second: Entry?) -> Entry? {
        guard let first, let second else { return first ?? second }
        return isBetter(second, first) ? second : first
    }

    private func best(in range: Range<Int>, below node: RowLists.Node) -> Entry? {
        var found: Entry?
        lists.cover(range, of: node) { entries, _ in
            for entry in entries { found = better(found, entry) }
        } children: { child, _ in
            found = better(found, best(of: child))
        }
        return found
    }

    private func best(of child: RowLists.Child) -> Entry {
        known.grow(to: child.id + 1, with: Known())
        if known[child.id].stamp != child.stamp, let best: Entry = best(in: child.node.all, below: child.node) {
            known[child.id] = Known(stamp: child.stamp, best: best)
        }
        return known[child.id].best
    }

    /// Visits the entries of a range that `isGood` accepts, with their positions. An entry that is better than an
    /// accepted entry must be accepted too. Returns false if `body` did.
    @discardableResult
    package func forEach(
        _ slot: Int32, _ range: Range<Int>, isReversed: Bool = false, where isGood: (Entry) -> Bool,
        while body: (Entry, Int) -> Bool
    ) -> Bool {
        forEach(range, below: lists.root(of: slot), offset: 0, isReversed, isGood, body)
    }

    private func forEach(
        _ range: Range<Int>, below node: RowLists.Node, offset: Int, _ isReversed: Bool, _ isGood: (Entry) -> Bool,
        _ body: (Entry, Int) -> Bool
    ) -> Bool {
        var goesOn: Bool = true
        lists.cover(range, of: node, offset: offset, isReversed: isReversed) { entries, start in
            for step in entries.indices where goesOn {
                let index: Int = isReversed ? entries.count - 1 - step : step
                if isGood(entries[index]) { goesOn = body(entries[index], start + index) }
            }
        } children: { child, start in
            guard goesOn, isGood(best(of: child)) else { return }
            goesOn = forEach(child.node.all, below: child.node, offset: start, isReversed, isGood, body)
        }
        return goesOn
    }
}
