/// Operators such as time-window aggregates drop entries that are too old to matter, or their state would grow forever.
/// This type decides when an operator should search its state for such expired entries. A search visits all entries, so
/// it waits until enough new entries have arrived to keep the cost per entry constant. Dropping state late changes no
/// answer.
struct ExpiryPace {
    /// A lower bound for the timestamps of all entries.
    private(set) var oldest = Int64.max
    private var addedSinceSearch = 0

    /// With fewer entries a search is so cheap that it need not wait.
    private static let entriesMin = 8192

    /// Notes the timestamps of rows that were kept.
    mutating func note(_ column: Column) {
        column.asTimes.withValues(as: Int64.self) { times in
            var least = oldest
            for row in 0..<times.count { least = min(least, times[row]) }
            oldest = least
        }
        addedSinceSearch += column.count
    }

    /// Whether it is worth searching `entries` entries for those up to `limit`.
    func isDue(limit: Int64, entries: Int) -> Bool {
        oldest <= limit && (entries <= Self.entriesMin || addedSinceSearch * 2 >= entries)
    }

    /// Whether a search of a table is due. Such a search also visits the slots that are empty because the table was
    /// once larger.
    func isDue(limit: Int64, in keys: KeyTable) -> Bool {
        isDue(limit: limit, entries: max(keys.count, Int(keys.slotEnd) / 2))
    }

    /// Resets the counts at the start of a search.
    mutating func begin() {
        oldest = .max
        addedSinceSearch = 0
    }

    /// Notes an entry that the search has left in place.
    mutating func keep(_ time: Int64) { oldest = min(oldest, time) }
}

extension Column {
    /// The column as timestamps. Dates become their midnights, and other columns are unchanged.
    var asTimes: Column {
        guard type == .date else { return self }
        return withValues(as: Int32.self) { days in
            Column(type: .timestamp, count: count, validity: validity) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<count { out[row] = Timestamp.midnight(of: days[row]) }
            }
        }
    }
}

extension Timestamp {
    /// Returns the timestamp at which a date begins. It is infinite for a date beyond the range of timestamps.
    static func midnight(of date: Int32) -> Int64 {
        let product: (partialValue: Int64, overflow: Bool) = Int64(date).multipliedReportingOverflow(
            by: microsecondsPerDay)
        return !product.overflow ? product.partialValue : date < 0 ? negativeInfinity : infinity
    }
}
