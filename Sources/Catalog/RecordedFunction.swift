/// Marks a table as the store of the answers of a recorded function, which is a function that is not pure. See
/// `docs/decisions/0094-recorded-functions.md`.
///
/// The table has the function's name. Its columns are the function's parameters, followed by ``ownColumns``. Its key
/// consists of the parameters and the version.
package struct RecordedFunction: Hashable, Sendable, Codable {
    package static let ownColumns: [String] = ["result", "error", "asked_at", "version"]
    /// The error of a row that waits for an answer. Its message is the question.
    package static let waiting: SQLState = SQLState("55W01")
    /// The text before the arguments in the message of a ``waiting`` error. It is a stored format.
    package static let unanswered: String = " has no answer yet for "

    /// Answers of other versions do not count.
    package var version: Int
    /// The key of the plug-in's item that answers. nil if a service does.
    package var code: String?
    package var options: [String: String]
    /// Older nodes need the request of a model in the options, and refuse a function with this mark.
    package var speaksOpenAI: Bool?

    package init(version: Int, code: String?, options: [String: String]) {
        self.version = version
        self.code = code
        self.options = options
    }
}
