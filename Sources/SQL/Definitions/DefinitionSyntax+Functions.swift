internal import Dataflow

/// Lets the code that edits definitions work on a function whose body is a quoted string. References and edits then
/// concern the value of that string, and the edited body is quoted again.
extension DefinitionSyntax {
    private var quotedBody: (range: Range<Int>, start: Int, text: String)? {
        guard case .function(let function) = body else { return nil }
        return function.quotedBody.map { ($0.range, $0.start, function.source) }
    }

    /// Whether the statement is a function with OUT parameters or `RETURNS TABLE`.
    var declaresResultColumns: Bool {
        if case .function(let function) = body { !function.outputs.isEmpty } else { false }
    }

    /// The text in which the names of the query stand at the locations that the tree has for them.
    var sourceOfNames: SourceText {
        quotedBody.map { SourceText(String(repeating: " ", count: $0.start) + $0.text) } ?? source
    }

    /// The whole statement after an edit of ``sourceOfNames``.
    func statement(withEditedNames edited: String) -> String {
        guard let quoted = quotedBody else { return edited }
        let query = String(decoding: edited.utf8.dropFirst(quoted.start), as: UTF8.self)
        let quote: String = source[quoted.range.lowerBound..<quoted.start]
        let keepsQuotes: Bool = quote.hasPrefix("$") && !(query + "$").contains(quote)
        return source.applying([
            TextEdit(quoted.range, with: keepsQuotes ? quote + query + quote : SQLText.literal(query))
        ])
    }
}
