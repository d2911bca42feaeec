/// An element of an XML answer, without its attributes and the prefixes of names.
struct XMLTree: Equatable {
    var name: String
    /// The characters that are directly in it.
    var text = ""
    var children: [XMLTree] = []

    /// Deeper documents are refused. No answer of a bucket comes near it.
    private static let depthMax = 32

    /// The text of the first child with this name.
    subscript(name: String) -> String? { child(name)?.text }

    func child(_ name: String) -> XMLTree? { children.first { $0.name == name } }

    /// The root of a document. nil if it is none, or is cut.
    static func root(of bytes: some Sequence<UInt8>) -> XMLTree? {
        var rest = Array(bytes)[...]
        var open: [XMLTree] = []
        /// Takes what is between two marks, if the first comes next.
        func take(_ start: String, _ end: String) -> ArraySlice<UInt8>? {
            guard rest.starts(with: start.utf8) else { return nil }
            let inner = rest.dropFirst(start.utf8.count)
            guard let found = inner.indices.first(where: { inner[$0...].starts(with: end.utf8) }) else {
                rest = []
                return []
            }
            rest = inner[(found + end.utf8.count)...]
            return inner[..<found]
        }
        while !rest.isEmpty, open.count <= depthMax {
            var text: String?
            if let data = take("<![CDATA[", "]]>") {
                text = String(decoding: data, as: UTF8.self)
            } else if take("<!--", "-->") ?? take("<?", "?>") ?? take("<!", ">") != nil {
                continue
            } else if let tag = takeTag(&rest) {
                let isEnd = tag.first == UInt8(ascii: "/")
                let full = tag.dropFirst(isEnd ? 1 : 0).prefix { $0 > 0x20 && $0 != UInt8(ascii: "/") }
                let name = String(decoding: full.split(separator: UInt8(ascii: ":")).last ?? [], as: UTF8.self)
                if !isEnd { open.append(XMLTree(name: name)) }
                guard isEnd || tag.last == UInt8(ascii: "/") else { continue }
                guard let element = open.popLast(), element.name == name else { return nil }
                if open.isEmpty { return element }
                open[open.count - 1].children.append(element)
            } else {
                let characters = rest.prefix { $0 != UInt8(ascii: "<") }
                guard !characters.isEmpty else { return nil }
                rest = rest.dropFirst(characters.count)
                text = decoded(characters)
            }
            if let text, !open.isEmpty { open[open.count - 1].text += text }
        }
        return nil
    }

    /// Takes what is between `<` and `>`, if a tag comes next. An attribute's value may have a `>`.
    private static func takeTag(_ rest: inout ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard rest.first == UInt8(ascii: "<") else { return nil }
        var quote: UInt8?
        for (index, byte) in zip(rest.indices, rest) {
            if quote == nil, byte == UInt8(ascii: ">") {
                defer { rest = rest[(index + 1)...] }
                return rest[..<index].dropFirst()
            }
            if byte == quote { quote = nil } else if quote == nil, "\"'".utf8.contains(byte) { quote = byte }
        }
        return nil
    }

    private static func decoded(_ characters: ArraySlice<UInt8>) -> String {
        let parts = characters.split(separator: UInt8(ascii: "&"), omittingEmptySubsequences: false)
        var bytes = Array(parts[0])
        for part in parts.dropFirst() {
            if let end = part.firstIndex(of: UInt8(ascii: ";")),
                let character = character(String(decoding: part[..<end], as: UTF8.self))
            {
                bytes += Array(character.utf8) + part[(end + 1)...]
            } else {
                bytes += [UInt8(ascii: "&")] + part
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// What `&name;` stands for.
    private static func character(_ name: String) -> String? {
        guard name.first == "#" else { return ["amp": "&", "apos": "'", "quot": "\"", "lt": "<", "gt": ">"][name] }
        let number: UInt32? = name.hasPrefix("#x") ? UInt32(name.dropFirst(2), radix: 16) : UInt32(name.dropFirst())
        return number.flatMap(Unicode.Scalar.init).map(String.init)
    }

    /// A text as it is written in an element.
    static func escaped(_ text: String) -> String {
        text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
    }
}
