/// Computes the window functions `min`, `max`, `bool_and` and `bool_or`, as in `max(x) OVER (ROWS 100 PRECEDING)`. A
/// row's result is the value of the best row in its *frame*, the range of rows that the `OVER` clause selects.
/// ``BestEntries`` finds that row without reading the whole frame. When a row changes, this class also narrows down
/// which results must be computed again.
final class FrameExtreme: ValueCall {
    private let frame: Frame
    private let input: FrameInput
    private let rows: BestEntries
    /// For each of the first positions of the last searched frame, the best row from there to that frame's end.
    private var suffixes: [Entry] = []
    private var firstSuffix: Int = 0
    /// The best of the rows that have entered the frame since that search. `end` is the position after them.
    private var later: Entry?
    private var end: Int = 0

    /// The most consecutive frames that share one search.
    private static var suffixesMax: Int { 64 }
    /// A search for a better row gives up after this many rows that are being removed.
    private static var skipsMax: Int { 8 }

    init(_ spec: OverCall, _ call: AggregateCall, _ frame: Frame, _ partition: WindowPartition) {
        let input = FrameInput(call, partition.store)
        self.frame = frame
        self.input = input
        rows = BestEntries(partition.rows.lists) { input.isBetter($0.row, than: $1.row) }
        super.init(spec, partition, column: call.arguments[0])
    }

    override var byteCount: Int { rows.byteCount }

    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        var going: Set<Int32>?
        input.reach(of: changes, frame, partition, &ranges) { change, all in
            guard frame.touchesRow else { return all }
            if going == nil { going = Set(changes.lazy.filter { $0.weight < 0 }.map(\.entry.row)) }
            // The change cannot matter to a frame with a row that stays and is at least as good.
            func rival(in range: Range<Int>, isReversed: Bool) -> Int? {
                var found: Int?
                var skips: Int = 0
                rows.forEach(partition.rows.slot, range, isReversed: isReversed) {
                    !input.isBetter(change.entry.row, than: $0.row)
                } while: { entry, position in
                    if going?.contains(entry.row) == true { skips += 1 } else { found = position }
                    return found == nil && skips < Self.skipsMax
                }
                return found
            }
            let before: Int? = rival(in: 0..<change.position, isReversed: true)
            let after: Int? = rival(in: change.removed.upperBound..<partition.count, isReversed: false)
            if before != nil && frame.isOpenBefore || after != nil && frame.isOpenAfter { return change.removed }
            if frame.hasAllPeers,
                [before, after].contains(where: {
                    $0.map { partition.compareKeys(partition.rows.entry(at: $0), change.entry) } == 0
                })
            {
                return change.removed
            }
            return all.clamped(to: (before ?? 0)..<(after ?? partition.count) + 1)
        }
    }

    override func ask(_ positions: Range<Int>) {
        var place = Frame.Position(positions.lowerBound)
        suffixes.removeAll(keepingCapacity: true)
        for position in positions {
            let own: Range<Int> = frame.rows(of: position, in: partition, after: &place)
            let found: Entry? =
                frame.excludes
                ? frame.parts(of: own, for: position, in: partition).map(best).reduce(nil, rows.better)
                : slide(to: own, frames: positions.upperBound - position)
            picks.append(found.flatMap { input.counts($0.row) ? $0.row : nil } ?? Self.null)
        }
    }

    private func best(in range: Range<Int>) -> Entry? { rows.best(in: range, of: partition.rows.slot) }

    private func slide(to own: Range<Int>, frames: Int) -> Entry? {
        guard !own.isEmpty else { return nil }
        if suffixes.indices.contains(own.lowerBound - firstSuffix), own.upperBound >= end {
            later = rows.better(later, best(in: end..<own.upperBound))
        } else {
            let first: Range<Int> = own.prefix(min(frames, Self.suffixesMax))
            var found: Entry? = best(in: first.upperBound..<own.upperBound)
            suffixes.removeAll(keepingCapacity: true)
            for position in first.reversed() {
                found = rows.better(partition.rows.entry(at: position), found)
                if let found { suffixes.append(found) }
            }
            suffixes.reverse()
            firstSuffix = own.lowerBound
            later = nil
        }
        end = own.upperBound
        return rows.better(suffixes[own.lowerBound - firstSuffix], later)
    }
}
