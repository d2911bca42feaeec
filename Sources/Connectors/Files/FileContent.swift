package import Actors
package import Dataflow
package import Reading

/// Reads a whole file as a table would get it: decompressed, converted to UTF-8, and, for a binary format such as Avro
/// or Parquet, unpacked to JSON lines. The command that pushes a local file to a node uses it. It wraps a
/// ``FileStream``, and throws if the file's end is missing.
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
