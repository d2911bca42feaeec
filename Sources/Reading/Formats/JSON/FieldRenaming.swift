/// Gives the fields of records the names that a table's former version knows.
package struct FieldRenaming: Sendable {
    /// As they stand between quotes: the present names, and the former ones.
    private var names: [[UInt8]: [UInt8]] = [:]

    /// nil if the table has renamed no column whose former name it still reads.
    package init?(_ table: TableSchema) {
        func written(_ name: String) -> [UInt8] {
            var text: [UInt8] = []
            Array(name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
            return Array(text.dropFirst().dropLast())
        }
        for (old, new) in table.lineage?.renamed ?? [:] where table.lineage?.fields.aliases[old] == new {
            names[written(new)] = written(old)
        }
        if names.isEmpty { return nil }
    }

    /// nil if the record stays as it is.
    package func renamed(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        var fields: JSONFields = JSONFields()
        let object = UnsafeRawBufferPointer(rebasing: record.dropFirst(record.first == NamedFields.mark ? 1 : 0))
        guard fields.read(object), let base: UnsafeRawPointer = record.baseAddress else { return nil }
        var (text, done): ([UInt8], Int) = ([], 0)
        for field in fields.fields {
            guard let former: [UInt8] = names[Array(field.name)], let start = field.name.baseAddress,
                !fields.fields.contains(where: { $0.name.elementsEqual(former) })
            else { continue }
            text += record[done..<start - base]
            text += former
            done = start - base + field.name.count
        }
        return done == 0 ? nil : text + record[done...]
    }
}
