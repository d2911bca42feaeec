/// A view may call a model or a web service, which can answer differently each time. To get the same rows when the view
/// is computed again, Dataprism stores each answer in a table. Such a function is a *recorded function*. This type
/// marks the table of answers in the catalog, and says who gives the answers. See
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

    /// The function's version. Answers that were recorded for another version are not used.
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
