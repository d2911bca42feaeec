/// Some changes of a table are checked against its existing rows. A record that arrives between the check and the
/// change would escape that check. So the node that makes the change first asks the driver, the node that runs the
/// pipeline's steps (epochs), to read the table's topics no further. Such a pause is called a hold, and this request
/// begins, renews or ends it.
package struct InputHoldRequest: Sendable, Hashable, Codable {
    package enum Step: String, Sendable, Codable {
        /// Begins the hold. The answer comes when the pipeline has processed all records that the topics had.
        case begin
        /// Extends the hold. A hold that is not renewed ends by itself.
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
