internal import CParquet
internal import Glibc

/// Dataprism reads and writes Parquet and Arrow data through Apache Arrow's C++ code, which a separate shared library
/// wraps. That library is loaded only when it is needed, and may not be installed. Creating this value loads it, or
/// fails with advice, and gives access to its two tables of C functions. The library is never unloaded.
package struct ParquetLibrary {
    let rows: dp_parquet
    let columns: dp_columns

    package init() throws {
        guard let handle: UnsafeMutableRawPointer = dlopen("libdataprism-parquet.so", RTLD_NOW | RTLD_NODELETE),
            let first: UnsafeMutableRawPointer = dlsym(handle, DP_PARQUET_SYMBOL),
            let second: UnsafeMutableRawPointer = dlsym(handle, DP_COLUMNS_SYMBOL)
        else {
            throw LakeError(
                .passing,
                "Parquet's libraries are needed: \(dlerror().map { String(cString: $0) } ?? "they are missing"). Install "
                    + "Dataprism's Debian package, or run scripts/parquet with the folder of the command")
        }
        (rows, columns) = (first.load(as: dp_parquet.self), second.load(as: dp_columns.self))
        dlclose(handle)
    }

    func check(_ failure: UnsafePointer<CChar>?) throws {
        if let failure { throw LakeError(.lasting, "Parquet: \(String(cString: failure))") }
    }
}

extension dp_parquet_bytes {
    init(_ raw: UnsafeRawBufferPointer) {
        self.init(bytes: raw.assumingMemoryBound(to: CChar.self).baseAddress, count: raw.count)
    }

    var raw: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: bytes, count: count) }
}
