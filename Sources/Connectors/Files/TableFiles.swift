internal import Actors
package import Dataflow
package import Reading

/// How a table reads files: from which folders, and in which format.
package struct TableFiles: Sendable {
    let schema: TableSchema
    let folders: FileFolders
    let format: any RecordFormat

    package init(_ schema: TableSchema, format: any RecordFormat, in folders: FileFolders = .all) {
        (self.schema, self.format, self.folders) = (schema, format, folders)
    }

    /// With the first reading rules, files are UTF-8, whatever byte order mark they have.
    var reading: FileStream.Reading {
        schema.rules >= ReadingRules.lenient && format.description.isText
            ? .text(named: schema.options["encoding"]) : .bytes
    }

    /// The layout of all files of a table with the first reading rules. nil for other tables.
    var firstLayout: InputLayout? {
        guard schema.rules < ReadingRules.lenient else { return nil }
        return schema.logForm.firstLayout(hasHeader: ReadingOptions(schema.options).header ?? false)
    }

    /// How a file's records are read. nil if the file has no complete line yet but may get one.
    func layout(of path: String, isFollowed: Bool) throws(ConnectorError) -> InputLayout? {
        if let firstLayout { return firstLayout }
        let (text, isWhole) = try FileLook.beginning(of: path, in: folders, reading)
        let layout = text.withUnsafeBytes { format.layout(of: $0, isWhole: isWhole && !isFollowed, for: schema) }
        guard let layout else { return isFollowed ? nil : format.assumedLayout(for: schema) }
        if let refusal = layout.refusal {
            throw ConnectorError("\"\(path)\" cannot be read: \(refusal)", isFinal: true)
        }
        return layout
    }
}
