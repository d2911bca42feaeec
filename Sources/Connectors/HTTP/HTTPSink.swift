internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Posts each batch of a sink to a server, at least once. Requests have about the configured number of rows, and are
/// sent one after the other.
///
/// A request is repeated until the answer is 2xx. Repeated requests, even after a crash, have the same rows and the
/// same `Idempotency-Key`, so that the server can recognise them.
actor HTTPSink: SinkTarget {
    private let sink: SinkDefinition
    private let url: String
    private let format: any RecordFormat
    private let rowsMax: Int
    private let poster: any Poster
    private let secrets: Secrets
    /// Where further headers are.
    private let headers: String?
    /// The batch that is on its way, and how many of its slices have arrived.
    private var begun: (epoch: Epoch, slices: Int) = (0, 0)
    /// The server has asked not to come back before this.
    private var notBefore: ContinuousClock.Instant?

    /// How much of a refusal is shown.
    private static let refusalShownMax = 200

    init(_ sink: SinkDefinition, _ context: SinkContext, _ poster: any Poster, _ secrets: Secrets) throws(OptionError) {
        let options = context.options
        (self.sink, self.poster, self.secrets) = (sink, poster, secrets)
        headers = options.text("headers")
        url = try options.required("url")
        format = context.format
        rowsMax = Int(try options.integer("batch_rows") ?? 1)
    }

    nonisolated var knowsArrival: Bool { false }

    /// It is unknown whether the last batch arrived.
    func open(_ last: SinkRecord?) -> Bool { last == nil }

    /// The note is the number of requests. With other workers, the same batch may count its rows otherwise.
    ///
    /// It begins with a plus, unless a build up to wire version 6 began the batch. Those read the number all the same.
    func prepare(_ batch: SinkBatch) -> String? { (isOld(batch) ? "" : "+") + "\(slices(of: batch))" }

    private func isOld(_ batch: SinkBatch) -> Bool { batch.record.note?.first?.isNumber == true }

    private func slices(of batch: SinkBatch) -> Int {
        batch.record.note.flatMap { Int($0) }.map { max($0, 1) }
            ?? SinkText.sliceCount(batch.rowCount, rowsMax: rowsMax)
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        let epoch = batch.record.to.epoch
        if begun.epoch != epoch { begun = (epoch, 0) }
        let text = SinkText(batch, of: sink, format, slices: slices(of: batch), repeatsOldBatch: isOld(batch))
        while begun.slices < text.sliceCount {
            var body = text.header
            let count = text.rows(ofSlice: begun.slices).append(to: &body)
            if count > 0 { try await post(body, key: "\(sink.plainName)-\(sink.id)-\(epoch)-\(begun.slices)") }
            begun.slices += 1
        }
    }

    private func post(_ body: [UInt8], key: String) async throws(ConnectorError) {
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
        let answer = try await poster.post(body, to: url, headers: own + given)
        notBefore = nil
        guard !(200...299).contains(answer.status) else { return }
        notBefore = answer.retryAfter.map { .now + $0 }
        let wait = answer.retryAfter.map { " and asks to wait \($0.components.seconds) s" } ?? ""
        throw ConnectorError("\(url) answers \(answer.status)\(wait): \(answer.text.prefix(Self.refusalShownMax))")
    }

    /// The headers of a text with a line for each. What is wrong is said without them: they are secret.
    private static func headers(_ text: String) throws(ConnectorError) -> [(name: String, value: String)] {
        try text.split(whereSeparator: \.isNewline).enumerated().map { (number, line) throws(ConnectorError) in
            let colon = line.firstIndex(of: ":") ?? line.startIndex
            let name = line[..<colon]
            guard !name.isEmpty, name.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
                line.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F || $0 == 0x09 })
            else { throw ConnectorError("line \(number + 1) of the sink's headers is not \"Name: value\"") }
            let value = line[line.index(after: colon)...].drop { $0 == " " || $0 == "\t" }
            return (String(name), String(value))
        }
    }

    /// A header has ASCII only.
    private static func printable(_ text: String) -> String {
        String(decoding: text.utf8.map { $0 > 0x20 && $0 < 0x7F ? $0 : UInt8(ascii: "_") }, as: UTF8.self)
    }
}
