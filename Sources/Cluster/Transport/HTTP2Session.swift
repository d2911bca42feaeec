internal import CNghttp2

// Nodes talk to each other over HTTP/2. This file wraps the C library that speaks the protocol, so that `HTTP2Handler`,
// which owns the socket, deals only with Swift values. A budget is a limit on how often a peer may send a kind of
// frame, which protects the node from floods.

/// One side of an HTTP/2 connection. It takes bytes, and gives events and bytes. It knows no socket, clock or thread.
///
/// It wraps libnghttp2, which implements the protocol, and adds budgets that nghttp2 1.52 lacks. Rules:
/// - The owner calls ``receive(_:now:into:)`` with the received bytes, and then ``withOutput(_:)`` until there is no
///   more output.
/// - The connection's window reopens as soon as bytes arrive. A stream's window reopens only through
///   ``consume(_:of:)``. So one blocked stream never starves the others.
/// - A peer that exceeds a budget gets GOAWAY with ENHANCE_YOUR_CALM, and ``fault`` gives the reason. Resets by the
///   peer and resets that it provokes share one budget.
/// - After an error, or once ``isFinished``, the connection must be closed.
package struct HTTP2Session: ~Copyable {
    package enum Role: Sendable {
        case client, server
    }

    private let session: OpaquePointer
    private let role: Role
    private let state: HTTP2SessionState

    /// Creates a session. Its first output is the preface and its settings.
    ///
    /// - Parameter now: nanoseconds of a monotonic clock.
    package init(role: Role, limits: TransportLimits, now: Int64) {
        self.role = role
        state = HTTP2SessionState(limits: limits, now: now)
        var callbacks: OpaquePointer?
        precondition(nghttp2_session_callbacks_new(&callbacks) == 0, "nghttp2: out of memory")
        defer { nghttp2_session_callbacks_del(callbacks) }
        HTTP2SessionState.install(in: callbacks)
        var option: OpaquePointer?
        precondition(nghttp2_option_new(&option) == 0, "nghttp2: out of memory")
        defer { nghttp2_option_del(option) }
        nghttp2_option_set_no_auto_window_update(option, 1)
        nghttp2_option_set_no_closed_streams(option, 1)
        nghttp2_option_set_max_continuations(option, limits.continuationsMax)
        nghttp2_option_set_max_settings(option, limits.settingsEntriesMax)
        nghttp2_option_set_max_outbound_ack(option, limits.acknowledgementsMax)
        // Our own limit is stricter until a connection is known to carry data. nghttp2 cannot change its limit later.
        nghttp2_option_set_stream_reset_rate_limit(
            option, UInt64(limits.dataResets.burst), UInt64(limits.dataResets.perSecond))
        // Frames of types unknown to nghttp2 are passed to us, so that we can count and drop them.
        for type in HTTP2SessionState.unknownTypes { nghttp2_option_set_user_recv_extension_type(option, type) }
        let context = Unmanaged.passUnretained(state).toOpaque()
        var made: OpaquePointer?
        switch role {
        case .client: precondition(nghttp2_session_client_new2(&made, callbacks, context, option) == 0)
        case .server: precondition(nghttp2_session_server_new2(&made, callbacks, context, option) == 0)
        }
        guard let made else { preconditionFailure("nghttp2: no session") }
        session = made
        submitSettings(
            streamsMax: role == .server ? limits.strangerStreamsMax : 0, windowBytes: limits.controlWindowBytes,
            headerBytesMax: limits.headerBytesMax, dataFrameBytes: TransportLimits.leastDataFrameBytes)
        nghttp2_session_set_local_window_size(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), 0, Int32(limits.connectionWindowBytes))
    }

    deinit {
        nghttp2_session_del(session)
    }

    // MARK: - Bytes

    /// Reads bytes from the peer, and appends the resulting events to `events`.
    ///
    /// - Throws: `corrupt` if the bytes are not HTTP/2, `overloaded` if the peer reads no answers. Then close the
    ///   connection.
    package mutating func receive(
        _ bytes: UnsafeRawBufferPointer, now: Int64, into events: inout [HTTP2Event]
    ) throws(CallError) {
        state.now = now
        let read = nghttp2_session_mem_recv(
            session, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), bytes.count)
        events.append(contentsOf: takeEvents())
        reopenConnectionWindow()
        stopIfOverBudget()
        guard read >= 0 else {
            let status: CallStatus = read == Int(NGHTTP2_ERR_FLOODED.rawValue) ? .overloaded : .corrupt
            throw CallError(status, "cannot read HTTP/2 from the peer: \(Self.text(of: read))")
        }
    }

    /// Passes the next bytes to send to `body`, within which alone they are valid. Returns nil if there are none now.
    package mutating func withOutput<Result>(
        _ body: (UnsafeRawBufferPointer) -> Result
    ) throws(CallError) -> Result? {
        var bytes: UnsafePointer<UInt8>?
        let length = nghttp2_session_mem_send(session, &bytes)
        stopIfOverBudget()
        guard length >= 0 else {
            throw CallError(.internalFailure, "cannot write HTTP/2: \(Self.text(of: length))")
        }
        guard length > 0, let bytes else { return nil }
        return body(UnsafeRawBufferPointer(start: bytes, count: length))
    }

    /// The events since the last call. Output can cause events, too, because it ends streams. ``receive(_:now:into:)``
    /// delivers these first.
    package mutating func takeEvents() -> [HTTP2Event] {
        let events = state.events
        state.events = []
        return events
    }

    /// Whether nothing more will be read or written.
    package var isFinished: Bool {
        nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0
    }

    /// Why the session was ended through the peer's fault. nil if it was not.
    package var fault: String? { state.fault }

    /// How many streams are open, in both directions.
    package var openStreams: Int { state.open.count }

    private func reopenConnectionWindow() {
        guard state.bodyBytes > 0 else { return }
        nghttp2_session_consume_connection(session, state.bodyBytes)
        state.bodyBytes = 0
    }

    /// A callback must not end the session while it sends. So the budgets are checked after each call.
    private func stopIfOverBudget() {
        guard state.fault != nil, !state.isTerminated else { return }
        state.isTerminated = true
        nghttp2_session_terminate_session(session, HTTP2ErrorCode.enhanceYourCalm)
    }

    // MARK: - Streams

    /// Opens a stream as the client. Send its body with ``enqueue(_:on:)``, unless `endOfStream`.
    package mutating func submitRequest(
        _ headers: [HTTP2Header], endOfStream: Bool
    ) throws(CallError) -> HTTP2StreamID {
        let stream = Self.withFields(headers) { fields, count in
            guard !endOfStream else { return nghttp2_submit_request(session, nil, fields, count, nil, nil) }
            var provider = Self.bodyProvider
            return nghttp2_submit_request(session, nil, fields, count, &provider, nil)
        }
        guard stream > 0 else {
            throw CallError(.unavailable, "cannot open a stream: \(Self.text(of: Int(stream)))")
        }
        state.open.insert(stream)
        if !endOfStream { state.bodies[stream] = OutboundBody() }
        return stream
    }

    /// Answers a stream, as the server.
    package mutating func submitResponse(
        _ headers: [HTTP2Header], on stream: HTTP2StreamID, endOfStream: Bool
    ) {
        // An answer to a stream that was just reset goes nowhere. nghttp2 reports that, and nothing is lost.
        if !endOfStream { state.bodies[stream] = OutboundBody() }
        let result = Self.withFields(headers) { fields, count in
            guard !endOfStream else { return nghttp2_submit_response(session, stream, fields, count, nil) }
            var provider = Self.bodyProvider
            return nghttp2_submit_response(session, stream, fields, count, &provider)
        }
        if result != 0 { state.bodies[stream] = nil }
    }

    /// Queues bytes of a stream's body. The caller must limit the queue (``queuedBytes(of:)``).
    package mutating func enqueue(_ bytes: [UInt8], on stream: HTTP2StreamID) {
        guard !bytes.isEmpty, state.bodies[stream]?.append(bytes) != nil else { return }
        resume(stream)
    }

    /// Ends this side of a stream after everything that is queued.
    package mutating func end(_ stream: HTTP2StreamID) {
        guard state.bodies[stream]?.finish() != nil else { return }
        resume(stream)
    }

    private func resume(_ stream: HTTP2StreamID) {
        guard state.bodies[stream]?.takeDeferral() == true else { return }
        nghttp2_session_resume_data(session, stream)
    }

    /// How many queued bytes of a stream's body are waiting for output.
    package func queuedBytes(of stream: HTTP2StreamID) -> Int { state.bodies[stream]?.byteCount ?? 0 }

    /// For each stream, how many bytes of its body were output since the last call.
    package mutating func takeProgress() -> [HTTP2StreamID: Int] {
        let progress = state.progress
        state.progress.removeAll(keepingCapacity: true)
        return progress
    }

    /// Lets the peer send `count` more bytes on the stream.
    package mutating func consume(_ count: Int, of stream: HTTP2StreamID) {
        nghttp2_session_consume_stream(session, stream, count)
    }

    /// Ends a stream at once, and drops its queue.
    package mutating func reset(_ stream: HTTP2StreamID, code: UInt32) {
        state.ownResets.insert(stream)
        state.bodies[stream] = nil
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, code)
    }

    // MARK: - The connection

    /// Changes what the peer may do: how many streams it opens at once, each stream's window, and the size of a DATA
    /// frame.
    package mutating func submitSettings(
        streamsMax: Int, windowBytes: Int, headerBytesMax: Int, dataFrameBytes: Int
    ) {
        var entries = [
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS.rawValue), value: UInt32(streamsMax)),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue), value: UInt32(windowBytes)),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE.rawValue), value: UInt32(headerBytesMax)),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_FRAME_SIZE.rawValue), value: UInt32(dataFrameBytes)),
        ]
        if role == .client {
            entries.append(
                nghttp2_settings_entry(settings_id: Int32(NGHTTP2_SETTINGS_ENABLE_PUSH.rawValue), value: 0))
        }
        nghttp2_submit_settings(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), &entries, entries.count)
    }

    /// Changes how many resets the peer may cause.
    package mutating func allowResets(_ limit: RateLimit) { state.allowResets(limit) }

    /// Sends a PING. The peer answers with ``HTTP2Event/pong(_:)`` and the same number.
    package mutating func ping(_ number: UInt64) {
        withUnsafeBytes(of: number.littleEndian) { bytes in
            _ = nghttp2_submit_ping(
                session, UInt8(NGHTTP2_FLAG_NONE.rawValue), bytes.baseAddress?.assumingMemoryBound(to: UInt8.self))
        }
    }

    /// Tells the peer that new streams are refused from now on. Open streams continue to their end.
    package mutating func beginDrain(reason: String) {
        let last = nghttp2_session_get_last_proc_stream_id(session)
        var text = Array(reason.utf8.prefix(128))
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), last, HTTP2ErrorCode.none, &text, text.count)
    }

    /// Ends the connection: it sends GOAWAY with `code`, and then ``isFinished`` is true.
    package mutating func terminate(code: UInt32) {
        guard !state.isTerminated else { return }
        state.isTerminated = true
        nghttp2_session_terminate_session(session, code)
    }

    // MARK: - C

    private static var bodyProvider: nghttp2_data_provider {
        nghttp2_data_provider(source: nghttp2_data_source(fd: 0), read_callback: readBodyCallback)
    }

    private static func text(of code: Int) -> String {
        String(cString: nghttp2_strerror(Int32(truncatingIfNeeded: code)))
    }

    /// Lends the headers in nghttp2's form, with all names and values in one block of memory.
    private static func withFields<Result>(
        _ headers: [HTTP2Header], _ body: (UnsafePointer<nghttp2_nv>, Int) -> Result
    ) -> Result {
        var bytes: [UInt8] = []
        for header in headers {
            bytes.append(contentsOf: header.name.utf8)
            bytes.append(contentsOf: header.value.utf8)
        }
        // One extra byte makes sure that there is a base address.
        bytes.append(0)
        return bytes.withUnsafeMutableBufferPointer { bytes in
            guard var next = bytes.baseAddress else { preconditionFailure("empty header block") }
            var fields: [nghttp2_nv] = []
            for header in headers {
                let value = next + header.name.utf8.count
                fields.append(
                    nghttp2_nv(
                        name: next, value: value, namelen: header.name.utf8.count, valuelen: header.value.utf8.count,
                        flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue)))
                next = value + header.value.utf8.count
            }
            return fields.withUnsafeBufferPointer { fields in
                guard let base = fields.baseAddress else { preconditionFailure("empty header block") }
                return body(base, fields.count)
            }
        }
    }
}
