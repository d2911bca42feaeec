package import Dataflow

/// What answers the calls of a recorded function: a service, or code of a plug-in.
package protocol Answerer: Sendable {
    /// One call, with an outcome for each row. Many may be under way.
    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>]
}

/// A connector over whose connections recorded functions can ask.
package protocol ServiceConnector: Sendable {
    func answerer(parameters: [String], result: DataType, _ options: OptionValues) -> any Answerer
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

    package init(_ kind: Kind, _ message: String, wait: Duration? = nil) {
        self.kind = kind
        self.message = message
        self.wait = wait
    }
}
