internal import CParquet
internal import Glibc

/// Loads the shared library that wraps Apache Arrow's Parquet code for Dataprism. Once loaded, it is never unloaded.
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
