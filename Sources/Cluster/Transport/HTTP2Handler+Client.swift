internal import Binary
internal import NIOCore

// The client's side of a connection between nodes: it begins the handshake, sends calls, collects their answers and
// opens streams. Only the node that has made a connection may start calls and streams on it.

/// A call from this node whose answer has not arrived yet.
struct ClientCall {
    let call: OutgoingCall
    let timer: Scheduled<Void>?
    var status: Int?
    var message = ""
    var answer: [UInt8] = []

    func fail(_ error: CallError) {
        timer?.cancel()
        call.finish(.failure(error))
    }
}

extension HTTP2Handler {
    func beginHandshake() {
        guard case .client(let handshake, let purpose, _) = role else { return }
        let hello = OutgoingCall(path: WirePath.hello, body: handshake.hello, timeout: limits.handshakeTimeout)
        onLoopCompletion(of: hello) { handler, outcome in
            handler.welcomed(outcome, handshake, purpose)
        }
        send(hello)
    }

    private func welcomed(_ outcome: OutgoingCall.Outcome, _ handshake: ClientHandshake, _ purpose: ConnectionPurpose) {
        do throws(CallError) {
            switch try handshake.receiveWelcome(try outcome.get()) {
            case .open(let peer):
                try checkCertificate(of: peer.node)
                open(peer, purpose)
            case .prove(let proof, let peer):
                try checkCertificate(of: peer.node)
                let call = OutgoingCall(path: WirePath.proof, body: proof, timeout: limits.handshakeTimeout)
                onLoopCompletion(of: call) { handler, outcome in
                    switch outcome {
                    case .success: handler.open(peer, purpose)
                    case .failure(let error): handler.refuse(error)
                    }
                }
                send(call)
            }
        } catch {
            refuse(error)
        }
    }

    /// Runs `body` with the outcome of one of this handler's own calls. Both run on the event loop.
    private func onLoopCompletion(
        of call: OutgoingCall, _ body: @escaping @Sendable (HTTP2Handler, OutgoingCall.Outcome) -> Void
    ) {
        let connection = connection
        call.onCompletion { outcome in
            connection.onLoopNow { handler in
                if let handler { body(handler, outcome) }
            }
        }
    }

    /// Starts a call. The connection must be open.
    func start(_ call: OutgoingCall) {
        guard peer != nil else {
            call.finish(.failure(CallError(.unavailable, "the connection to \(connection.address) is not open yet")))
            return
        }
        guard !isServer else {
            call.finish(.failure(CallError(.invalidArgument, "only the side that made the connection can make calls")))
            return
        }
        guard calls.count < limits.callsMax else {
            call.finish(
                .failure(CallError(.overloaded, "\(calls.count) calls wait on the connection to \(connection.address)"))
            )
            return
        }
        shared.counters.update { $0.callsMade += 1 }
        send(call)
    }

