package import Dataflow

// A view can call a language model or another service through a *recorded function*: a SQL function whose answers are
// kept in the log, so that a replay gives the same rows without calling again. This file is the interface between the
// code that schedules such calls and the connectors and plug-ins that make them. It also classifies failures, which
// decides whether a call is repeated.

/// Answers the calls of a recorded function, by asking a service or by running a plug-in's code.
package protocol FunctionClient: Sendable {
    /// Makes one call, and returns an outcome for each row of the arguments. Many calls may run at a time.
    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>]
}

/// A connector whose connections recorded functions can use for their calls.
package protocol ServiceConnector: Sendable {
    func functionClient(parameters: [String], result: ColumnSchema, _ options: OptionValues) -> any FunctionClient
}

/// Why a call of a recorded function has no answer, and whether it is worth repeating.
package struct CallFailure: Error, Sendable {
    package enum Kind: Sendable {
        /// No argument would get an answer now. Calls wait for as long as it takes.
        case outage
        /// The failure may pass, so the call is tried again a few times.
        case passing
        /// The argument is refused.
        case lasting
    }

    package let kind: Kind
    package let message: String
    /// How long the service has asked callers to wait before the next try.
    package let wait: Duration?
    /// Set if the failure does not show whether the argument or the function's configuration is at fault.
    package var isUnclear: Bool = false

    /// Classifies a failure by its HTTP status, whether the node or a plug-in has made the request.
    package init(status: Int, _ message: String, wait: Duration?) {
        switch status {
        case 300...399, 401...403, 405, 407, 429, 502, 503, 529:
            self.init(.outage, message, wait: wait ?? (status == 429 ? .seconds(1) : nil))
        case 408, 409, 425, 500...: self.init(.passing, message, wait: wait)
        default: self.init(.lasting, message)
        }
    }

    package init(_ kind: Kind, _ message: String, wait: Duration? = nil) {
        self.kind = kind
        self.message = message
        self.wait = wait
    }
}
