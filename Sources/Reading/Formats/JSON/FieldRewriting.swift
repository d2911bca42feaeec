/// A transaction may insert rows and then alter their table before it commits. If it drops a column, or gives a
/// column's name to another one, the altered table would misread the pending records. This type rewrites those JSON
/// records: fields get their columns' new names, and the fields of dropped columns are removed. It matches only exact
/// names, as SQL statements write them.
package struct FieldRewriting: Sendable {
    /// For each field that the former version reads, its next name. Both are as they stand between quotes.
    private var names: [[UInt8]: [UInt8]] = [:]
    private let isJSON: Bool

    /// nil if the next version reads all such records as they are: no column is dropped, and no name goes to another
    /// column.
    package init?(from former: TableSchema, to next: TableSchema) {
        guard let lineage: Lineage = next.lineage, lineage.predecessor == former.id else { return nil }
        isJSON = former.format == .json
        var nextNames: [String: String] = [:]
        for case (let column, let origin?) in zip(next.columns, lineage.origins) {
            nextNames[former.columns[origin].name] = column.name
        }
        let isDropping: Bool = nextNames.count < former.columns.count
        for (alias, name) in former.lineage?.fields.aliases ?? [:] { nextNames[alias] = nextNames[name] }
        // A field finds a column whose name differs only in case.
        let isReusing: Bool = nextNames.contains { field, name in
            next.columns.contains { $0.name != name && $0.name.lowercased() == field.lowercased() }
        }
        guard isDropping || isReusing else { return nil }
        for (field, name) in nextNames { names[Self.written(field)] = Self.written(name) }
    }

    private static func written(_ name: String) -> [UInt8] {
        var text: [UInt8] = []
        Array(name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
        return Array(text.dropFirst().dropLast())
    }

    /// A record that names no fields, such as a line of CSV or a mark, stays as it is.
    package func rewritten(_ record: UnsafeRawBufferPointer) -> [UInt8] {
        let prefix: Int = record.first == NamedFields.mark ? 1 : 0
        var object = JSONFields()
        guard isJSON || prefix == 1, object.read(UnsafeRawBufferPointer(rebasing: record.dropFirst(prefix))) else {
            return Array(record)
        }
        var text: [UInt8] = Array(record.prefix(prefix)) + [UInt8(ascii: "{")]
        for field in object.fields {
            guard let name: [UInt8] = names[Array(field.name)] else { continue }
            if text.count > prefix + 1 { text.append(UInt8(ascii: ",")) }
            text.append(UInt8(ascii: "\""))
            text += name
            text += "\":".utf8
            text += field.value
        }
        return text + [UInt8(ascii: "}")]
    }
}
