package import Actors
internal import Dataflow
package import Log
package import Reading

/// Appends each batch of a sink's changed rows to a Kafka topic, exactly once or at least once.
///
/// A batch may be too large for one Kafka transaction, so it is cut into *slices*, and a crash can leave it half sent.
/// For exactly-once delivery, each transaction therefore contains rows and a *mark* (``KafkaSinkMarker``), which goes
/// to a separate topic and says how much of the batch has arrived. A batch is identified by its last *epoch* (a
/// numbered step of the pipeline).
///
/// Dataprism's log records which producer writes a batch (``KafkaSinkNote``) before that producer writes any of it, and
/// a producer is never used again after a failure. So when the sink is opened, at most one producer can still commit
/// something. The sink ends that producer's transactions, reads the marks to their end, and sends the rows that are
/// missing.
package actor KafkaSink: SinkTarget {
    private let sink: SinkDefinition
    private let format: any RecordFormat
    private let output: any KafkaOutput
    private let isExact: Bool
    /// The name of the producer that appends, or nil until a producer has begun.
    private var producer: String?
    /// Whether the last producer may have written marks. That is assumed for a producer of an earlier process.
    private var hasMarks = true
    /// The names of earlier producers whose marks are still in the topic.
    private var former: [String] = []
    /// The lowest offset at which the next mark can be written.
    private var marksEnd: Int64 = 0
    private var progress = Progress(epoch: .min, slices: 0, arrived: 0)
    /// The cached text of the batch that `progress` describes.
    private var kept: CachedText?
    /// Whether a row that can change has become a record without a key.
    private var hadNullKey: Bool = false

    /// How much of the batch that ends with an epoch has arrived.
    private struct Progress {
        var epoch: Epoch
        /// The number of slices into which the batch's rows are cut.
        var slices: Int
        var arrived: Int
        /// How many rows of the first incomplete slice have arrived.
        var rows: Int = 0

        /// Moves to the start of a batch's part. Every row before the part has arrived, or must never be sent.
        mutating func reach(_ part: SinkPart?) {
            guard let part else { return }
            slices = part.slices
            let start: (Int, Int) = (part.slice, part.rows?.lowerBound ?? 0)
            if (arrived, rows) < start { (arrived, rows) = start }
        }
    }

    private let sliceRowsMax: Int
    private let sliceBytesMax: Int
    private let transactionBytesMax: Int
    /// A transaction ends with the slice that brings its rows to this many bytes. Brokers give up a transaction that
    /// takes too long, so the next one is smaller after a failure.
    private var transactionBytes: Int

    /// Makes the sink.
    ///
    /// - Parameter sliceRowsMax: about how many rows a slice has. The rows of a slice are encoded together.
    ///
    /// - Parameter sliceBytesMax: about how many bytes these rows may have.
    ///
    /// - Parameter transactionBytesMax: about how many bytes of rows a transaction may have.
    package init(
        _ sink: SinkDefinition, format: any RecordFormat = JSONRecordFormat(), output: any KafkaOutput,
        sliceRowsMax: Int = 1_024, sliceBytesMax: Int = 256 << 10,
        transactionBytesMax: Int = 4 << 20
    ) {
        self.sink = sink
        self.format = format
        self.output = output
        self.sliceRowsMax = sliceRowsMax
        self.sliceBytesMax = sliceBytesMax
        self.transactionBytesMax = transactionBytesMax
        transactionBytes = transactionBytesMax
        isExact = sink.options["delivery"] != "at_least_once"
    }

    package nonisolated var knowsArrival: Bool { isExact }
    package nonisolated var awaitsRecord: Bool { isExact }

    package func notes() async -> [String] {
        let warning: String =
            "a row's key was NULL. Its record has no key, so no later record replaces it. Filter such rows, or take key_format = 'json'"
        return await output.notes() + (hadNullKey ? [warning] : [])
    }

    package func foreignData() async throws(ConnectorError) -> String? {
        do throws(LogError) { return try await output.replaceableRecords() } catch {
            throw ConnectorError(kafka: error)
        }
    }

    /// Whether a record may replace an earlier record with its key, as in a compacted topic. A topic that is missing,
    /// or that the brokers do not describe, may turn out to be compacted.
    package func replacesRows() async throws(ConnectorError) -> Bool {
        guard !sink.messageKey.isEmpty else { return false }
        do throws(LogError) { return try await output.isCompacted() ?? true } catch {
            throw ConnectorError(kafka: error)
        }
    }

    private func id(_ producer: String) -> String { "dataprism.sink.\(sink.name).\(producer)" }

    package func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        producer = nil
        do throws(LogError) {
            try await output.open(hasMarks: isExact)
            // At least once: nobody knows whether the last batch has arrived.
            guard isExact else { return last == nil }
            guard let last, let note = last.note.flatMap({ KafkaSinkNote($0) }) else {
                marksEnd = try await output.marksEnd()
                return last == nil
            }
            try await output.end(id(note.producer))
            marksEnd = try await output.marksEnd()
            let mark = try await output.mark(of: note.producer, from: note.marksFrom, to: marksEnd)
            // Others can write to the topic of marks, too.
            let arrived = mark.flatMap { KafkaSinkMarker($0) }.flatMap {
                $0.epoch == last.to.epoch && (0...note.slices).contains($0.arrived) ? $0 : nil
            }
            progress = Progress(
                epoch: last.to.epoch, slices: note.slices, arrived: arrived?.arrived ?? note.arrived,
                rows: arrived?.rows ?? note.rows)
            // This happens only after Dataprism was restored from a backup: the producer, or its successor, has gone on
            // beyond this batch.
            if let mark, mark.isEmpty || KafkaSinkMarker(mark)?.epoch ?? .min > last.to.epoch {
                progress.arrived = progress.slices
            }
            progress.reach(last.part)
            if progress.arrived == progress.slices { kept = nil }
            // A producer that never got a record through leaves no mark to delete, however often that happens.
            if hasMarks || mark != nil, !former.contains(note.producer) { former.append(note.producer) }
            return progress.arrived == progress.slices
        } catch {
            throw ConnectorError(kafka: error)
        }
    }

    package func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        let epoch = batch.record.to.epoch
        if progress.epoch != epoch {
            let slices = max(
                SinkText.sliceCount(batch.rowCount, rowsMax: sliceRowsMax), batch.byteCount / sliceBytesMax)
            progress = Progress(epoch: epoch, slices: slices, arrived: 0)
            kept = nil
        }
        progress.reach(batch.record.part)
        let name: String
        if let producer {
            name = producer
        } else {
            name = String(UInt64.random(in: 0...UInt64.max), radix: 36)
            do throws(LogError) {
                try await output.begin(isExact ? id(name) : nil)
            } catch {
                throw ConnectorError(kafka: error)
            }
            (producer, hasMarks) = (name, false)
        }
        guard isExact else { return nil }
        return KafkaSinkNote(
            producer: name, marksFrom: marksEnd, slices: progress.slices, arrived: progress.arrived, rows: progress.rows
        ).text
    }

    package func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        guard let producer else { throw ConnectorError("Kafka: a batch was not prepared") }
        // Nobody could end the transaction of a producer that the log does not know.
        if !hasMarks, await batch.isRecorded?.value == false { throw ConnectorError("Kafka: the log lacks the batch") }
        let kept: CachedText =
            kept?.ifValid(for: batch)
            ?? CachedText(
                SinkText(
                    batch, of: sink, format, slices: progress.slices, isMessages: true, hasTombstones: !sink.key.isEmpty
                ), of: batch)
        self.kept = kept
        let (hasKey, part): (Bool, Range<Int>?) = (!sink.key.isEmpty, batch.record.part?.rows)
        while progress.arrived < progress.slices {
            if let part, progress.rows >= part.upperBound { return }
            // The first batch may take minutes, so it can be cancelled. The next writer continues after the last mark.
            guard !Task.isCancelled else { throw ConnectorError("Kafka: the sink has stopped") }
            var (rows, next) = (RecordSet(), progress.arrived)
            var envelopes = KafkaEnvelopes(sink)
            // The slices that have rows.
            var filled: [Int] = []
            repeat {
                let before: Int = rows.count
                kept.text.forEach(of: kept.rows(ofSlice: next), in: part) { key, line, changes, row in
                    rows.append(key: key, value: hasKey && changes.weight(at: row) < 0 ? nil : line)
                    envelopes.add(changes, row: row, hasKey: key != nil)
                }
                if rows.count > before { filled.append(next) }
                next += 1
            } while part == nil && next < progress.slices && rows.bytes.count < transactionBytes
            if hasKey, rows.lengths.contains(where: { $0.key < 0 }) { hadNullKey = true }
            let mark = KafkaSinkMarker(
                epoch: progress.epoch, arrived: part == nil ? next : progress.arrived, rows: part?.upperBound ?? 0)
            var marks = RecordSet()
            if isExact {
                for former in former { marks.append(key: Array(former.utf8), value: nil) }
                marks.append(key: Array(producer.utf8), value: Array(mark.text.utf8))
            }
            do throws(LogError) {
                let end = try await output.append(rows, in: envelopes.all, marks: marks, if: batch.isRecorded)
                if isExact { (marksEnd, former, hasMarks) = (end, [], true) }
                transactionBytes = min(transactionBytes + transactionBytesMax / 64, transactionBytesMax)
            } catch {
                var failure = ConnectorError(kafka: error)
                if error.code != .recordTooLarge {
                    transactionBytes = max(1, min(transactionBytes, rows.bytes.count) / 2)
                } else if filled.count == 1 {
                    failure.refusal = kept.text.refusal(
                        of: part ?? 0..<rows.count, in: kept.rows(ofSlice: filled[0]), slice: filled[0],
                        isTooLarge: true)
                } else {
                    // The next try sends one slice at a time, which shows the slice with the row that is too large.
                    transactionBytes = 1
                }
                throw failure
            }
            (progress.arrived, progress.rows) = (mark.arrived, mark.rows)
        }
        self.kept = nil
    }
}

