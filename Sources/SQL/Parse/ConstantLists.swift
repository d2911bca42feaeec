internal import Dataflow

/// Saves memory when a statement has a very long list, such as `id IN (1, 2, …)` with thousands of values.
///
/// libpg_query, the PostgreSQL parser that Dataprism uses, takes about 500 bytes for each constant in its tree. So this
/// type reads the long lists of `IN (…)` and `ARRAY[…]` itself, if they have only plain constants and parameters, or
/// rows of these. libpg_query sees only the first item of such a list, and ``TreeReader``, which converts the tree,
/// takes the other items from here.
final class ConstantLists {
    /// The bytes of the statement that libpg_query does not see, in ascending order.
    private(set) var hidden: [Range<Int>] = []
    /// The further items of each list, by the place of its first item.
    private var unread: [Int: [ExpressionSyntax]] = [:]

    private let text: [UInt8]
    private let arguments: [String?]?
    private var rest: ArraySlice<Token>

    /// The tree of a shorter list takes less than a megabyte.
    private static let itemsMin: Int = 500

    /// nil if the tokens have no such list. `arguments` are the values of `$1` and so on, if these are put in.
    init?(_ tokens: ArraySlice<Token>, of text: [UInt8], arguments: [String?]?) {
        guard tokens.count > 2 * Self.itemsMin else { return nil }
        self.text = text
        self.arguments = arguments
        rest = tokens
        while let token: Token = rest.popFirst() {
            if token.isWord("in", in: text), take("(") {
                readList(endingWith: ")")
            } else if token.isWord("array", in: text), take("[") {
                readList(endingWith: "]")
            }
        }
        if hidden.isEmpty { return nil }
    }

    /// The items of a list as libpg_query has read them, with those that it did not see.
    func completing(_ items: [ExpressionSyntax]) -> [ExpressionSyntax] {
        items + (items.first.flatMap { unread.removeValue(forKey: $0.location) } ?? [])
    }

    /// Fails if a list stood where the grammar has another kind of list.
    func checkAllTaken() throws(Failure) {
        guard let place: Int = unread.keys.min() else { return }
        throw .unsupported("a list of more than \(Self.itemsMin) items in this place", at: place)
    }

    /// A list that has anything else is left to libpg_query. The tokens that were read of it begin no other list.
    private func readList(endingWith bracket: Unicode.Scalar) {
        guard let first: ExpressionSyntax = item(), let comma: Token = rest.first else { return }
        var others: [ExpressionSyntax] = []
        while take(",") {
            guard let next: ExpressionSyntax = item() else { return }
            others.append(next)
        }
        guard others.count >= Self.itemsMin, let end: Token = rest.first, end.isSymbol(bracket) else { return }
        hidden.append(comma.range.lowerBound..<end.range.lowerBound)
        unread[first.location] = others
    }

    private func item() -> ExpressionSyntax? {
        guard let start: Int = rest.first?.range.lowerBound, take("(") else { return constant() }
        var fields: [ExpressionSyntax] = []
        repeat {
            guard let field: ExpressionSyntax = constant() else { return nil }
            fields.append(field)
        } while take(",")
        return fields.count > 1 && take(")") ? ExpressionSyntax(kind: .row(fields), location: start) : nil
    }

    private func constant() -> ExpressionSyntax? {
        guard let first: Token = rest.first else { return nil }
        let kind: ExpressionSyntax.Kind?
        if take("$") {
            kind = rest.first?.range.lowerBound == first.range.upperBound ? parameter() : nil
        } else if first.isString {
            kind = string()
        } else if first.isWord("null", in: text) {
            rest.removeFirst()
            kind = .null
        } else {
            kind = number(isNegative: take("-"))
        }
        return kind.map { ExpressionSyntax(kind: $0, location: first.range.lowerBound) }
    }

    /// Digits with at most one point.
    private func digits() -> String? {
        guard let token: Token = rest.first, case .number = token.kind,
            text[token.range].count(where: { !(0x30...0x39).contains($0) })
                == (text[token.range].contains(UInt8(ascii: ".")) ? 1 : 0)
        else { return nil }
        rest.removeFirst()
        return String(decoding: text[token.range], as: UTF8.self)
    }

    private func number(isNegative: Bool) -> ExpressionSyntax.Kind? {
        guard let digits: String = digits() else { return nil }
        guard let small = Int32(digits) else { return .number(isNegative ? "-" + digits : digits) }
        return .integer(isNegative ? -small : small)
    }

    private func parameter() -> ExpressionSyntax.Kind? {
        guard let number: Int = digits().flatMap({ Int($0) }), (1...Limits.argumentsMax).contains(number) else {
            return nil
        }
        guard let arguments else { return .parameter(number) }
        guard number <= arguments.count else { return nil }
        return arguments[number - 1].map { .string($0) } ?? .null
    }

    /// A text in plain quotes, in which two quotes stand for one.
    private func string() -> ExpressionSyntax.Kind? {
        let quote = UInt8(ascii: "'")
        guard let token: Token = rest.popFirst(), token.range.count >= 2, text[token.range].first == quote,
            text[token.range].last == quote
        else { return nil }
        var inside: ArraySlice<UInt8> = text[token.range].dropFirst().dropLast()
        var bytes: [UInt8] = []
        while let byte: UInt8 = inside.popFirst() {
            guard byte != quote || inside.popFirst() == quote else { return nil }
            bytes.append(byte)
        }
        return .string(String(decoding: bytes, as: UTF8.self))
    }

    private func take(_ symbol: Unicode.Scalar) -> Bool {
        guard rest.first?.isSymbol(symbol) == true else { return false }
        rest.removeFirst()
        return true
    }
}
