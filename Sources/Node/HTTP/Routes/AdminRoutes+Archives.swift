internal import Coordination
internal import HTTPTypes
internal import Hummingbird
internal import Log
internal import NIOCore
internal import Session

// The HTTP handlers behind `dataprism snapshot export` and `import`. They let an operator download a snapshot, the
// saved state of all views, as one file, and upload that file again later. The file travels as the HTTP body, so a
// client never names a path on the node.

extension AdminRoutes {
    /// Converts the error. If a snapshot is damaged, the hint says to keep the nodes running, because their memory may
    /// hold the last copy of the state.
    static func failure(ofSnapshot error: CoordinationError) -> Failure {
        var failure = SessionError(error)
        if error.code == .sourceFailed {
            failure.hint = "Keep the nodes running. Run `dataprism snapshot create`, and verify the new snapshot."
        }
        return Failure(failure)
    }

    func exportSnapshot(_ epoch: Epoch) async throws -> Response {
        let export: SnapshotExport
        do throws(CoordinationError) {
            export = try await runtime.exportSnapshot(epoch)
        } catch {
            throw Self.failure(ofSnapshot: error)
        }
        let body = ResponseBody(contentLength: export.bytes) { writer in
            try await writer.write(ByteBuffer(bytes: export.head))
            while let chunk = try await export.next() { try await writer.write(ByteBuffer(bytes: chunk)) }
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: [.contentType: AdminRoute.fileType], body: body)
    }

    func importSnapshot(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        try request.parameters.check(single: [])
        if request.headers[.expect] != nil {
            try await context.channel.triggerUserOutboundEvent(ConnectionWatch.Event.bodyWanted)
        }
        // A client that falls silent must not keep other imports out.
        let channel = context.channel
        func watch() -> Scheduled<Void> {
            channel.eventLoop.scheduleTask(in: .seconds(60)) { channel.close(promise: nil) }
        }
        var silence = watch()
        defer { silence.cancel() }
        let intake = runtime.importSnapshot()
        do {
            for try await chunk in request.body {
                silence.cancel()
                try await intake.add(chunk.withUnsafeReadableBytes { Array($0) })
                silence = watch()
            }
            silence.cancel()
            return try Response(encoding: try await intake.finish())
        } catch let error as CoordinationError {
            throw Failure(error)
        }
    }
}
