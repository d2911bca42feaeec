internal import Dataflow

/// Renaming a table or a column means editing the stored SQL of everything that names it. A function may have its body
/// in a quoted string, as in `AS 'SELECT … FROM orders'`, where the names cannot be edited directly. This extension
/// gives the editing code the unquoted body, and puts the edited body back between quotes. It also tells whether a
/// function declares the columns of its result.
extension DefinitionSyntax {
    private var quotedBody: (range: Range<Int>, start: Int, text: String)? {
        guard case .function(let function) = body else { return nil }
        return function.quotedBody.map { ($0.range, $0.start, function.source) }
    }

    /// Whether the statement is a function with OUT parameters or `RETURNS TABLE`.
    var declaresResultColumns: Bool {
        if case .function(let function) = body { !function.outputs.isEmpty } else { false }
    }

    /// The text to which the tree's locations of names refer. That is the statement itself or, for a quoted body, the
    /// unquoted body after as many blanks as the statement has bytes before it.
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
