/// When Dataprism proposes a table for a user's file, titles such as `Order ID` must become column names such as
/// `order_id`. This type makes those names, keeps them short enough and distinct, and quotes the ones that SQL
/// reserves.
package enum ColumnName {
    /// The longest name that a statement may have.
    static let bytesMax: Int = DerivedName.bytesMax

    /// Lower-case letters, digits and underscores: `Order ID` and `orderId` become `order_id` and `orderid`. A name
    /// that is too long for a statement loses its last words.
    package static func folded(_ title: String) -> String { cut(words(of: title), to: bytesMax) }

    private static func words(of title: String) -> String {
        var name = ""
        for scalar in title.lowercased().unicodeScalars {
            if scalar.properties.isAlphabetic || scalar.properties.numericType != nil {
                name.unicodeScalars.append(scalar)
            } else if !name.isEmpty, !name.hasSuffix("_") {
                name += "_"
            }
        }
        while name.hasSuffix("_") { name.removeLast() }
        return name.first?.isNumber == true ? "_" + name : name
    }

    /// Cuts between two words if that leaves at least half of `bytes`, and otherwise between two letters.
    private static func cut(_ name: String, to bytes: Int) -> String {
        guard name.utf8.count > bytes else { return name }
        let text: [UInt8] = Array(name.utf8)
        let end: Int? =
            text[(bytes / 2)...bytes].lastIndex(of: UInt8(ascii: "_")) ?? text[...bytes].lastIndex { $0 & 0xC0 != 0x80 }
        return String(decoding: text[..<(end ?? 0)], as: UTF8.self)
    }

    /// Whether the name of a field with this title lacks some of the title's words.
    static func isCut(_ title: String) -> Bool { words(of: title).utf8.count > bytesMax }

    /// The names for the fields of a header, all different. A field without a name of its own is named after its place.
    /// Long titles that begin alike, as the questions of a survey do, all end with their places.
    static func inferred(from titles: [String]) -> [String] {
        let names: [String] = titles.map(folded)
        var counts: [String: Int] = [:]
        for name in names { counts[name, default: 0] += 1 }
        var taken: Set<String> = [""]
        return names.indices.map { index -> String in
            var name: String = names[index]
            if counts[name] != 1, isCut(titles[index]) { name = cut(name, to: bytesMax - 6) + "_\(index + 1)" }
            if taken.contains(name) { name = "column_\(index + 1)" }
            while !taken.insert(name).inserted { name += "_" }
            return name
        }
    }

    /// Whether the name has only letters, digits and underscores, and does not begin with a digit.
    static func isWord(_ name: String) -> Bool {
        let isWord = name.utf8.allSatisfy { $0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A || $0 &- 0x30 <= 9 || $0 == 0x5F }
        return isWord && name.utf8.first.map { $0 &- 0x30 > 9 } == true
    }

    package static func written(_ name: String) -> String {
        isWord(name) && !reserved.contains(name.lowercased()) ? name : quoted(name)
    }

    static func quoted(_ name: String) -> String {
        "\"" + String(name.flatMap { $0 == "\"" ? "\"\"" : String($0) }) + "\""
    }

    /// Words that the grammar does not accept as the name of a column or a table. A test tries each of PostgreSQL's
    /// keywords.
    private static let reserved = Set(
        """
        all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate collation \
        column concurrently constraint create cross current_catalog current_date current_role current_schema \
        current_time current_timestamp current_user default deferrable desc distinct do else end except false fetch for \
        foreign freeze from full grant group having ilike in initially inner intersect into is isnull join lateral \
        leading left like limit localtime localtimestamp natural not notnull null offset on only or order outer \
        overlaps placing primary references returning right select session_user similar some symmetric system_user \
        table tablesample then to trailing true union unique user using variadic verbose when where window with
        """.split(separator: " ").map(String.init))
}
