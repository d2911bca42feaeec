internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The sink that posts a table's or view's changes to a server, at least once. Each batch of changes is cut into
/// *slices* with about the configured number of rows. Each slice is one request, and they are sent one after the other.
///
/// A request is repeated until the answer is 2xx. Repeated requests, even after a crash, have the same rows and the
/// same `Idempotency-Key`, so that the server can recognise them. No other rows ever get that key.
actor HTTPSink: SinkTarget {
    private let sink: SinkDefinition
    private let url: String
    private let format: any RecordFormat
    private let rowsMax: Int
    private let poster: any Poster
    private let secrets: Secrets
    /// The reference to the secret that has additional headers.
    private let headers: String?
    /// The batch that is on its way, and how many of its slices have arrived.
    private var begun: (epoch: Epoch, slices: Int) = (0, 0)
    private var kept: CachedText?
    /// The server has asked not to come back before this.
    private var notBefore: ContinuousClock.Instant?

    /// How much of a refusal is shown.
    private static let refusalShownMax = 200
    /// The answers that blame the rows of a request, and the one that blames their size.
    private static let (rowStatuses, tooLarge): ([Int], Int) = ([400, 413, 422], 413)

    init(_ sink: SinkDefinition, _ context: SinkContext, _ poster: any Poster, _ secrets: Secrets) throws(OptionError) {
        let options = context.options
        (self.sink, self.poster, self.secrets) = (sink, poster, secrets)
        headers = options.text("headers")
        url = try options.required("url")
        format = context.format
        rowsMax = Int(try options.integer("batch_rows") ?? 1)
    }

    nonisolated var knowsArrival: Bool { false }

    /// Returns false if a batch was recorded, because the sink cannot know whether that batch has arrived.
    func open(_ last: SinkRecord?) -> Bool { last == nil }

    /// Returns the note that the log stores for the batch: the number of requests, a comma, and a random text for the
    /// idempotency keys. The number is stored because with other workers the same batch may count its rows otherwise.
    /// The random text keeps every other log, even a copy of this log, from making the same keys.
    ///
    /// A batch that an early version of Dataprism has recorded may have a note with only the number, with or without a
    /// plus before it. Such a batch is repeated with the keys that it had then.
    func prepare(_ batch: SinkBatch) -> String? {
        if let note: String = batch.record.note { return note }
        let count: Int = SinkText.sliceCount(batch.rowCount, rowsMax: rowsMax)
        return "\(count),\(String(UInt128.random(in: 0...UInt128.max), radix: 36))"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        let (epoch, part): (Epoch, SinkPart?) = (batch.record.to.epoch, batch.record.part)
        let note: [Substring] = batch.record.note?.split(separator: ",") ?? []
        if begun.epoch != epoch { (begun, kept) = ((epoch, 0), nil) }
        let count: Int =
            part?.slices ?? note.first.flatMap { Int($0) } ?? SinkText.sliceCount(batch.rowCount, rowsMax: rowsMax)
        let isOld: Bool = note.count == 1 && note[0].first != "+"
        let kept: CachedText =
            kept?.ifValid(for: batch)
            ?? CachedText(SinkText(batch, of: sink, format, slices: max(count, 1), repeatsOldBatch: isOld), of: batch)
        self.kept = kept
        let name: String = "\(sink.plainName)-\(note.count > 1 ? String(note[1]) : "\(sink.id)")-\(epoch)"
        begun.slices = max(begun.slices, part?.slice ?? 0)
        if part?.rows != nil { return try await post(begun.slices, part, kept, name: name) }
        let before: Int = begun.slices
        while begun.slices < kept.text.sliceCount {
            do { try await post(begun.slices, part, kept, name: name) } catch {
                throw error.after(progress: begun.slices > before)
            }
            begun.slices += 1
        }
        self.kept = nil
    }

    /// Posts a slice, or the part's rows of it.
    private func post(_ slice: Int, _ part: SinkPart?, _ kept: CachedText, name: String) async throws(ConnectorError) {
        let range: Range<Int>? = part?.rows
        let rows: SinkRows = kept.rows(ofSlice: slice)
        var file: SinkFile = kept.text.file()
        let body: [UInt8] = try file.add(rows, range) + file.finish()
        let count: Int = file.count
        guard count > 0 else { return }
        var key: String = "\(name)-\(slice)"
        if part?.slice == slice { key += "-\(range?.lowerBound ?? 0)-\(count)" }
        let answer: PostAnswer = try await post(body, key: key)
        guard !(200...299).contains(answer.status) else { return }
        notBefore = answer.retryAfter.map { .now + $0 }
        let wait = answer.retryAfter.map { " and asks to wait \($0.components.seconds) s" } ?? ""
        var error = ConnectorError(
            "\(url) answers \(answer.status)\(wait): \(answer.text.prefix(Self.refusalShownMax))")
        if Self.rowStatuses.contains(answer.status) {
            error.refusal = kept.text.refusal(
                of: range ?? 0..<count, in: rows, slice: slice, isTooLarge: answer.status == Self.tooLarge)
        }
        throw error
    }

    private func post(_ body: [UInt8], key: String) async throws(ConnectorError) -> PostAnswer {
        let given = try headers.map { (place) throws(ConnectorError) in try Self.headers(secrets.value(place)) } ?? []
        let own = [
            (name: "Content-Type", value: format.description.output?.mediaType ?? "application/octet-stream"),
            (name: "Idempotency-Key", value: Self.printable(key)),
        ].filter { own in !given.contains { $0.name.lowercased() == own.name.lowercased() } }
        if let notBefore {
            do {
                try await Task.sleep(until: notBefore)
            } catch {
                throw ConnectorError("the sink has stopped")
            }
        }
        notBefore = nil
        return try await poster.post(body, to: url, headers: own + given)
    }

    /// Parses a text with one header on each line. An error does not quote the line, because the headers are secret.
    static func headers(_ text: String, of owner: String = "sink") throws(ConnectorError) -> [(
        name: String, value: String
    )] {
        try text.split(whereSeparator: \.isNewline).enumerated().map { (number, line) throws(ConnectorError) in
            let colon = line.firstIndex(of: ":") ?? line.startIndex
            let name = line[..<colon]
            guard !name.isEmpty, name.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
                line.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F || $0 == 0x09 })
            else { throw ConnectorError("line \(number + 1) of the \(owner)'s headers is not \"Name: value\"") }
            let value = line[line.index(after: colon)...].drop { $0 == " " || $0 == "\t" }
            return (String(name), String(value))
        }
    }

    /// Makes a text fit for a header, which may contain only ASCII.
    private static func printable(_ text: String) -> String {
        String(decoding: text.utf8.map { $0 > 0x20 && $0 < 0x7F ? $0 : UInt8(ascii: "_") }, as: UTF8.self)
    }
}
