internal import CZstd
internal import Synchronization

/// Keeps zstd's working memory from one batch to the next. The system clears newly allocated memory, which costs more
/// than compressing a small batch.
final class ZstdMemory: Sendable {
    static let compressing = ZstdMemory({ ZSTD_createCCtx() }, { ZSTD_freeCCtx($0) })
    static let decompressing = ZstdMemory({ ZSTD_createDCtx() }, { ZSTD_freeDCtx($0) })

    /// How many contexts are kept while nobody uses them. Each takes up to 1 MB.
    private static let keptMax = 4

    private let make: @Sendable () -> OpaquePointer?
    private let free: @Sendable (OpaquePointer) -> Void
    /// Addresses of contexts.
    private let kept = Mutex<[UInt]>([])

    private init(
        _ make: @escaping @Sendable () -> OpaquePointer?, _ free: @escaping @Sendable (OpaquePointer) -> Void
    ) {
        self.make = make
        self.free = free
    }

    /// Lends a context that nobody else uses meanwhile.
    func use<Result>(_ body: (OpaquePointer) -> Result) -> Result {
        let known = kept.withLock { $0.popLast() }.flatMap { OpaquePointer(bitPattern: $0) }
        guard let context = known ?? make() else { preconditionFailure("no memory for zstd") }
        defer {
            let isKept = kept.withLock { kept in
                guard kept.count < Self.keptMax else { return false }
                kept.append(UInt(bitPattern: context))
                return true
            }
            if !isKept { free(context) }
        }
        return body(context)
    }
}
