package import Actors
package import Dataflow
package import Reading

/// A whole file as a table's reader gets it: decompressed, in UTF-8, and unpacked to JSON lines if its format is
/// packed.
package struct FileContent {
    private let stream: FileStream

    package init(_ path: String, for table: TableSchema, format: any RecordFormat) throws(ConnectorError) {
        stream = try FileStream(path: path, in: .all, TableFiles(table, format: format).reading)
    }

    /// How many bytes of the file were read, as it is stored.
    package var position: Int64 { stream.taken }

    /// Reads the next bytes into `buffer`, and returns their number. Returns 0 at the end of the file.
    package func read(into buffer: UnsafeMutableRawBufferPointer) throws(ConnectorError) -> Int {
        let count: Int = try stream.read(into: buffer)
        guard count > 0 || stream.isWhole else {
            throw ConnectorError("\"\(stream.path)\" is cut off: its end is missing", isFinal: true)
        }
        return count
    }
}