/// The note that the log stores for a batch on its way to Kafka: which producer writes the batch, and how much of the
/// batch had arrived before that producer began.
package struct KafkaSinkNote: Equatable {
    /// The producer's name. No two producers have the same name.
    package var producer: String
    /// The offset from which the producer's marks for this batch are found.
    package var marksFrom: Int64
    package var slices: Int
    package var arrived: Int
    /// How many rows of the first incomplete slice had arrived. The number is 0 unless a row was refused.
    package var rows: Int

    package var text: String { "\(producer),\(marksFrom),\(slices),\(arrived)" + (rows > 0 ? ",\(rows)" : "") }

    package init(producer: String, marksFrom: Int64, slices: Int, arrived: Int, rows: Int = 0) {
        (self.producer, self.marksFrom, self.slices, self.arrived, self.rows) = (
            producer, marksFrom, slices, arrived, rows
        )
    }

    /// Parses a note. Returns nil if the text is not a note.
    package init?(_ text: String) {
        let fields = text.split(separator: ",")
        guard (4...5).contains(fields.count), let marksFrom = Int64(fields[1]), let slices = Int(fields[2]),
            let arrived = Int(fields[3]), slices > 0, (0...slices).contains(arrived),
            let rows = fields.count > 4 ? Int(fields[4]) : 0, rows >= 0
        else { return nil }
        self.init(producer: String(fields[0]), marksFrom: marksFrom, slices: slices, arrived: arrived, rows: rows)
    }
}

/// The record that a transaction writes to the topic of marks. It identifies a batch by its last epoch, and says how
/// many slices of the batch have arrived, and how many rows of the next slice.
package struct KafkaSinkMarker: Equatable {
    package var epoch: Epoch
    package var arrived: Int
    package var rows: Int

    package var text: String { "\(epoch) \(arrived)" + (rows > 0 ? " \(rows)" : "") }

    package init(epoch: Epoch, arrived: Int, rows: Int = 0) {
        (self.epoch, self.arrived, self.rows) = (epoch, arrived, rows)
    }

    /// Parses a mark. Returns nil if the bytes are not a mark.
    package init?(_ bytes: [UInt8]) {
        let fields = String(decoding: bytes, as: UTF8.self).split(separator: " ")
        guard (2...3).contains(fields.count), let epoch = Int64(fields[0]), let arrived = Int(fields[1]),
            let rows = fields.count > 2 ? Int(fields[2]) : 0, rows >= 0
        else { return nil }
        self.init(epoch: Epoch(epoch), arrived: arrived, rows: rows)
    }
}
