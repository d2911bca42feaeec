internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Lets a table begin with more data than its live input still has: a Kafka topic may keep a week, while exported files
/// have years. This source first loads these files (the *history*) in the order of event times, and then runs the live
/// source. The *seam* is the event time at which the live input takes over. The source checks that no records are
/// missing there, and a ``HistorySeam`` drops the live records that the history has covered.
///
/// The source's first task loads the history while its other tasks wait. That happens once in the life of the table's
/// topic: a reset moves only the live source. See docs/decisions/0134-history-and-finished-input.md.
struct HistorySource: DividedSource {
    let live: any DividedSource
    let files: HistoryFiles

    private static let batchBytes: Int = 1 << 20

    private var table: FedTable { files.table }
    private var history: SourceHistory { files.history }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        var stored = try await progress(task)
        while stored?.isComplete != true {
            if task.index == 0 {
                try await load(after: stored, task)
            } else {
                try await ConnectorError.sleep(for: .milliseconds(200))
            }
            stored = try await progress(task)
        }
        guard let loaded = stored else { return }
        if task.index == 0 { task.note(summary(of: loaded)) }
        guard let covered = loaded.covered, table.schema.lateTime != nil else { return try await live.run(task) }
        try await live.run(task, through: HistorySeam(covering: covered, table, task))
    }

    private func progress(_ task: SourceTask) async throws(ConnectorError) -> HistoryProgress? {
        try StoredJSON.value(try await task.lastingEntry(HistoryProgress.entryName))
    }

    private func summary(of loaded: HistoryProgress) -> String {
        var text = "the history has given \(loaded.count) records"
        if let times = loaded.times { text += " from \(shown(times.lowerBound)) to \(shown(times.upperBound))" }
        if loaded.path != history.path || loaded.until != history.until {
            text += ". It was loaded with other options. To load it again, create the source with a new topic"
        } else if let seam: Int64 = loaded.earlierSeam {
            text += ". Its files end before the seam, so the live input has taken over at \(shown(seam))"
        } else if let until = loaded.until, loaded.firstLeftOut == nil {
            text += ". Its files do not reach \(shown(until)), so nothing shows whether records are missing at the seam"
        }
        return text
    }

    private func shown(_ time: Int64) -> String { HistoryProgress.text(time, in: table.schema) }

    // MARK: Loading

    /// Appends the rest of the history, and records that it is complete.
    private func load(after stored: HistoryProgress?, _ task: SourceTask) async throws(ConnectorError) {
        if stored == nil, try await task.ends(of: table).contains(where: { $0 > 0 }) {
            throw ConnectorError(
                "a history must come first, but the topic \"\(table.schema.topic)\" has records already. "
                    + "Remove the option \"\(SourceHistory.pathOption)\", or create the source with a new topic",
                isFinal: true)
        }
        var progress = HistoryProgress(path: history.path, until: history.until)
        let (sorter, total, nearSeam) = try await sortFiles(noting: &progress, task)
        if progress.firstLeftOut == nil, !nearSeam.isEmpty {
            progress.earlierSeam =
                if let stored, stored.until == history.until { stored.earlierSeam } else {
                    try await earlierSeam(among: nearSeam, after: stored?.times?.upperBound, task)
                }
        }
        if let stored { try skip(to: stored, in: sorter, &progress) }
        var partition = 0
        while case let (records, times) = try sorter.next(bytesMax: Self.batchBytes, before: progress.earlierSeam),
            records.count > 0
        {
            guard !Task.isCancelled else { throw .cancelled }
            progress.add(times)
            var batch = try batch(recording: progress)
            batch.add(records, to: table, partition: partition)
            partition = (partition + 1) % table.partitionCount
            try await task.submit(batch)
            task.show("loading the history: \(progress.count) of \(total) records", of: table)
            // Only the live source can say that nothing is left.
            task.report(SourceLag(records: progress.count < total ? Int64(total - progress.count) : nil))
        }
        var end = try batch(recording: progress)
        if let last = progress.times?.upperBound, table.schema.eventTime != nil {
            end.mark(.reach(column: RecordMarker.column(of: table.schema), time: last), inAllPartitionsOf: table)
        }
        try await task.append(end)
        if progress.firstLeftOut != nil { try await waitForOverlap(with: nearSeam, task) }
        progress.isComplete = true
        try await task.append(batch(recording: progress))
        task.show(nil, of: table)
    }

    private func batch(recording progress: HistoryProgress) throws(ConnectorError) -> TaskBatch {
        var batch = TaskBatch()
        batch.set(lastingEntry: HistoryProgress.entryName, to: try StoredJSON.bytes(progress))
        return batch
    }

    /// Reads all files. Returns the records before the seam in a sorter, their number, and counts of the records near
    /// the seam, which the live input should have too.
    ///
    /// If the files go beyond the seam, the counts cover the first day that is left out. Otherwise they cover the
    /// files' last moments, which may be incomplete because events come late.
    private func sortFiles(noting progress: inout HistoryProgress, _ task: SourceTask) async throws(ConnectorError)
        -> (RecordSorter, count: Int, nearSeam: SeamCounts)
    {
        let sorter = try RecordSorter()
        let reader = EventTimeReader(table.schema)
        var count = 0
        var highest = Int64.min
        var firstLeftOut: Int64?
        var leftOut = SeamCounts()
        var last = SeamCounts()
        let now: Int64 = WallClock.microseconds
        let lateness: Int64? = history.until == nil ? nil : table.schema.lateTime?.lateness
        func firstDay(from time: Int64) -> ClosedRange<Int64> { time...time + 86_400 * Timestamp.microsecondsPerSecond }
        func lastMoments(_ lateness: Int64) -> ClosedRange<Int64> {
            Int64(clamping: Int128(highest) - Int128(lateness) - Int128(Timestamp.microsecondsPerSecond))...highest
        }
        try await files.forEachBatch { name, number, total in
            task.show("sorting the history: file \(number) of \(total), \(name)", of: table)
        } note: {
            task.note($0)
        } _: { records throws(ConnectorError) in
            let times = reader.times(of: withDeletionsAsRows(records), appendTime: table.context.created)
            var number = 0
            records.forEachRecord { key, value in
                // A deletion without a time follows all that was read before it. Records that will be refused come
                // first.
                let time = times[number] ?? (value == nil ? highest : .min)
                number += 1
                if let until = history.until, time >= until {
                    // A time in the future is a wrong one, and does not show that the files reach the seam.
                    guard time <= now else { return }
                    firstLeftOut = min(firstLeftOut ?? .max, time)
                    return leftOut.add(time, within: firstDay(from: firstLeftOut ?? time))
                }
                sorter.add(key: key, value: value, time: time)
                highest = max(highest, time)
                count += 1
                if let lateness, time > .min, firstLeftOut == nil { last.add(time, within: lastMoments(lateness)) }
            }
            try sorter.spillIfFull()
        }
        progress.firstLeftOut = firstLeftOut
        if let firstLeftOut { leftOut.keep(firstDay(from: firstLeftOut)) }
        if let lateness, !last.isEmpty { last.keep(lastMoments(lateness)) }
        return (sorter, count, firstLeftOut == nil ? last : leftOut)
    }

    /// A deletion in a file may have all columns, but the table reads only its key.
    private func withDeletionsAsRows(_ records: RecordSet) -> RecordSet {
        guard records.lengths.contains(where: { $0.value < 0 }) else { return records }
        var rows = RecordSet()
        records.forEachRecord { key, value in rows.append(key: nil, value: value ?? key) }
        return rows
    }

    /// Passes over the records that an earlier try has appended. The files must still give the same ones.
    private func skip(to stored: HistoryProgress, in sorter: RecordSorter, _ progress: inout HistoryProgress)
        throws(ConnectorError)
    {
        while progress.count < stored.count {
            guard !Task.isCancelled else { throw .cancelled }
            let times = try sorter.next(bytesMax: Self.batchBytes, countMax: stored.count - progress.count).times
            if times.isEmpty { break }
            progress.add(times)
        }
        guard progress.count != stored.count || progress.hash != stored.hash else { return }
        throw ConnectorError(
            "the history \"\(history.path)\" no longer begins with the \(stored.count) records that were loaded from it. "
                + "Put its files and options back as they were, or create the source with a new topic",
            isFinal: true)
    }

    // MARK: The seam

    /// For files that end before the seam: the time from which the live input has all of their last records. It takes
    /// over there, because it also has the events that came after the export. nil if it lacks the files' very last
    /// records.
    ///
    /// - Parameter loaded: the time up to which an earlier try has appended records.
    private func earlierSeam(among last: SeamCounts, after loaded: Int64?, _ task: SourceTask)
        async throws(ConnectorError) -> Int64?
    {
        guard let all: ClosedRange<Int64> = last.lacking,
            let found: OverlapSearch.Findings = try await search(for: last, task, until: \.hasSeenAll)
        else { return nil }
        let seam: Int64 = max(found.counts.lacking.map { $0.upperBound + 1 } ?? all.lowerBound, loaded ?? .min)
        return seam <= all.upperBound && seam != loaded ? seam : nil
    }

    /// Waits until the live input is known to have the files' records that were left out at the seam. Throws if the
    /// live input ends without them.
    private func waitForOverlap(with leftOut: SeamCounts, _ task: SourceTask) async throws(ConnectorError) {
        let found: OverlapSearch.Findings? = try await search(for: leftOut, task) { found in
            if found.hasSeenAll { task.show(gap(in: found), of: table, isFailure: true) }
            return false
        }
        if let text: String = found.flatMap(gap) { throw ConnectorError(text, isFinal: true) }
    }

    private func search(for counts: SeamCounts, _ task: SourceTask, until isEnough: (OverlapSearch.Findings) -> Bool)
        async throws(ConnectorError) -> OverlapSearch.Findings?
    {
        task.show("looking for the seam in the live input", of: table)
        // A preview must not report its offsets to a consumer group.
        var previewed = table
        previewed.schema.options["group_id"] = nil
        guard let source = try files.registry.liveSource(for: [previewed]) as? any ConnectorSource else { return nil }
        return try await OverlapSearch(for: counts, table).run(in: source, task, until: isEnough)
    }

    /// Describes the records that the live input lacks, or returns nil if it has all that were looked for.
    private func gap(in found: OverlapSearch.Findings) -> String? {
        guard let lacking: ClosedRange<Int64> = found.counts.lacking else { return nil }
        let start: String = table.schema.options["start"] == nil ? "" : " behind its option start"
        let lack: String =
            switch found.earliest {
            case nil: "has no records\(start)"
            case let earliest? where earliest > lacking.lowerBound: "begins at \(shown(earliest))"
            default:
                "has fewer than the files until \(shown(lacking.upperBound + 1)). One of its partitions may begin later"
            }
        return "records would be missing at the seam: the history's files have some from "
            + "\(shown(lacking.lowerBound)) on, but the live input \(lack). "
            + "Take them from the files with a later time: ALTER SOURCE … SET (\(SourceHistory.untilOption) = '…')"
    }

    // MARK: The live source's position

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        throw ConnectorError("a source with a history needs a task with positions", isFinal: true)
    }

    func restart(from old: WholePosition?) async throws(ConnectorError) -> WholePosition? {
        try await live.restart(from: old)
    }

    func start(from position: WholePosition?, partitionCount: Int) throws(ConnectorError) -> WholePosition? {
        try live.start(from: position, partitionCount: partitionCount)
    }

    func joined(_ positions: [WholePosition?], partitionCount: Int) throws(ConnectorError) -> WholePosition {
        try live.joined(positions, partitionCount: partitionCount)
    }

    func offsets(at position: WholePosition?) throws(ConnectorError) -> [Int64]? { try live.offsets(at: position) }
}
