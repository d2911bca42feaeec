internal import Actors
package import Dataflow
package import Reading

/// Bundles what is needed to read files for one table: its schema, its format and the allowed folders. The file, bucket
/// and API sources use it to detect a file's layout and to open a ``FileCursor``.
package struct TableFiles: Sendable {
    let schema: TableSchema
    let folders: FileFolders
    let format: any RecordFormat
    /// The object's name, if the file is a local copy of an object in a bucket.
    var objectName: String?

    package init(_ schema: TableSchema, format: any RecordFormat, in folders: FileFolders = .all) {
        (self.schema, self.format, self.folders) = (schema, format, folders)
    }

    /// How a file's bytes are decoded. Tables of Dataprism's earliest versions read all files as UTF-8, whatever byte
    /// order mark they have.
    var reading: FileStream.Reading {
        if let packed = format as? any PackedFormat { return .packed(packed, schema) }
        return schema.rules.isLenient && format.description.isText
            ? .text(named: schema.options["encoding"], skipsHole: schema.rules.skipsHolesInFiles) : .bytes
    }

    /// The columns of a file that has a schema. nil for other formats.
    func columns(of path: String) throws(ConnectorError) -> [ColumnSchema]? {
        guard format is any PackedFormat else { return nil }
        let stream: FileStream = try FileStream(path: path, in: folders, reading)
        var first: UInt8 = 0
        _ = try withUnsafeMutableBytes(of: &first) { buffer in
            Result { () throws(ConnectorError) in try stream.read(into: buffer) }
        }.get()
        return stream.unpacker?.columns.filter { $0.name != TombstoneMarker.name }
    }

    /// Returns a cursor that reads the whole file once.
    func cursor(_ path: String) throws(ConnectorError) -> FileCursor {
        let layout: InputLayout = try layout(of: path, isFollowed: false) ?? format.assumedLayout(for: schema)
        return try FileCursor(path: path, of: self, layout, isFollowed: false, hashing: nil)
    }

    /// Finds a file's first records, or its columns if the table has none.
    func look(at path: String, samplesMax: Int, _ findings: inout Findings) throws(ConnectorError) {
        if schema.rules.readsFolderValues, schema.formatName != "raw" {
            findings.given += FileNames.values(in: objectName ?? path).keys.sorted().map {
                ColumnSchema(name: $0, type: .text)
            }
        }
        if !schema.columns.isEmpty {
            findings.records = try cursor(path).read(bytesMax: 2 << 20, recordsMax: Int64(samplesMax), collecting: true)
        } else if let columns: [ColumnSchema] = try columns(of: path) {
            findings.columns = FoundColumns(columns)
        } else if schema.options["format"] == nil {
            // This tries the columns on the file.
            let options: [String: String] = schema.options.merging(["format": schema.formatName]) { $1 }
            findings.columns = try FileSniffer.describe(path, in: folders, options: options).map {
                FoundColumns($0.schema.columns)
            }
        } else {
            findings.beginning = try FileSniffer.beginning(of: path, in: folders, reading).text
        }
    }

    /// The fixed layout with which a table of Dataprism's earliest versions reads all files. nil for other tables,
    /// which detect each file's layout.
    var firstLayout: InputLayout? {
        guard !schema.rules.isLenient else { return nil }
        return schema.logForm.firstLayout(hasHeader: ReadingOptions(schema.options).header ?? false)
    }

    /// Detects a file's layout, such as its delimiter and header. nil if the file has no complete line yet but may get
    /// one.
    func layout(of path: String, isFollowed: Bool) throws(ConnectorError) -> InputLayout? {
        if let firstLayout { return firstLayout }
        let (text, isWhole) = try FileSniffer.beginning(of: path, in: folders, reading)
        let values: [String: String?] =
            schema.rules.readsFolderValues ? FileNames.values(in: objectName ?? path) : [:]
        let layout = text.withUnsafeBytes {
            format.layout(of: $0, isWhole: isWhole && !isFollowed, for: schema, folders: values)
        }
        guard let layout else { return isFollowed ? nil : format.assumedLayout(for: schema) }
        if let refusal = layout.refusal {
            throw ConnectorError("\"\(path)\" cannot be read: \(refusal)", isFinal: true)
        }
        return layout
    }
}
