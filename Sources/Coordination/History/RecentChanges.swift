internal import Dataflow
internal import Log

/// A view's changes of the last seconds. With them, a subscriber that comes back soon needs no replay.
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

    /// It has all changes after this epoch.
    private var floor: Epoch
    private var entries: ArraySlice<Entry> = []
    private let memory: MemoryBudget.Share

    init(after epoch: Epoch, in budget: MemoryBudget) { (floor, memory) = (epoch, budget.share(.answers)) }

    mutating func add(_ changes: ViewChanges, after epoch: Epoch) {
        entries.append(Entry(after: epoch, upTo: changes.epoch, rows: changes.rows, bytes: changes.byteCount))
        memory.set(memory.bytes + changes.byteCount)
        forgetOld()
    }

    mutating func forgetOld() {
        while let first: Entry = entries.first,
            memory.bytes > Self.bytesMax || entries.count > Self.countMax || .now - first.came > Self.time
        {
            floor = first.upTo
            memory.set(memory.bytes - first.bytes)
            // A slice keeps what it no longer shows.
            entries[entries.startIndex] = Entry(after: floor, upTo: floor, rows: [], bytes: 0)
            entries.removeFirst()
        }
    }

    /// nil if they are forgotten, or were fetched together with earlier ones.
    func rows(after epoch: Epoch) -> [Delta]? {
        let later: ArraySlice<Entry> = entries.drop { $0.upTo <= epoch }
        return epoch >= floor && later.first?.after ?? .max >= epoch ? later.flatMap(\.rows) : nil
    }
}
