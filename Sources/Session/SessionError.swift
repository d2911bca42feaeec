package import Coordination
package import Dataflow
package import SQL

/// Why a statement was refused or failed, in PostgreSQL's terms. Each protocol derives the rest of its answer from
/// ``origin``.
package struct SessionError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Origin: Hashable, Sendable {
        /// The fault is in the statement: in its text, or in a relation that it names.
        case statement
        /// The statement failed while it ran: an error in a row, a limit or a time-out.
        case execution
        /// Too many other queries are running.
        case overload
        /// The statement is valid, but the node failed to carry it out.
        case node(CoordinationError.Code)
    }

    package var origin: Origin
    package var code: SQLState
    package var message: String
    /// The place in the text as it was sent: characters, counted from 1.
    package var position: Int?
    package var detail: String?
    package var hint: String?
    /// The names of the objects that the error is about.
    package var schema: String?
    package var table: String?
    package var column: String?
    package var dataType: String?
    package var constraint: String?
    /// Where the error happened, such as the line of a COPY.
    package var context: String?
    /// The name of the function that reports this error in PostgreSQL. It is set only for errors in which client
    /// libraries look at it.
    package var routine: String?
    /// The full error of a row that waits for a recorded function. It contains the call's arguments, which the client
    /// may have no right to read.
    package private(set) var question: String?

    package init(_ origin: Origin, _ code: SQLState, _ message: String, hint: String? = nil) {
        self.origin = origin
        self.code = code
        self.message = message
        self.hint = hint
        guard code == RecordedFunction.waiting, let mark = message.firstRange(of: RecordedFunction.unanswered) else {
            return
        }
        question = message
        self.message = message[..<mark.upperBound] + "a row"
    }

    package init(_ error: SQLError) {
        self.init(.statement, error.code, error.message, hint: error.hint)
        position = error.position
        detail = error.detail
    }

    package init(_ error: CoordinationError) {
        self.init(.node(error.code), Self.state(of: error.code), error.message)
        if let progress = error.progress { message += " (\(progress.done) of \(progress.total) records)" }
        if error.code == .sourceFailed {
            hint =
                "If a server does not answer, check it and its address. If something is missing, put it back and start the node again. If a source has lost a file or records, you can also drop that source and create it anew. If a snapshot is damaged, `dataprism verify --snapshot EPOCH` has it replaced."
        }
    }

    private static func state(of code: CoordinationError.Code) -> SQLState {
        switch code {
        case .conflict, .idempotencyConflict: .serializationFailure
        case .refused, .notWritable: .objectNotInPrerequisiteState
        case .relationUnknown, .topicUnknown: .undefinedTable
        case .notReady, .superseded: .cannotConnectNow
        case .stopped: .adminShutdown
        case .timeout: .queryCanceled
        case .tooLarge: .programLimitExceeded
        case .logBusy: .lockNotAvailable
        case .diskFull: .diskFull
        case .indefinite: .transactionResolutionUnknown
        case .log, .sourceFailed: .ioError
        }
    }

    package var description: String {
        var text = "\(message) [\(code)]"
        if let position { text += " at character \(position)" }
        if let detail { text += "; \(detail)" }
        if let hint { text += " (\(hint))" }
        return text
    }
}
