internal import Dataflow

// A project's SQL files may contain variables, written `${name}`, so that the same files can serve several
// environments, such as test and production. This file replaces the variables by their values before the text is
// parsed.

extension SQLText {
    /// The text with a value in the place of each `${name}`, except in comments. Within quotes, the value's own quotes
    /// are doubled.
    package static func filling(_ text: String, with variables: [String: String]) throws(SQLError) -> String {
        let bytes: [UInt8] = Array(text.utf8)
        var tokens: ArraySlice<Token> = Lexer.tokens(bytes)[...]
        var (filled, copied): ([UInt8], Int) = ([], 0)
        for start in bytes.indices where bytes[start] == UInt8(ascii: "$") && bytes[start...].starts(with: "${".utf8) {
            let letters: ArraySlice<UInt8> = bytes[(start + 2)...].prefix(while: isOfVariable)
            let name: String = String(decoding: letters, as: UTF8.self)
            tokens = tokens.drop { $0.range.upperBound <= start }
            guard isVariable(name), bytes[letters.endIndex...].first == UInt8(ascii: "}"),
                let token: Token = tokens.first, token.range.contains(start)
            else { continue }
            if bytes[copied..<start].last == UInt8(ascii: "\\") {
                filled += bytes[copied..<start - 1]
                copied = start
                continue
            }
            guard let value: String = variables[name] else {
                throw SQLError(
                    code: .undefinedObject, message: "the variable \"\(name)\" has no value",
                    position: SourceMap.characters(bytes[..<start]) + 1,
                    hint: Suggestion.hint(for: name, among: variables.keys.sorted())
                        ?? "Set it in project.yaml, choose an environment with --env, or give --var \(name)=VALUE.")
            }
            let last: UInt8 = bytes[token.range.upperBound - 1]
            var doubled: [UInt8] = "'\"".utf8.filter { $0 == last }
            if token.isString, bytes[token.range.lowerBound] | 0x20 == UInt8(ascii: "e") { doubled += "\\".utf8 }
            filled += bytes[copied..<start]
            // Two minus signs would begin a comment.
            if !token.isString, doubled.isEmpty, filled.last == UInt8(ascii: "-"), value.hasPrefix("-") {
                filled += " ".utf8
            }
            filled += value.utf8.flatMap { doubled.contains($0) ? [$0, $0] : [$0] }
            copied = letters.endIndex + 1
        }
        return String(decoding: filled + bytes[copied...], as: UTF8.self)
    }

    package static func isVariable(_ name: String) -> Bool {
        name.first?.isNumber == false && name.utf8.allSatisfy(isOfVariable)
    }

    private static func isOfVariable(_ byte: UInt8) -> Bool {
        (0x61...0x7A).contains(byte | 0x20) || (0x30...0x39).contains(byte) || byte == UInt8(ascii: "_")
    }
}
