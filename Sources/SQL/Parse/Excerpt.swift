internal import CPgQuery
internal import Dataflow
import Glibc

/// Hands a range of a statement's tokens to libpg_query, which is PostgreSQL 15's own parser, and maps all locations in
/// the tree and in errors back to bytes of the statement as typed.
///
/// Syntax that this grammar lacks is rewritten first: the ``TimeJoins``, the ``ForeignClauses``, and a sub-query in
/// FROM without an alias, which PostgreSQL 16 allows. `session(t PARTITION BY a, …)` is read as `session(t, a, …)`,
/// also for processors.
struct Excerpt {
    private let text: [UInt8]
    private let tokens: ArraySlice<Token>
    private let range: Range<Int>
    /// The ranges of `text` that libpg_query sees otherwise, in ascending order.
    private var edits: [(range: Range<Int>, replacement: [UInt8])] = []

    /// libpg_query parses only whole statements. `lead` is what stands before such a part in one of PostgreSQL's.
    /// The `hidden` bytes are left out: see ``ConstantLists``.
    init(_ tokens: ArraySlice<Token>, of text: [UInt8], after lead: String, hiding hidden: [Range<Int>] = []) {
        self.text = text
        self.tokens = tokens
        range = (tokens.first?.range.lowerBound ?? text.count)..<(tokens.last?.range.upperBound ?? text.count)
        if !lead.isEmpty { replace(range.lowerBound..<range.lowerBound, with: lead + " ") }
        for items in hidden { replace(items, with: "") }
        // For each open bracket, whether it may belong to a session or a processor, and not to a window function.
        var open: [Bool] = []
        let joins: TimeJoins = TimeJoins(tokens: tokens, text: text)
        for index in tokens.indices {
            let token = tokens[index]
            for edit in joins.edits(at: index) { replace(edit.range, with: edit.replacement) }
            if let words: Range<Int> = enforcement(at: index) { replace(words, with: " ") }
            if token.isSymbol("(") {
                open.append(
                    index > tokens.startIndex && !["over", "as"].contains { tokens[index - 1].isWord($0, in: text) })
            } else if token.isSymbol(")") {
                _ = open.popLast()
            } else if open.last == true, token.isWord("partition", in: text), index + 1 < tokens.endIndex,
                tokens[index + 1].isWord("by", in: text)
            {
                replace(token.range.lowerBound..<tokens[index + 1].range.upperBound, with: ",")
            }
        }
    }

    /// `[NOT] ENFORCED` behind a foreign key, if it ends with this token. ``SourceText`` reads it from the text.
    private func enforcement(at index: Int) -> Range<Int>? {
        guard tokens[index].isWord("enforced", in: text),
            let start: Int = tokens[..<index].lastIndex(where: { $0.isWord("references", in: text) }),
            index > start + 1, !tokens[index - 1].isSymbol("."), tokens[start...index].items.count == 1,
            tokens[start..<index].count(where: { $0.isSymbol("(") })
                == tokens[start..<index].count(where: { $0.isSymbol(")") })
        else { return nil }
        let first: Int = tokens[index - 1].isWord("not", in: text) ? index - 1 : index
        return tokens[first].range.lowerBound..<tokens[index].range.upperBound
    }

    /// Parses the tokens. The tree lives only as long as `read` runs.
    consuming func parse<Value>(_ read: (TreeReader.Node) throws(Failure) -> Value) throws(Failure) -> Value {
        var edited = self.edited
        var result = pg_query_parse_protobuf(edited)
        defer { pg_query_free_protobuf_parse_result(result) }
        var unnamed = 0
        var isExtended: Bool = false
        while let error = result.error?.pointee {
            let message = TreeReader.string(error.message)
            // The cursor is 1-based and counts characters.
            let location =
                error.cursorpos > 0 ? place(of: Self.byte(ofCharacter: Int(error.cursorpos) - 1, in: edited)) : nil
            if message.hasSuffix("near \"TABLESAMPLE\""), let location,
                tokens.contains(where: { $0.range.lowerBound == location && $0.isWord("for", in: text) })
            {
                throw TimeJoins.misplaced(at: location)
            }
            if message.hasPrefix("syntax error"), !exchange(&isExtended, with: true),
                case let more = ForeignClauses(tokens: tokens, text: text).edits, !more.isEmpty
            {
                edits.removeAll { old in
                    more.contains {
                        $0.range.contains(old.range.lowerBound) && $0.range.lowerBound < old.range.lowerBound
                    }
                }
                for edit in more { replace(edit.range, with: edit.replacement) }
            } else if message.hasSuffix("in FROM must have an alias"), unnamed < Limits.unnamedMax, let location,
                let end = end(ofBracketAt: location)
            {
                unnamed += 1
                replace(end..<end, with: " \"\(TreeReader.unnamed)\" ")
            } else {
                throw Failure(
                    ParserError.code(message: message, function: TreeReader.string(error.funcname)), message,
                    at: location)
            }
            edited = self.edited
            pg_query_free_protobuf_parse_result(result)
            result = pg_query_parse_protobuf(edited)
        }
        let tree = result.parse_tree
        let unpacked = tree.data.withMemoryRebound(to: UInt8.self, capacity: tree.len) {
            pg_query__parse_result__unpack(nil, tree.len, $0)
        }
        guard let unpacked else { throw Failure(.internalError, "the parse tree could not be read") }
        defer { pg_query__parse_result__free_unpacked(unpacked, nil) }
        guard unpacked.pointee.n_stmts == 1, let raw = unpacked.pointee.stmts?[0], let node = raw.pointee.stmt else {
            throw Failure(.syntaxError, "one statement was expected", at: range.lowerBound)
        }
        if range.lowerBound > 0 || !edits.isEmpty { try relocate(node) }
        return try read(node)
    }

