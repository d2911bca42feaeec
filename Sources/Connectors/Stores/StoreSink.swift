internal import Actors
internal import Dataflow
internal import Log

/// The sink for servers without transactions, ClickHouse and OpenSearch (see ``VersionedStore``).
///
/// Each batch of changed rows gets a version, which makes writing it twice harmless, and is cut into *slices* that fit
/// one request. After each slice, the sink stores its progress on the server in a *mark* (``StoreMarker``), so that it
/// can continue after a crash. The mark also names a few recent rows, the *witness*, whose absence shows that somebody
/// has emptied or restored the target.
actor StoreSink: SinkTarget {
    /// What Dataprism's log keeps of a batch: its version, that of the batch before or 0, and the number of its slices.
    private struct Note {
        let (version, previous): (Int64, Int64)
        let slices: Int

        init?(_ record: SinkRecord?) {
            let numbers: [Int64] = record?.note?.split(separator: ",").compactMap { Int64($0) } ?? []
            guard numbers.count == 3 else { return nil }
            (version, previous, slices) = (numbers[0], numbers[1], Int(numbers[2]))
        }
    }

    private let sink: SinkDefinition
    private var store: any VersionedStore
    /// What messages call the target, such as `the index products`.
    private let title: String
    /// The version of the last batch, or nil if the log does not say.
    private var last: Int64?
    private var kept: (version: Int64, text: CachedText)?

    /// The approximate size limits of one request.
    private static let (rowsMax, bytesMax): (Int, Int) = (50_000, 4 << 20)
    /// Versions are nanoseconds, at least so many apart. That leaves room for slices, and for others' edits of a row.
    private static let gap: Int64 = 1_000_000
    private static let witnessesMax: Int = 8

    init(_ sink: SinkDefinition, _ store: any VersionedStore, title: String) {
        self.sink = sink
        self.store = store
        self.title = title
    }

    func foreignData() async throws(ConnectorError) -> String? { try await store.hasRows() ? "\(title) has rows" : nil }

    func open(_ record: SinkRecord?) async throws(ConnectorError) -> Bool {
        if let problem: String = sink.lackOfKey { throw ConnectorError(problem, isFinal: true) }
        var opened: any VersionedStore = store
        try await opened.open()
        (store, kept, last) = (opened, nil, Note(record)?.version)
        guard let note: Note = Note(record) else { return true }
        return try await opened.mark()?.step == note.version + Int64(note.slices)
    }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        if let note: String = batch.record.note { return note }
        let before: Int64 = if let last { last } else { try await store.mark()?.version ?? 0 }
        let slices: Int = max(
            SinkText.sliceCount(batch.rowCount, rowsMax: Self.rowsMax), batch.byteCount / Self.bytesMax)
        return
            "\(max(WallClock.microseconds * 1_000, before + Self.gap)),\(batch.record.from == nil ? 0 : before),\(slices)"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        guard let note: Note = Note(batch.record) else { throw ConnectorError("a batch was not prepared") }
        var mark: StoreMarker = try Self.mark(for: note, after: await store.mark())
        let text: CachedText =
            (kept?.version == note.version ? kept?.text.ifValid(for: batch) : nil)
            ?? CachedText(SinkText(batch, of: sink, store.format, slices: note.slices, isMessages: true), of: batch)
        (kept, last) = ((note.version, text), note.version)
        let (part, first): (Range<Int>?, Int) = (
            batch.record.part?.rows, max(mark.arrived, batch.record.part?.slice ?? 0)
        )
        mark.arrived = first
        repeat {
            do throws(ConnectorError) {
                if mark.arrived < mark.slices { try await write(text, part, &mark) }
                try await store.store(mark)
            } catch { throw error.after(progress: mark.arrived > first + 1) }
        } while part == nil && mark.arrived < mark.slices
        if part == nil { kept = nil }
    }

    /// Returns the marker that says where writing the batch continues.
    private static func mark(for note: Note, after found: StoreMarker?) throws(ConnectorError) -> StoreMarker {
        if let found, found.version == note.version { return found }
        guard found?.version ?? 0 < note.version else {
            throw ConnectorError(
                "the server has later batches than the log knows. If the log was restored, resync the sink")
        }
        guard note.previous == 0 || found?.version == note.previous && found?.arrived == found?.slices else {
            throw loss(
                "the server's last batch is not the sink's: it was restored or replaced, or another installation writes there"
            )
        }
        return StoreMarker(
            version: note.version, slices: note.slices, witness: note.previous == 0 ? nil : found?.witness)
    }

    private static func loss(_ what: String) -> ConnectorError {
        ConnectorError("\(what). Empty the target, and write all rows anew with ALTER SINK … RESYNC")
    }

    /// Writes the mark's next slice, or a part of it.
    private func write(_ text: CachedText, _ part: Range<Int>?, _ mark: inout StoreMarker) async throws(ConnectorError)
    {
        let rows: SinkRows = text.rows(ofSlice: mark.arrived)
        let range: Range<Int> = part ?? 0..<rows.count
        var (staying, added): ([String], [String]) = (mark.witness?.keys ?? [], [])
        rows.forEach { key, _, isRemoved in if isRemoved { staying.removeAll { $0.utf8.elementsEqual(key) } } }
        rows.forEach(in: range) { key, _, isRemoved in
            if !isRemoved, !key.isEmpty, added.count < Self.witnessesMax {
                added.append(String(decoding: key, as: UTF8.self))
            }
        }
        if let witness: StoreMarker.KeySample = mark.witness {
            guard try await store.has(witness) else {
                throw Self.loss(
                    "the target lacks the rows that were last written: it was emptied, restored or made anew")
            }
            // The witness must lose the rows that this slice removes, or the next try would take their absence for a
            // loss.
            mark.witness = staying.isEmpty ? nil : StoreMarker.KeySample(version: witness.version, keys: staying)
            if staying != witness.keys { try await store.store(mark) }
        }
        if !range.isEmpty,
            let reason: String = try await store.write(rows, in: range, version: mark.version, slice: mark.arrived)
        {
            var error: ConnectorError = ConnectorError(reason)
            error.refusal = text.text.refusal(of: range, in: rows, slice: mark.arrived, isTooLarge: false)
            throw error
        }
        if !added.isEmpty { mark.witness = StoreMarker.KeySample(version: mark.version, keys: added) }
        if part == nil { mark.arrived += 1 }
    }
}
