internal import Actors
internal import Commands
internal import Connectors
internal import Dataflow
internal import Hummingbird
internal import NIOCore

/// Reads the body of an HTTP request into memory, and decompresses it. No client may exhaust the node that way, so the
/// reader enforces limits on size and time, and can charge the bytes to the node's memory budget as they arrive.
struct BodyReader: Sendable {
    var bytesMax: Int = PushTarget.bodyBytesMax
    /// How long a client may take to send a body.
    var time = Duration.seconds(60)
    /// The memory that a body may take if nothing else needs any.
    var roomBytes = Int.max

    /// How often a pushed body is in memory: once as it came, and once as records.
    private static let copies = 2
    /// The memory that each record takes besides its bytes: its length, its line and its place in the log.
    private static let recordBytes = 64

    /// The factor by which the buffer for a body of known length grows. Each step copies the body.
    private static let growth: Int = 64

    /// Reads the whole body. If a `reservation` is given, the bytes that have arrived are charged to it.
    func read(
        _ request: Request, _ context: NodeRequestContext, max: Int? = nil, in reservation: MemoryBudget.Share? = nil
    ) async throws -> [UInt8] {
        let max = max ?? bytesMax
        let length = request.headers[.contentLength].flatMap { Int($0) }
        if let length, length > max {
            throw Failure(.tooLarge, "the body has \(length) bytes; the limit is \(max)")
        }
        let encoding = try Self.encoding(request)
        if request.headers[.expect] != nil {
            try await context.channel.triggerUserOutboundEvent(ConnectionWatch.Event.bodyWanted)
        }
        let body = request.body
        let collect = { @Sendable () async throws -> [UInt8] in
            var bytes: [UInt8] = []
            for try await part in body {
                // The buffer grows with the bytes that arrive, so a client cannot claim much memory by only announcing
                // it.
                if bytes.count + part.readableBytes > bytes.capacity, let length {
                    bytes.reserveCapacity(min(length, Self.growth * (bytes.count + part.readableBytes)))
                }
                guard bytes.count + part.readableBytes <= max else {
                    throw Failure(.tooLarge, "the body has more than \(max) bytes")
                }
                try hold(bytes.count + part.readableBytes, in: reservation)
                part.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
            }
            return bytes
        }
        let bytes = ConnectionWatch.timesBody(of: length) ? try await collect() : try await inTime(collect)
        guard length == nil || length == bytes.count else {
            throw Failure(.badRequest("bad_request"), "the body ended after \(bytes.count) of \(length ?? 0) bytes")
        }
        guard let encoding else { return bytes }
        return try inflated(bytes, encoding, max: max, in: reservation)
    }

    private func inTime(_ collect: @escaping @Sendable () async throws -> [UInt8]) async throws -> [UInt8] {
        try await withThrowingTaskGroup(of: [UInt8]?.self) { group in
            group.addTask { try await collect() }
            group.addTask {
                await AsyncSignal().wait(atMost: time)
                try Task.checkCancellation()
                return nil
            }
            guard let first = try await group.next(), let bytes = first else { throw Self.late(time) }
            group.cancelAll()
            return bytes
        }
    }

    static func late(_ time: Duration) -> Failure { Failure(.requestTimeout, "the body did not come within \(time)") }

    /// Decompresses a body that is a compressed file, sent without a Content-Encoding.
    func unpacked(_ body: [UInt8], _ request: Request, in reservation: MemoryBudget.Share) throws(Failure) -> [UInt8] {
        guard request.headers[.contentEncoding] == nil, let encoding = BodyEncoding(firstBytesOf: body) else {
            return body
        }
        return try inflated(body, encoding, max: bytesMax, in: reservation)
    }

    /// Reserves memory for a body and its records, or throws. The client is asked to try again only if that can help.
    func hold(_ bytes: Int, records: Int = 0, in reservation: MemoryBudget.Share?) throws(Failure) {
        guard let reservation, !reservation.set(Self.copies * bytes + Self.recordBytes * records) else { return }
        guard reservation.bytes <= roomBytes else {
            throw Failure(
                .tooLarge, "the body needs more than the \(roomBytes >> 20) MiB of memory that this node has for it",
                hint: "Send fewer records at once, or start the node with more --memory.")
        }
        throw Failure(.notReady, reservation.refusal("the body") + "; try again soon, or send less at once")
    }

    /// Decompresses a body. Memory is reserved while the body grows, because a few compressed bytes may become many.
    private func inflated(
        _ bytes: [UInt8], _ encoding: BodyEncoding, max: Int, in reservation: MemoryBudget.Share?
    ) throws(Failure) -> [UInt8] {
        var refusal: Failure?
        do throws(InflateError) {
            return try encoding.inflate(bytes, bytesMax: max) { size in
                do throws(Failure) { try hold(bytes.count + size, in: reservation) } catch { refusal = error }
                return refusal == nil
            }
        } catch {
            if let refusal { throw refusal }
            throw Failure(error.isTooLarge ? .tooLarge : .badRequest("bad_request"), "the body \(error.message)")
        }
    }

    private static func encoding(_ request: Request) throws(Failure) -> BodyEncoding? {
        guard let text = request.headers[.contentEncoding]?.lowercased(), text != "identity" else { return nil }
        guard let encoding = BodyEncoding(rawValue: text == "x-gzip" ? "gzip" : text) else {
            throw Failure(
                .unsupportedEncoding,
                "Content-Encoding \"\(text.prefix(40))\" is not supported; use one of \(BodyEncoding.allCases.map(\.rawValue).joined(separator: ", "))"
            )
        }
        return encoding
    }
}
