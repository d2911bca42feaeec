internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Lake
internal import Log
internal import Reading
internal import Session

/// The route `POST /topics/{topic}/records`, through which applications send data to a table. Such a request is called
/// a *push*, and a *topic* is the table's part of the log, the durable store of all records.
///
/// The route checks the client's rights or the webhook's signature, unpacks the body, splits it into records and
/// appends them to the log. The answer says how many records were accepted or refused. Small, plain pushes usually
/// bypass this route and take the faster ``PushShortcut``.
struct RecordRoutes {
    let sessions: Sessions
    let runtime: NodeRuntime
    let bodies: BodyReader
    let secrets: Secrets

    static let path: String = "/topics/{topic}/records"
    /// The most bytes of a topic's name.
    private static let nameBytesMax = 249
    private static let keyHeader = HTTPField.Name("Idempotency-Key")

    func add(to router: Router<NodeRequestContext>) {
        router.post(RouterPath(Self.path)) { request, context in try await append(request, context) }
    }

    /// Appends a push's records. `?judged=1` waits until the table has accepted or refused each record, and so also
    /// counts the late ones. `?strict=1` answers 422 if no record is usable. `?origin=` names the sender, so that other
    /// senders do not make its records late.
    private func append(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let topic = try context.name("topic")
        let parameters = request.parameters
        let (isJudged, isStrict) = (try parameters.isOn("judged"), try parameters.isOn("strict"))
        let settings = try isJudged ? QueryRoutes.settings(parameters) : SessionSettings()
        guard topic.utf8.count <= Self.nameBytesMax else {
            throw Failure(.notFound, "there is no topic with such a long name")
        }
        let signed: SignedPush? = try SignedPush(request, to: await runtime.tables(of: topic))
        if signed == nil {
            guard context.admission != nil else { throw Self.changed(topic) }
            try await context.require(.write(topic: topic, deletes: false), runtime, for: "push")
        }
        // The memory stays reserved until the records are in the log.
        let reservation = runtime.memory.share(.buffers)
        defer { reservation.set(0) }
        let bytesMax: Int? = signed.map { _ in min(bodies.bytesMax, Webhook.bodyBytesMax) }
        let sent: [UInt8] = try await bodies.read(request, context, max: bytesMax, in: reservation)
        let delivery: Webhook.Delivery? = try signed?.check(sent, secrets)
        if let challenge: String = delivery?.challenge { return Response(["challenge": JSON(challenge)] as JSON) }
        let body = try delivery?.payload ?? bodies.unpacked(sent, request, in: reservation)
        // A webhook's key ignores the body, because senders change small things in it when they try again.
        let key = try delivery?.key.map { AppendKey(key: $0, bodyHash: 0) } ?? Self.key(request, body)
        let tables: [TableSchema] = await runtime.tables(of: topic)
        guard Webhook(tables) == signed?.webhook else { throw Self.changed(topic) }
        let origin: Origin? = try parameters.get("origin").map { try Ingest.origin(named: $0, tables) }
        let ingest = try Ingest(
            try await lines(of: body, request, tables, in: reservation), tables: tables,
            formats: runtime.connectors.formats,
            charset: request.headers[.contentType].flatMap(Self.charset)
        ) {
            try bodies.hold(max(body.count, $1), records: $0, in: reservation)
        }
        // A body may take long to arrive, so the rights may have changed.
        if signed == nil {
            let caller = Caller(context.client, runtime)
            let rights: Rights? = try await caller.rights()
            try await caller.require([.write(topic: topic, deletes: ingest.deletes)], rights, for: "push")
            // The client's next pushes may take the ``PushShortcut``.
            ClientConnection.current?.admission.with {
                if !tables.isEmpty {
                    $0?.allow(pushTo: topic, deletes: ingest.deletes, for: context.admission, under: rights?.policy)
                }
            }
        }
        let requests: [AppendRequest] = [AppendRequest(count: ingest.records.count, origin: origin)]
        let receipt: AppendReceipt
        let push: @Sendable () async throws -> AppendReceipt = { [runtime, records = ingest.records] in
            try await runtime.push(records, to: topic, requests: requests, idempotency: key)
        }
        do {
            // A push with an idempotency key is cancelled if its client leaves, because that client will repeat it.
            receipt = try await key == nil ? push() : context.whileConnected(push)
        } catch let error as CoordinationError {
            throw Failure(error)
        }
        var verdict = AppendValidation(
            receipt.screened ?? ingest.records, tables: receipt.tables,
            appendTime: receipt.appendTime ?? WallClock.microseconds,
            parsed: receipt.parsed)
        let estimate: AppendValidation.LatenessEstimate = verdict.estimate(runtime.lateForecast, receipt, requests)
        var notice: JSON = [:]
        if isJudged {
            do throws(SessionError) {
                verdict = try await sessions.open(settings).judged(
                    verdict, receipt, topic: topic, tables: receipt.tables)
            } catch {
                // The records are stored. An error would make the client send them again.
                notice = ["notice": JSON("not judged yet: \(error.message)")]
            }
        }
        if !isJudged || !notice.isEmpty { verdict.add(estimate) }
        let answer = ingest.answer(receipt, verdict, isJudged: isJudged && notice.isEmpty) + notice
        let counts = verdict.counts
        guard isStrict, counts.accepted == 0, counts.refused > 0 else { return Response(answer) }
        var response = Response(Ingest.refusal(verdict, topic: topic) + answer)
        response.status = .unprocessableContent
        return response
    }

