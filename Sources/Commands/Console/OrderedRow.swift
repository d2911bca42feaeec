/// One JSON object with its keys in order, as the node writes rows. Arrays and objects inside it stay text.
package struct OrderedRow {
    private(set) var names: [String] = []
    /// nil for null.
    package private(set) var values: [String?] = []
    private(set) var isNumber: [Bool] = []

    package subscript(name: String) -> String? { names.firstIndex(of: name).flatMap { values[$0] } }

    package init?(_ line: Substring) {
        var rest = Substring(line.drop { $0 == " " || $0 == "\n" }).unicodeScalars
        guard rest.popFirst() == "{" else { return nil }
        while let next = rest.first, next != "}" {
            if next == "," { rest.removeFirst() }
            guard let name = Self.string(&rest), rest.popFirst() == ":", let first = rest.first else { return nil }
            names.append(name)
            if first == "\"" {
                guard let value = Self.string(&rest) else { return nil }
                values.append(value)
                isNumber.append(false)
            } else {
                let token = Self.token(&rest)
                values.append(token == "null" ? nil : token)
                isNumber.append(first == "-" || first.properties.numericType != nil)
            }
        }
    }

    /// A number, a word, or a whole array or object.
    private static func token(_ rest: inout Substring.UnicodeScalarView) -> String {
        var token = String.UnicodeScalarView()
        var (depth, isQuoted) = (0, false)
        while let next = rest.first, depth > 0 || next != "," && next != "}" {
            token.append(rest.removeFirst())
            switch next {
            case "\\" where isQuoted: if let escaped = rest.popFirst() { token.append(escaped) }
            case "\"": isQuoted.toggle()
            case "[", "{": depth += isQuoted ? 0 : 1
            case "]", "}": depth -= isQuoted ? 0 : 1
            default: break
            }
        }
        return String(token)
    }

    private static func string(_ rest: inout Substring.UnicodeScalarView) -> String? {
        guard rest.popFirst() == "\"" else { return nil }
        var text = ""
        while let scalar = rest.popFirst() {
            if scalar == "\"" { return text }
            guard scalar == "\\" else {
                text.unicodeScalars.append(scalar)
                continue
            }
            switch rest.popFirst() {
            case "n": text.append("\n")
            case "t": text.append("\t")
            case "r": text.append("\r")
            case "u":
                let digits = String(rest.prefix(4))
                rest = rest.dropFirst(4)
                guard let value = UInt32(digits, radix: 16), let character = Unicode.Scalar(value) else { return nil }
                text.unicodeScalars.append(character)
            case let other?: text.unicodeScalars.append(other)
            case nil: return nil
            }
        }
        return nil
    }
}
