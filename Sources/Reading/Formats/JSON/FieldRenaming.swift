/// After a user renames a column, clients send JSON records with the new name. But the table's previous version reads
/// the same log and knows only the old name, while the new version accepts both. So this type changes the new field
/// names in a record back to the old ones, which both versions can read.
package struct FieldRenaming: Sendable {
    /// Maps each present name to the former one. Both are spelled as they stand between the quotes in JSON.
    private var names: [[UInt8]: [UInt8]] = [:]
    /// The present names that may also come in another letter case, by their lower case.
    private var looseNames: [[UInt8]: [UInt8]] = [:]

    /// nil if the table has renamed no column whose former name it still reads.
    package init?(_ table: TableSchema) {
        func written(_ name: String) -> [UInt8] {
            var text: [UInt8] = []
            Array(name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
            return Array(text.dropFirst().dropLast())
        }
        for (old, new) in table.lineage?.renamed ?? [:] where table.lineage?.fields.aliases[old] == new {
            names[written(new)] = written(old)
            let lower: [UInt8] = Self.lowercased(written(new))
            let isUnique: Bool = table.columns.count { Self.lowercased(written($0.name)) == lower } == 1
            if isUnique, table.rules.isLenient { looseNames[lower] = written(new) }
        }
        if names.isEmpty { return nil }
    }

    private static func lowercased(_ name: some Sequence<UInt8>) -> [UInt8] {
        name.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }
    }

    /// A field with the exact name counts before one in another letter case.
    private func formerName(of name: [UInt8], among fields: JSONFields) -> [UInt8]? {
        if let former: [UInt8] = names[name] { return former }
        guard let exact: [UInt8] = looseNames[Self.lowercased(name)] else { return nil }
        return fields.fields.contains { $0.name.elementsEqual(exact) } ? nil : names[exact]
    }

    /// nil if the record stays as it is.
    package func renamed(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        var fields: JSONFields = JSONFields()
        let object = UnsafeRawBufferPointer(rebasing: record.dropFirst(record.first == NamedFields.mark ? 1 : 0))
        guard fields.read(object), let base: UnsafeRawPointer = record.baseAddress else { return nil }
        var (text, done): ([UInt8], Int) = ([], 0)
        for field in fields.fields {
            guard let former: [UInt8] = formerName(of: Array(field.name), among: fields),
                let start = field.name.baseAddress,
                !fields.fields.contains(where: { $0.name.elementsEqual(former) })
            else { continue }
            text += record[done..<start - base]
            text += former
            let lower: [UInt8] = Self.lowercased(field.name)
            if fields.fields.contains(where: {
                $0.name.count == lower.count && !$0.name.elementsEqual(field.name) && Self.lowercased($0.name) == lower
            }) {
                // Only the exact name decides between them, so the field comes under both names.
                text += [Array("\":".utf8), Array(field.value), Array(",\"".utf8), Array(field.name)].joined()
            }
            done = start - base + field.name.count
        }
        return done == 0 ? nil : text + record[done...]
    }
}