    /// Returns the text to split into records: the body itself, or the JSON lines that an Arrow stream or a
    /// ``PackedFormat`` is converted to.
    private func lines(
        of body: [UInt8], _ request: Request, _ tables: [TableSchema], in reservation: MemoryBudget.Share
    ) async throws -> [UInt8] {
        if request.headers[.contentType].map(ArrowStreamWriter.isNamed) == true {
            return try await lines(ofArrow: body, tables, in: reservation)
        }
        guard let table: TableSchema = tables.first,
            let format = runtime.connectors.formats.format(of: table) as? any PackedFormat
        else { return body }
        do throws(ConnectorError) {
            let mediaType: String? = request.headers[.contentType]
            if let line: [UInt8] = try await format.line(ofMessage: body, mediaType: mediaType, for: table) {
                return line
            }
        } catch {
            throw Failure(.notReady, error.message)
        }
        do {
            // Unpacking may take seconds, so it gets its own thread.
            return try await DedicatedThread().run { [bodies] in
                Result { try format.unpack(body, for: table) { try bodies.hold(body.count + $0, in: reservation) } }
            }.get()
        } catch let error as ConnectorError {
            throw Failure(error.isFinal ? .badRequest("format") : .notReady, "the body \(error.message)")
        }
    }

    private func lines(ofArrow body: [UInt8], _ tables: [TableSchema], in reservation: MemoryBudget.Share) async throws
        -> [UInt8]
    {
        if let table: TableSchema = tables.first, table.formatName != "json" {
            throw Failure(
                .badRequest("format"),
                "table \"\(table.name)\" has the format \(table.formatName), and only one of JSON takes Arrow's streams",
                hint: "Send the records in the table's format.")
        }
        do {
            return try await DedicatedThread().run { [bodies] in
                Result {
                    try ArrowStreamReader.lines(of: body) { size in
                        guard size <= bodies.bytesMax else {
                            throw Failure(
                                .tooLarge, "as JSON, the rows have more than \(bodies.bytesMax) bytes",
                                hint: "Send fewer rows at once.")
                        }
                        try bodies.hold(body.count + size, in: reservation)
                    }
                }
            }.get()
        } catch let error as LakeError {
            throw error.kind == .lasting
                ? Failure(.badRequest("format"), "the body \(error)") : Failure(.notReady, "\(error)")
        }
    }

    private static func changed(_ topic: String) -> Failure {
        Failure(.notReady, "the table of topic \"\(topic)\" has just changed; send the request again")
    }

    /// Returns the encoding in `Content-Type: text/csv; charset=…`, or nil for UTF-8, which is the default.
    static func charset(of contentType: String) -> String? {
        guard contentType.utf8.contains(UInt8(ascii: ";")) else { return nil }
        let parameters = contentType.lowercased().split(separator: ";").dropFirst()
        let texts = parameters.map { $0.filter { $0 != " " && $0 != "\"" } }
        return texts.first { $0.hasPrefix("charset=") && $0 != "charset=utf-8" }.map { String($0.dropFirst(8)) }
    }

    private static func key(_ request: Request, _ body: [UInt8]) throws(Failure) -> AppendKey? {
        guard let name = keyHeader, let text = request.headers[name] else { return nil }
        guard (1...128).contains(text.utf8.count) else {
            throw Failure(
                .badRequest("idempotency_key"), "Idempotency-Key has \(text.utf8.count) bytes; it must have 1 to 128")
        }
        return AppendKey(key: text, bodyHash: Ingest.hash(body))
    }
}