    private func send(_ call: OutgoingCall) {
        guard let context, !call.isFinished else { return }
        guard call.body.count <= limits.bodyBytesMax else {
            let size = call.body.count
            call.finish(
                .failure(CallError(.tooLarge, "a call of \(size) bytes exceeds the limit of \(limits.bodyBytesMax)")))
            return
        }
        do throws(CallError) {
            var headers = [HTTP2Header(WirePath.timeout, String(call.timeout.nanoseconds / 1_000_000))]
            if let ticket: CallTicket = call.ticket { headers.append(HTTP2Header(WirePath.ticket, ticket.header)) }
            let stream = try submit(call.path, headers, endOfStream: call.body.isEmpty)
            session.enqueue(call.body, on: stream)
            session.end(stream)
            call.stream = stream
            let timer = context.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(call.timeout)) {
                self.abandon(
                    call,
                    CallError(.deadlineExceeded, "no answer to \(call.path) from \(self.name) within \(call.timeout)"))
                self.flush()
            }
            calls[stream] = ClientCall(call: call, timer: timer)
        } catch {
            call.finish(.failure(error))
        }
    }

    private var name: String { peer.map { "\($0)" } ?? connection.address }

    private func submit(
        _ path: String, _ headers: [HTTP2Header], endOfStream: Bool
    ) throws(CallError) -> HTTP2StreamID {
        let head = [
            HTTP2Header(":method", "POST"), HTTP2Header(":scheme", shared.tls == nil ? "http" : "https"),
            HTTP2Header(":authority", "dataprism"), HTTP2Header(":path", path),
        ]
        let stream = try session.submitRequest(head + headers, endOfStream: endOfStream)
        // A client's streams have odd numbers.
        if Int(stream) / 2 + 1 >= limits.connectionStreamsMax { connection.wearOut() }
        return stream
    }

    /// Gives up a call and resets its stream, so that the peer stops working on it.
    func abandon(_ call: OutgoingCall, _ reason: CallError) {
        guard let stream = call.stream, let entry = calls.removeValue(forKey: stream) else {
            call.finish(.failure(reason))
            return
        }
        shared.counters.update { $0.callsFailed += 1 }
        entry.fail(reason)
        session.reset(stream, code: HTTP2ErrorCode.cancel)
    }

    // MARK: - Answers

    func receiveAnswer(_ headers: [HTTP2Header], on stream: HTTP2StreamID, isEnd: Bool) {
        let status = headers.first { $0.name == WirePath.status }.flatMap { Int($0.value) }
        let message = headers.first { $0.name == WirePath.message }?.value ?? ""
        if streams[stream] != nil {
            // For an accepted stream, the header has no more content. For a refused stream, it gives the reason and
            // ends the stream.
            if status != 0 {
                let reason = CallError(
                    status.flatMap(CallStatus.init(rawValue:)) ?? .internalFailure,
                    message.isEmpty ? "refused" : message)
                byteStreamFailed(stream, reason)
                session.reset(stream, code: HTTP2ErrorCode.none)
            } else if isEnd {
                streamFinished(stream)
            }
            return
        }
        guard calls[stream] != nil else { return }
        calls[stream]?.status = status
        calls[stream]?.message = message
        if isEnd { answerEnded(stream) }
    }

    func receiveAnswerBody(_ bytes: UnsafeRawBufferPointer, of stream: HTTP2StreamID) {
        // This reads only the count. A copy of the call would share its answer's buffer, so that each new chunk would
        // copy all earlier ones.
        guard let count = calls[stream]?.answer.count else { return }
        guard count + bytes.count <= limits.bodyBytesMax else {
            if let call = calls[stream]?.call {
                abandon(call, CallError(.tooLarge, "the answer to \(call.path) exceeds \(limits.bodyBytesMax) bytes"))
            }
            return
        }
        calls[stream]?.answer.append(contentsOf: bytes)
        session.consume(bytes.count, of: stream)
    }

    func answerEnded(_ stream: HTTP2StreamID) {
        guard let call = calls.removeValue(forKey: stream) else { return }
        call.timer?.cancel()
        if call.status == 0 {
            call.call.finish(.success(call.answer))
            return
        }
        shared.counters.update { $0.callsFailed += 1 }
        let status = call.status.map { CallStatus(rawValue: $0) ?? .internalFailure } ?? .corrupt
        call.call.finish(.failure(CallError(status, call.message, payload: call.answer)))
    }

    func callClosed(_ call: ClientCall, code: UInt32) {
        shared.counters.update { $0.callsFailed += 1 }
        let status = isEnding ? .unavailable : HTTP2ErrorCode.status(of: code)
        call.fail(CallError(status, "\(name) reset the call of \(call.call.path) with code \(code)"))
    }

    // MARK: - Streams

    func open(_ stream: ByteStream, metadata: [UInt8], receiver: StreamReceiver) {
        let refusal: CallError
        do throws(CallError) {
            guard peer != nil, !isServer else {
                throw CallError(
                    .unavailable, "only the side that made the connection can open streams, once it is open")
            }
            let id = try submit(
                stream.path, [HTTP2Header(WirePath.metadata, Hex.encode(metadata))], endOfStream: false)
            register(stream, id, receiver)
            service(stream)
            return
        } catch {
            refusal = error
        }
        stream.markClosed()
        receiver.onClose(refusal)
    }
}
