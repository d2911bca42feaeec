internal import Dataflow

/// A text with the values of a row's columns in it, such as `orders.{region}`. `{{` and `}}` stand for braces.
struct RowTemplate: Sendable {
    enum Piece {
        case text([UInt8])
        case column(Int)
    }

    let pieces: [Piece]

    init(_ pieces: [Piece]) { self.pieces = pieces }

    /// - Parameter option: the name of the option that has the text.
    init(_ text: String, option: String, columns: [ColumnSchema]) throws(OptionProblem) {
        var (pieces, rest): ([Piece], Substring) = ([], text[...])
        while let brace: Substring.Index = rest.firstIndex(where: { $0 == "{" || $0 == "}" }) {
            pieces.append(.text(Array(rest[..<brace].utf8)))
            rest = rest[brace...]
            if rest.hasPrefix("{{") || rest.hasPrefix("}}") {
                pieces.append(.text(Array(rest.prefix(1).utf8)))
                rest = rest.dropFirst(2)
                continue
            }
            guard rest.first == "{", let end: Substring.Index = rest.firstIndex(of: "}") else {
                throw OptionProblem(
                    "option \"\(option)\" has a brace without its partner", hint: "Write {column}, or {{ for a brace.",
                    option: option)
            }
            let name: Substring = rest[..<end].dropFirst()
            guard let column: Int = columns.firstIndex(where: { $0.name == name }) else {
                throw OptionProblem(
                    "column \"\(name)\" of option \"\(option)\" does not exist",
                    hint: "The columns are \(columns.map(\.name).joined(separator: ", ")).", option: option)
            }
            pieces.append(.column(column))
            rest = rest[end...].dropFirst()
        }
        self.pieces = pieces + [.text(Array(rest.utf8))]
    }

    var columns: [Int] { pieces.compactMap { if case .column(let index) = $0 { index } else { nil } } }

    /// - Parameter value: appends that of a column.
    func append(to bytes: inout [UInt8], value: (_ column: Int, inout [UInt8]) -> Void) {
        for piece in pieces {
            switch piece {
            case .text(let text): bytes.append(contentsOf: text)
            case .column(let index): value(index, &bytes)
            }
        }
    }
}
