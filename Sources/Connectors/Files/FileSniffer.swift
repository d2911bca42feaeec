package import Actors
internal import Dataflow
package import Reading

/// Detects a file's format and columns from its beginning, so that a user can create a table over the file
/// without declaring them. It also recognises binary files, such as spreadsheets, and says what to do with them.
package enum FileSniffer {
    /// Describes a file. nil if it is empty.
    package static func describe(
        _ path: String, in folders: FileFolders = .all, options: [String: String] = [:]
    ) throws(ConnectorError) -> InputDescription? {
        if let described: InputDescription = try describe(packed: path, in: folders, options) { return described }
        let (text, isWhole) = try beginning(of: path, in: folders, .text(named: options["encoding"]))
        // The bytes do not tell which of the many single-byte encodings a text has, and a wrong guess garbles it.
        guard options["encoding"] != nil || isUTF8(text, isWhole: isWhole) else {
            throw ConnectorError(
                "\"\(path)\" is not UTF-8: save the file as UTF-8, or name its encoding with the option encoding. "
                    + "Spreadsheets on Windows write Western languages as windows-1252", isFinal: true)
        }
        var description = text.withUnsafeBytes { InputDescription($0, isWhole: isWhole, options: options) }
        if description == nil, let start = text.firstIndex(where: { $0 > 0x20 }) {
            let line = String(decoding: text[start...].prefix { $0 != 0x0A && $0 != 0x0D }.prefix(60), as: UTF8.self)
            throw ConnectorError("\"\(path)\" has no record that can be read. It begins with: \(line)")
        }
        if var tried = description {
            try FileTrial(path: path, folders: folders, sample: text, isWhole: isWhole).settle(&tried)
            description = tried
        }
        return description
    }

    /// Describes a file that carries its own schema, such as Avro or Parquet. Returns nil for other files.
    private static func describe(
        packed path: String, in folders: FileFolders, _ options: [String: String]
    ) throws(ConnectorError) -> InputDescription? {
        let formats: FormatRegistry = ConnectorRegistry.shared.formats
        let format: (any RecordFormat)? =
            options["format"].map { formats[$0] } ?? formats.all.first { $0.description.matches(path: path) }
        guard let format else { return nil }
        let options: [String: String] = options.merging(["format": format.description.name]) { $1 }
        let draft: TableSchema = InputDescription([], options: options).schema
        return try TableFiles(draft, format: format, in: folders).columns(of: path).map {
            InputDescription($0, options: options)
        }
    }

    /// - Parameter isWhole: whether the text ends here, and not within a character.
    private static func isUTF8(_ text: [UInt8], isWhole: Bool) -> Bool {
        (0...(isWhole ? 0 : 3)).contains { String(validating: text.dropLast($0), as: UTF8.self) != nil }
    }

    /// The first rows of a file as a table would read them, and the refused records among them.
    package static func rows(of path: String, _ description: InputDescription, count: Int) throws(ConnectorError)
        -> SourceBatch?
    {
        try FileTrial.cursor(path, in: .all, description).decoded(count, for: description.schema)
    }

    /// The beginning of a file's text, and whether this is the whole text.
    static func beginning(
        of path: String, in folders: FileFolders, _ reading: FileStream.Reading
    ) throws(ConnectorError) -> (text: [UInt8], isWhole: Bool) {
        let stream = try FileStream(path: path, in: folders, reading)
        var text: [UInt8] = []
        while text.count < InputLayout.sampleBytes {
            var outcome: Result<Int, ConnectorError> = .success(0)
            text += [UInt8](unsafeUninitializedCapacity: InputLayout.sampleBytes) { target, count in
                let space = UnsafeMutableRawBufferPointer(target)
                outcome = Result { () throws(ConnectorError) in try stream.read(into: space) }
                if case .success(let read) = outcome { count = read }
            }
            if case .text = reading, let other = others.first(where: { text.starts(with: $0.mark) }) {
                throw ConnectorError("\"\(path)\" is \(other.kind), not text: \(other.remedy)", isFinal: true)
            }
            if try outcome.get() == 0 { return (text, true) }
        }
        return (text, false)
    }

    /// Tables that are not text, by their first bytes.
    private static let others: [(mark: [UInt8], kind: String, remedy: String)] = [
        ([0x50, 0x4B, 0x03, 0x04], "a spreadsheet or another zip archive", "save it as CSV"),
        ([0xD0, 0xCF, 0x11, 0xE0], "an old spreadsheet", "save it as CSV"),
        ([0x50, 0x41, 0x52, 0x31], "a Parquet file", "set format = 'parquet'"),
        (AvroFile.mark, "an Avro file", "set format = 'avro'"),
        ([0xFD, 0x37, 0x7A, 0x58], "an xz archive", "save it as CSV"),
        (Array("BZh91AY".utf8), "a bzip2 archive", "save it as CSV"),
    ]
}
