internal import Commands
internal import Coordination
internal import Dataflow
internal import Session

/// The error that an HTTP client gets when its request is refused or fails. It is made from the errors of sessions and
/// of the runtime. Its kind decides the HTTP status, and ``FailureMiddleware`` sends it as JSON.
struct Failure: Error, CustomStringConvertible {
    enum Kind: Equatable {
        /// The SQLSTATE of an SQL error, and the HTTP status.
        case statement(String, Int)
        case badRequest(String)
        case notFound
        case conflict
        case tooLarge
        /// The methods that the path allows.
        case methodNotAllowed([String])
        case unsupportedEncoding
        /// The answer needs a source that can no longer be read.
        case sourceFailed
        case overloaded
        case notReady
        /// The change may have been made.
        case outcomeUnknown
        case timeout
        case diskFull
        case misdirected
        /// A web page that may not use the node.
        case foreignOrigin
        case unauthenticated
        case requestTimeout
        case internalError
    }

    var kind: Kind
    var message: String
    var position: Int?
    var hint: String?

    init(_ kind: Kind, _ message: String, position: Int? = nil, hint: String? = nil) {
        self.kind = kind
        self.message = message
        self.position = position
        self.hint = hint
    }

    init(_ error: SessionError) {
        kind =
            switch error.origin {
            case .statement where error.code == .insufficientPrivilege: .statement(error.code.text, 403)
            case .statement where error.code == .invalidAuthorizationSpecification: .unauthenticated
            case .statement:
                .statement(
                    error.code.text,
                    error.code == .undefinedTable
                        ? 404 : error.code == .duplicateTable || error.code == .dependentObjectsStillExist ? 409 : 400)
            case .execution:
                .statement(
                    error.code.text, error.code == .queryCanceled ? 408 : error.code == .internalError ? 500 : 422)
            case .overload: .overloaded
            case .node(let code): Self.kind(code)
            }
        message = error.message
        position = error.position
        let doubt: String? =
            kind == .outcomeUnknown
            ? "The change may have been made. Check that before you repeat it, unless it has an Idempotency-Key" : nil
        let hints = [error.detail, error.hint, doubt].compactMap { $0 }.map { $0.hasSuffix(".") ? $0 : $0 + "." }
        hint = hints.isEmpty ? nil : hints.joined(separator: " ")
    }

    init(_ error: CoordinationError) { self.init(SessionError(error)) }

    /// Whether an answer with this status has a `Retry-After`.
    static func invitesRetry(_ status: Int) -> Bool { status == 503 || status == 429 }

    private static func kind(_ code: CoordinationError.Code) -> Kind {
        switch code {
        case .conflict, .idempotencyConflict: .conflict
        case .refused: .badRequest("refused")
        case .relationUnknown, .topicUnknown: .notFound
        case .notWritable: .conflict
        case .notReady, .stopped, .superseded, .logBusy: .notReady
        case .indefinite: .outcomeUnknown
        case .timeout: .timeout
        case .tooLarge: .tooLarge
        case .diskFull: .diskFull
        case .sourceFailed: .sourceFailed
        case .log: .internalError
        }
    }

    var status: Int {
        switch kind {
        case .statement(_, let status): status
        case .badRequest: 400
        case .notFound: 404
        case .conflict: 409
        case .methodNotAllowed: 405
        case .tooLarge: 413
        case .unsupportedEncoding: 415
        case .misdirected: 421
        case .unauthenticated: 401
        case .foreignOrigin: 403
        case .overloaded: 429
        case .requestTimeout: 408
        case .notReady, .outcomeUnknown, .sourceFailed: 503
        case .timeout: 504
        case .diskFull: 507
        case .internalError: 500
        }
    }

    var code: String {
        switch kind {
        case .statement(let code, _): code
        case .badRequest(let code): code
        case .notFound: "not_found"
        case .conflict: "conflict"
        case .methodNotAllowed: "method_not_allowed"
        case .tooLarge: "too_large"
        case .unsupportedEncoding: "unsupported_encoding"
        case .sourceFailed: "source_failed"
        case .misdirected: "misdirected"
        case .foreignOrigin: "foreign_origin"
        case .unauthenticated: "unauthenticated"
        case .overloaded: "overloaded"
        case .requestTimeout: "request_timeout"
        case .notReady: "not_ready"
        case .outcomeUnknown: "outcome_unknown"
        case .timeout: "timeout"
        case .diskFull: "disk_full"
        case .internalError: "internal"
        }
    }

    /// The body of an HTTP answer.
    var json: JSON {
        var members: [(name: String, value: JSON)] = [("code", JSON(code)), ("message", JSON(message))]
        if let position { members.append(("position", JSON(position))) }
        if let hint { members.append(("hint", JSON(hint))) }
        return .object(members)
    }

    var description: String {
        var text = "\(message) [\(code)]"
        if let position { text += " at character \(position)" }
        if let hint { text += "\n  hint: \(hint)" }
        return text
    }
}
