package import Log

extension ControlState {
    /// Why a view is no longer kept up to date.
    package struct Suspension: Hashable, Sendable, Codable {
        /// The last epoch with correct rows. nil if there is none.
        package var epoch: Epoch?
        package var reason: String
    }

    package struct Rejection: Sendable, Hashable, Codable {
        package var offset: Int64
        package var reason: String
    }

    package enum Verdict: Sendable, Equatable {
        case accepted
        /// What the record expects is out of date.
        case stale(expected: Int64)
        case rejected(String)
    }
}
