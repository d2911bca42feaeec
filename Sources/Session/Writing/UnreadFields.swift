package import Dataflow
internal import Reading

/// A JSON record in the log may have more fields than its table has columns, and a column that is added later can still
/// read them. When a row is corrected, its new record is encoded from the columns alone, and would lose those extra
/// fields. This type copies them from the old record into the new one. It copies only fields that no column reads or
/// has ever read.
package struct UnreadFields {
    private let isJSON: Bool
    /// The names of the fields that columns read, in lower case.
    private let readNames: Set<String>
    /// The names of the last record's fields, and whether a column reads each. Most records have the same ones.
    private var last: [(name: [UInt8], isRead: Bool)] = []
    private var object = JSONFields()

    package init(of table: TableSchema) {
        isJSON = table.format == .json
        let former: [String] = table.lineage.map { $0.retired + $0.fields.aliases.keys } ?? []
        readNames = Set((table.columns.map(\.name) + former).map { $0.lowercased() })
    }

    package mutating func adding(from former: [UInt8]?, to record: [UInt8]) -> [UInt8] {
        guard isJSON, let former, record.count > 2, record.last == UInt8(ascii: "}") else { return record }
        var added: [UInt8] = []
        former.withUnsafeBytes { text in
            guard object.read(text) else { return }
            for (place, field) in object.fields.enumerated() where !isRead(Array(field.name), at: place) {
                added += ",\"".utf8
                added += field.name
                added += "\":".utf8
                added += field.value
            }
        }
        guard !added.isEmpty, record.count + added.count <= SourceDecoder.recordBytesMax else { return record }
        return record.dropLast() + added + [UInt8(ascii: "}")]
    }

    private mutating func isRead(_ name: [UInt8], at place: Int) -> Bool {
        if place == last.count || last[place].name != name {
            last.removeLast(last.count - place)
            last.append((name, readNames.contains(String(decoding: name, as: UTF8.self).plainLowercase)))
        }
        return last[place].isRead
    }
}