    private mutating func replace(_ range: Range<Int>, with replacement: String) {
        let before = edits.lastIndex { ($0.range.lowerBound, $0.range.count) <= (range.lowerBound, range.count) }
        edits.insert((range, Array(replacement.utf8)), at: before.map { $0 + 1 } ?? 0)
    }

    /// The edited text that is given to libpg_query.
    private var edited: [CChar] {
        var bytes: [UInt8] = []
        var from = range.lowerBound
        for edit in edits {
            bytes += text[from..<edit.range.lowerBound]
            bytes += edit.replacement
            from = edit.range.upperBound
        }
        bytes += text[from..<range.upperBound]
        bytes.append(0)
        return bytes.map { CChar(bitPattern: $0) }
    }

    /// The statement's byte for a byte of ``edited``. Inside a replacement, it is the start of the replaced range.
    private func place(of location: Int) -> Int {
        var place = range.lowerBound + location
        for edit in edits {
            if place < edit.range.lowerBound { break }
            if place < edit.range.lowerBound + edit.replacement.count { return edit.range.lowerBound }
            place += edit.range.count - edit.replacement.count
        }
        return min(place, range.upperBound)
    }

    /// Turns every `location` in a message of the tree, and below it, into a byte of the statement.
    private func relocate(_ message: UnsafeMutableRawPointer) throws(Failure) {
        try DeepStack.checkWanted()
        guard let descriptor = message.load(as: ProtobufCMessage.self).descriptor else { return }
        var fields = UnsafeBufferPointer(start: descriptor.pointee.fields, count: Int(descriptor.pointee.n_fields))
        if fields.last.map({ $0.flags & PROTOBUF_C_FIELD_FLAG_ONEOF.rawValue != 0 }) == true {
            // A node is a union of 230 kinds, and only one is there.
            let chosen = message.load(fromByteOffset: Int(fields[fields.count - 1].quantifier_offset), as: UInt32.self)
            let field = protobuf_c_message_descriptor_get_field(descriptor, chosen)
            fields = UnsafeBufferPointer(start: field, count: field == nil ? 0 : 1)
        }
        for field in fields {
            let value = message + Int(field.offset)
            if field.type == PROTOBUF_C_TYPE_INT32, strcmp(field.name, "location") == 0 {
                let location = Int(value.load(as: Int32.self))
                if location >= 0 { value.storeBytes(of: Int32(place(of: location)), as: Int32.self) }
            } else if field.type == PROTOBUF_C_TYPE_MESSAGE, let target = value.load(as: UnsafeMutableRawPointer?.self)
            {
                if field.flags & PROTOBUF_C_FIELD_FLAG_ONEOF.rawValue != 0,
                    message.load(fromByteOffset: Int(field.quantifier_offset), as: UInt32.self) != field.id
                {
                    continue
                }
                guard field.label == PROTOBUF_C_LABEL_REPEATED else {
                    try relocate(target)
                    continue
                }
                let items = target.assumingMemoryBound(to: UnsafeMutableRawPointer.self)
                for index in 0..<message.load(fromByteOffset: Int(field.quantifier_offset), as: Int.self) {
                    try relocate(items[index])
                }
            }
        }
    }

    /// Where the bracket that begins at this byte ends.
    private func end(ofBracketAt start: Int) -> Int? {
        guard let first = tokens.firstIndex(where: { $0.range.lowerBound == start }) else { return nil }
        var depth = 0
        for token in tokens[first...] {
            if token.isSymbol("(") { depth += 1 }
            if token.isSymbol(")") { depth -= 1 }
            if depth == 0 { return token.range.upperBound }
        }
        return nil
    }

    private static func byte(ofCharacter index: Int, in text: [CChar]) -> Int {
        var remaining = index
        for (position, byte) in text.enumerated() where UInt8(bitPattern: byte) & 0xC0 != 0x80 {
            if remaining == 0 { return position }
            remaining -= 1
        }
        return text.count
    }
}
