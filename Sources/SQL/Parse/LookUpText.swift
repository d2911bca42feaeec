package import Dataflow

/// A fast path for the commonest query of an application, which fetches a row by its key: `SELECT columns FROM view
/// WHERE column = value AND …`. Running the full SQL parser would take longer than finding the row. So this type
/// recognises that one form from the tokens, and returns a ``LookUp``. Every other text is left to the parser.
package struct LookUpText {
    private let text: [UInt8]
    private var rest: ArraySlice<Token>

    private static let bytesMax = 1024

    /// `arguments` are the values of `$1` and so on.
    package static func read(_ text: [UInt8], arguments: [String]) -> LookUp? {
        guard text.count <= bytesMax, !text.contains(0) else { return nil }
        var reader = LookUpText(text: text, rest: Lexer.tokens(text)[...])
        return reader.lookUp(arguments)
    }

    private mutating func lookUp(_ arguments: [String]) -> LookUp? {
        guard take(word: "select") else { return nil }
        var columns: [String] = []
        if !take("*") {
            repeat {
                guard let column = name() else { return nil }
                columns.append(column)
            } while take(",")
        }
        guard take(word: "from"), let view = name(), take(word: "where") else { return nil }
        var (values, used) = ([LookUp.Value](), 0)
        repeat {
            guard let column = name(), take("="), let token = rest.popFirst() else { return nil }
            if token.isSymbol("$") {
                guard let number = rest.popFirst(), number.range.lowerBound == token.range.upperBound,
                    digits(number) == String(used + 1), used < arguments.count
                else { return nil }
                values.append(LookUp.Value(column: column, arguments[used]))
                used += 1
            } else if let digits = digits(token) {
                values.append(LookUp.Value(column: column, digits, isNumber: true))
            } else {
                guard let string = string(token) else { return nil }
                values.append(LookUp.Value(column: column, string))
            }
        } while take(word: "and")
        _ = take(";")
        guard rest.isEmpty, used == arguments.count else { return nil }
        return LookUp(view: view, columns: columns.isEmpty ? nil : columns, values: values)
    }

    private mutating func take(word: String) -> Bool {
        rest.first?.isWord(word, in: text) == true && rest.popFirst() != nil
    }

    private mutating func take(_ symbol: Unicode.Scalar) -> Bool {
        rest.first?.isSymbol(symbol) == true && rest.popFirst() != nil
    }

    private mutating func name() -> String? {
        guard let token = rest.popFirst(), let name = token.identifier(in: text) else { return nil }
        if case .word = token.kind { return Token.reserved.contains(name) ? nil : name }
        return text[token.range.lowerBound] == UInt8(ascii: "\"") ? name : nil
    }

    private func digits(_ token: Token) -> String? {
        let bytes = text[token.range]
        return bytes.allSatisfy { (0x30...0x39).contains($0) } ? String(decoding: bytes, as: UTF8.self) : nil
    }

    /// A text in plain quotes that has none within.
    private func string(_ token: Token) -> String? {
        let (bytes, quote) = (text[token.range], UInt8(ascii: "'"))
        guard bytes.first == quote, bytes.dropFirst().firstIndex(of: quote) == bytes.endIndex - 1 else { return nil }
        return String(decoding: bytes.dropFirst().dropLast(), as: UTF8.self)
    }
}
