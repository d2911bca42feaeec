internal import Actors
internal import Dataflow

/// Detects anomalies in one table's input. It learns what is usual, and notices when the table falls silent, or when
/// its share of refused records or of NULLs jumps. ``Gauges`` passes it each sample. Times are microseconds of a
/// monotonic clock.
struct TableWatch {
    private var arrivals: Arrivals = Arrivals()
    private var refusals: Share = Share()
    private var nulls: [Share] = []

    /// When records were last noticed.
    var lastRecord: Int64? { arrivals.last }
    /// After this long without a record, the table counts as silent. This is nil until records have come regularly.
    var patience: Int64? { arrivals.patience }

    /// Adds a sample.
    ///
    /// - Parameter end: the sum of the ends of the table's partitions.
    /// - Parameter counts: nil while records are read again, or before any was read.
    mutating func note(end: Int64, counts: (records: SourceCounters, nulls: NullCounts)?, at now: Int64) {
        arrivals.note(end: end, at: now)
        guard let (records, sampled) = counts else { return }
        refusals.note(hits: records.refused, of: records.read - records.skipped, at: now)
        while nulls.count < sampled.columns.count { nulls.append(Share()) }
        for (place, count) in sampled.columns.enumerated() { nulls[place].note(hits: count, of: sampled.rows, at: now) }
    }

    /// Forgets the last counters, because the counters of new workers say nothing about the time since the last sample.
    mutating func forgetCounters() {
        refusals.counters = nil
        for place in nulls.indices { nulls[place].counters = nil }
    }

    /// Returns the table's present anomalies.
    ///
    /// - Parameter clock: what must be added to the monotonic times to get microseconds since 1970.
    func anomalies(of table: Relation, mayBeSilent: Bool, at now: Int64, clock: Int64) -> [Measures.Anomaly] {
        var found: [Measures.Anomaly] = []
        if mayBeSilent, let last: Int64 = arrivals.last, arrivals.isSilent(at: now) {
            found.append(
                Measures.Anomaly(
                    table: table.id, kind: .silent, since: last + clock, usual: arrivals.longest / 1e6,
                    observed: Double(now - last) / 1e6,
                    message:
                        "\"\(table.name)\" has had no record for \(Figure.time(now - last)), and usually has some every \(Figure.time(seconds: max(1, (arrivals.longest / 1e6).rounded())))"
                ))
        }
        func add(_ share: Share, _ kind: Measures.Anomaly.Kind, _ column: String?, _ verb: String) {
            guard let jump = share.jump else { return }
            found.append(
                Measures.Anomaly(
                    table: table.id, kind: kind, column: column, since: jump.since + clock, usual: share.usual,
                    observed: jump.share,
                    message:
                        "\(Figure.percent(jump.share)) of the new records of \"\(table.name)\" \(verb), and usually \(Figure.percent(share.usual))"
                ))
        }
        add(refusals, .refusals, nil, "are refused")
        for (share, column) in zip(nulls, table.columns) {
            add(share, .nulls, column.name, "have NULL in \"\(column.name)\"")
        }
        return found
    }
}

/// Learns how regularly a table's records arrive, to tell when the table has fallen silent.
private struct Arrivals {
    private var end: Int64?
    /// In how many samples records have arrived, and the time of the first of those samples.
    private var (count, first): (Int, Int64) = (0, 0)
    private(set) var last: Int64?
    /// The longest pause of the last hours.
    private(set) var longest: Double = 0

    private static let countMin: Int = 8
    private static let (patienceMin, memory): (Int64, Double) = (10_000_000, 7_200e6)

    var patience: Int64? { count < Self.countMin ? nil : max(Self.patienceMin, Int64(5 * longest)) }

    mutating func note(end: Int64, at now: Int64) {
        defer { self.end = end }
        guard end > self.end ?? end else { return }
        if hasEnded(at: now) { (count, longest) = (0, 0) }
        if let last, count > 0 {
            // One outage must not make the next one look usual.
            let pause: Int64 = min(now - last, patience ?? .max)
            longest = max(longest * max(0, 1 - Double(pause) / Self.memory), Double(pause))
        } else {
            first = now
        }
        (count, last) = (count + 1, now)
    }

    func isSilent(at now: Int64) -> Bool { now - (last ?? now) > patience ?? .max && !hasEnded(at: now) }

    /// Whether the input seems to have been a single load: it has been silent for ten times as long as it had records.
    private func hasEnded(at now: Int64) -> Bool {
        guard let last, patience != nil else { return false }
        return now - last > 10 * (last - first)
    }
}

/// Watches a share of records, such as the refused ones, for a sudden jump. The share is compared with its usual value
/// whenever enough new records have arrived.
private struct Share {
    var counters: (hits: Int64, all: Int64)? = (0, 0)
    private var open: (hits: Double, all: Double) = (0, 0)
    private var learned: (hits: Double, all: Double) = (0, 0)
    private(set) var jump: (since: Int64, seen: Int64, share: Double)?

    private static let (judgedMin, learnedMin, hitsMin): (Double, Double, Double) = (50, 100, 10)
    /// A jump is shown for `shownMin` at least, and for `quietMax` if no more records arrive. After `lengthMax`, the
    /// new share counts as usual.
    private static let (shownMin, quietMax, lengthMax): (Int64, Int64, Int64) = (10_000_000, 900_000_000, 3_600_000_000)

    var usual: Double { learned.all > 0 ? learned.hits / learned.all : 0 }

    mutating func note(hits: Int64, of all: Int64, at now: Int64) {
        if let before = counters, hits >= before.hits, all >= before.all {
            open = (open.hits + Double(hits - before.hits), open.all + Double(all - before.all))
        }
        counters = (hits, all)
        if let jump, now - jump.seen > Self.quietMax { self.jump = nil }
        if let jump, now - jump.since > Self.lengthMax { (self.jump, learned) = (nil, (0, 0)) }
        guard open.all >= Self.judgedMin else { return }
        defer { open = (0, 0) }
        let (share, usual): (Double, Double) = (open.hits / open.all, usual)
        let deviation: Double = (usual * (1 - usual) * (1 / open.all + 1 / max(1, learned.all))).squareRoot()
        if learned.all >= Self.learnedMin, open.hits >= Self.hitsMin,
            share - usual >= max(0.02, 5 * deviation, min(usual, 0.25))
        {
            return jump = (jump?.since ?? now, now, share)
        }
        if let jump, now - jump.seen >= Self.shownMin { self.jump = nil }
        learned = (learned.hits * 0.99 + open.hits, learned.all * 0.99 + open.all)
    }
}
