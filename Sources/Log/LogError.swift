/// The error that all operations of an ``EventLog`` throw. Its code tells callers what happened, such as whether an
/// append may have been stored.
package struct LogError: Error, Equatable, CustomStringConvertible {
    package enum Code: String, Sendable, CaseIterable {
        case topicExists, topicUnknown, partitionUnknown, nameInvalid
        /// The offset is before the earliest record or beyond the end.
        case offsetOutOfRange
        /// A newer writer of the id exists.
        case fenced
        case recordTooLarge
        case idempotencyConflict
        /// The log cannot answer now: another process holds its write lock, too many calls wait, or Kafka's brokers do
        /// not answer in time.
        case busy
        case diskFull
        /// The storage failed, or the stored data is damaged.
        case storage, corrupt
        /// The append may or may not have happened.
        case indefinite
        case formatUnknown
        case closed
    }

    package var code: Code
    /// The text for people, which names the attempt, and the value and the limit if there are any.
    package var message: String

    package init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    package var description: String { "\(message) [\(code.rawValue)]" }
}
