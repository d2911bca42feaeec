internal import CPgQuery

/// A keyword of PostgreSQL's grammar, with how far it is reserved. The list of all keywords is taken from libpg_query,
/// so it always matches the parser.
package struct Keyword: Sendable {
    package let word: String
    /// 0 for unreserved, 1 for no name of a function or type, 2 for only such a name, and 3 for reserved.
    package let category: Int

    /// Whether it can name a column of a result without AS.
    package var isBareLabel: Bool { !Self.needingAs.contains(word[...]) }

    private static let needingAs: [Substring] = """
        array as char character create day except fetch filter for from grant group having hour intersect into isnull \
        limit minute month notnull offset on order over overlaps precision returning second to union varying where \
        window with within without year
        """.split(separator: " ")

    /// The parser names its tokens after the keywords, some with `_P`. Its scanner tells which are keywords.
    package static let all: [Keyword] = {
        let names: [String] = (0..<Int(pg_query__token__descriptor.n_values)).map { place in
            let name: String = String(cString: pg_query__token__descriptor.values[place].name).lowercased()
            return name.hasSuffix("_p") ? String(name.dropLast(2)) : name
        }
        let words: [String] = Set(names).sorted()
        let scan: PgQueryScanResult = pg_query_scan(words.joined(separator: " "))
        defer { pg_query_free_scan_result(scan) }
        let bytes: UnsafePointer<UInt8>? = UnsafeRawPointer(scan.pbuf.data)?.assumingMemoryBound(to: UInt8.self)
        guard let result = pg_query__scan_result__unpack(nil, Int(scan.pbuf.len), bytes) else { return [] }
        defer { pg_query__scan_result__free_unpacked(result, nil) }
        return zip(words, 0..<result.pointee.n_tokens).compactMap { word, place -> Keyword? in
            let kind: Int = Int(result.pointee.tokens[place]?.pointee.keyword_kind.rawValue ?? 0)
            return kind == 0 ? nil : Keyword(word: word, category: kind - 1)
        }
    }()
}
