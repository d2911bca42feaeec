internal import Dataflow
internal import Log

/// Keeps the row changes of the last 30 seconds of a relation that subscribed queries read. A subscriber that
/// reconnects soon gets from here the changes that it has missed. And after a slow run of a query, ``LiveQueries``
/// looks here for the changes that came during the run. Changes are filed by epochs, the numbered steps of the
/// pipeline.
struct RecentChanges {
    /// How long changes are kept, and how long they are followed after the last subscriber has gone.
    static let time: Duration = .seconds(30)
    private static let (bytesMax, countMax): (Int, Int) = (8 << 20, 10_000)

    private struct Entry {
        let after: Epoch
        let upTo: Epoch
        let rows: [Delta]
        let bytes: Int
        let came: ContinuousClock.Instant = .now
    }

    /// All changes after this epoch are kept.
    private var floor: Epoch
    private var entries: ArraySlice<Entry> = []
    private let memory: MemoryBudget.Share

    init(after epoch: Epoch, in budget: MemoryBudget) { (floor, memory) = (epoch, budget.share(.answers)) }

    mutating func add(_ rows: [Delta], after epoch: Epoch, upTo end: Epoch) {
        let bytes: Int = rows.reduce(0) { $0 + $1.byteCount }
        entries.append(Entry(after: epoch, upTo: end, rows: rows, bytes: bytes))
        memory.set(memory.bytes + bytes)
        forgetOld()
    }

    /// Drops all kept changes, because those up to this epoch are not known.
    mutating func forget(upTo epoch: Epoch) {
        floor = epoch
        entries = []
        memory.set(0)
    }

    mutating func forgetOld() {
        while let first: Entry = entries.first,
            memory.bytes > Self.bytesMax || entries.count > Self.countMax || .now - first.came > Self.time
        {
            floor = first.upTo
            memory.set(memory.bytes - first.bytes)
            // The entry is emptied first, because an `ArraySlice` keeps the elements that it no longer shows alive.
            entries[entries.startIndex] = Entry(after: floor, upTo: floor, rows: [], bytes: 0)
            entries.removeFirst()
        }
    }

    /// Returns the changes after `epoch` up to `end`. Returns nil if they are no longer kept, or cannot be separated
    /// from changes that were fetched together with them.
    func rows(after epoch: Epoch, upTo end: Epoch = .max) -> [Delta]? {
        let count: Int = entries.reversed().prefix { $0.upTo > epoch }.count
        let wanted: ArraySlice<Entry> = entries.suffix(count).prefix { $0.after < end }
        guard epoch >= floor, wanted.first?.after ?? .max >= epoch, wanted.last?.upTo ?? .min <= end else { return nil }
        return wanted.flatMap(\.rows)
    }
}
