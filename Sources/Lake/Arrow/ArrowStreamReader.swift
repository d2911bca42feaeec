internal import CParquet

/// Clients may send records over HTTP in Apache Arrow's IPC stream format. This converts such a request body into lines
/// of JSON, so that the HTTP route can go on as for a JSON request. The Arrow library does the decoding.
package enum ArrowStreamReader {
    /// Returns one line of JSON for each row. Values are spelt as they are when a Parquet file is read as JSON.
    ///
    /// - Parameter hold: is told the size of the lines while they grow, and may end the work.
    package static func lines(of stream: [UInt8], hold: (Int) throws -> Void) throws -> [UInt8] {
        let library = try ParquetLibrary()
        return try stream.withUnsafeBytes { bytes in
            let reader: OpaquePointer? = library.rows.new_reader()
            defer { library.rows.free_reader(reader) }
            func check(_ failure: UnsafePointer<CChar>?) throws {
                if let failure {
                    throw LakeError(.lasting, "cannot be read as Arrow's stream: \(String(cString: failure))")
                }
            }
            try check(library.columns.open_stream(reader, dp_parquet_bytes(bytes)))
            var lines: [UInt8] = []
            var more = dp_parquet_bytes()
            repeat {
                try check(library.rows.read(reader, &more))
                try hold(lines.count + more.count)
                lines.append(contentsOf: more.raw)
            } while more.count > 0
            return lines
        }
    }
}
