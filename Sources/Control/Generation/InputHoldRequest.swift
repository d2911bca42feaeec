/// Asks the driver to read some topics no further, while a change of their tables is checked and made.
package struct InputHoldRequest: Sendable, Hashable, Codable {
    package enum Step: String, Sendable, Codable {
        /// The answer comes when an epoch covers all that the topics had.
        case begin
        /// A hold that is not renewed ends by itself.
        case renew
        case end
    }

    /// A random number that names the hold.
    package var holder: UInt64
    package var step: Step
    package var topics: [String]

    package init(_ step: Step, holder: UInt64, topics: [String] = []) {
        self.holder = holder
        self.step = step
        self.topics = topics
    }
}
