package import Dataflow

/// What answers the calls of a recorded function: a service, or code of a plug-in.
package protocol FunctionClient: Sendable {
    /// One call, with an outcome for each row. Many may be under way.
    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>]
}

/// A connector over whose connections recorded functions can ask.
package protocol ServiceConnector: Sendable {
    func functionClient(parameters: [String], result: ColumnSchema, _ options: OptionValues) -> any FunctionClient
}

package struct CallFailure: Error, Sendable {
    package enum Kind: Sendable {
        /// No argument would get an answer now. Calls wait for as long as it takes.
        case outage
        /// It is tried again a few times.
        case passing
        /// The argument is refused.
        case lasting
    }

    package let kind: Kind
    package let message: String
    /// How long the service asks to be left alone.
    package let wait: Duration?
    /// Whether it does not say if the argument is refused, or the function's set-up.
    package var isUnclear: Bool = false

    /// For an answer of HTTP, whether the node has asked or a plug-in.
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
