// A client can send a statement with placeholders (`$1`, `$2`) and, separately, their values. Some of Dataprism's own
// statements, which other modules implement, keep a part of their text and parse it again later. They must keep the
// placeholders' values too, so this extension makes the values visible outside of the SQL module.

extension StatementParser {
    /// The values of `$1` and so on, for a statement that keeps a part of its text and parses it again later.
    package var givenArguments: [String?] { arguments ?? [] }
}
