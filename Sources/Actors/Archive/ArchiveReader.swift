package import Lake
internal import Log
internal import Synchronization

/// Reads old records that have left the event log for the archive, where they are Parquet files, usually in a bucket.
///
/// Each request to a bucket takes long, and a replay or a scan reads many row groups in order. So this class caches the
/// files' footers and prefetches the next row groups for each reader, and a scan pays the bucket's latency only once.
/// It decodes on threads of its own. All readers of a node share one instance, through ``ArchivedLog``. A *segment* is
/// one file's range of offsets in one partition.
package final class ArchiveReader: Sendable {
    private struct Fetch: Hashable {
        let path: String
        let ranges: [Range<Int>]

        var bytes: Int { FileChunk.joined(ranges).reduce(0) { $0 + $1.count } }
    }

    private struct State {
        var footers: [String: (task: Task<SegmentFile, any Error>, file: SegmentFile?, used: ContinuousClock.Instant)] =
            [:]
        var ahead: [Fetch: (task: Task<[FileChunk], any Error>, began: ContinuousClock.Instant)] = [:]
        var aheadBytes: Int = 0
        var isSweeping: Bool = false
        /// The threads that decode. Reads are given to them round-robin.
        var threads: [DedicatedThread] = []
        var nextThread: Int = 0
    }

    package let place: any ArchiveLocation
    private let threadsMax, aheadBytesMax: Int
    private let state: Mutex<State> = Mutex(State())

    /// The most groups, files and bytes that are prefetched for one reader.
    private static let window: (groups: Int, files: Int, bytes: Int) = (24, 4, 16 << 20)
    private static let footersMax: Int = 256
    /// Footers and prefetched bytes are dropped if nobody has asked for them in this time.
    private static let keptFor: Duration = .seconds(10)

    package init(_ place: any ArchiveLocation, threads: Int, aheadBytes: Int) {
        (self.place, threadsMax, aheadBytesMax) = (place, threads, aheadBytes)
    }

    package func file(_ segment: ArchiveSegment, in folder: String) async throws -> SegmentFile {
        try await Self.value(of: footer(segment, folder).task)
    }

    /// Reads and checks a whole file.
    package func check(_ segment: ArchiveSegment, in folder: String) async throws {
        let bytes: [UInt8] = try await place.files.read(segment.path(in: folder), 0..<segment.bytes)
        try LakeError.naming(place.files.address + segment.path(in: folder)) {
            try SegmentFile(segment, tail: Array(bytes[(bytes.count - segment.footerBytes)...])).check(bytes)
        }
    }

    /// Reads from the first of `offsets` to the end of its group. The first segment must contain that offset.
    func read(
        _ offsets: Range<Int64>, of segments: ArraySlice<ArchiveSegment>, in folder: String, _ wanted: WantedColumns?,
        readsAhead: Bool
    ) async throws -> FetchResult {
        let segment: ArchiveSegment = segments[segments.startIndex]
        for next in segments.prefix(Self.window.files) where readsAhead { _ = footer(next, folder) }
        let file: SegmentFile = try await file(segment, in: folder)
        let number: Int = file.summary.groups.count { $0.offsets.upperBound <= offsets.lowerBound }
        let fetch = Fetch(path: segment.path(in: folder), ranges: file.ranges(for: wanted, group: number))
        let (task, thread): (Task<[FileChunk], any Error>, DedicatedThread) = state.withLock { state in
            if state.threads.count < threadsMax { state.threads.append(DedicatedThread()) }
            state.nextThread += 1
            if state.ahead[fetch] != nil { state.aheadBytes -= fetch.bytes }
            return (
                state.ahead.removeValue(forKey: fetch)?.task ?? begin(fetch),
                state.threads[state.nextThread % state.threads.count]
            )
        }
        let own: Range<Int64> = offsets.clamped(to: file.summary.groups[number].offsets)
        if readsAhead { fetchAhead(own.upperBound..<offsets.upperBound, of: segments, folder, wanted) }
        let chunks: [FileChunk] = try await Self.value(of: task)
        let name: String = place.files.address + fetch.path
        return try await thread.perform {
            try LakeError.naming(name) {
                if let wanted, file.serves(wanted, group: number) {
                    return .parsed(try file.parsed(wanted, group: number, offsets: own, chunks))
                }
                let batches: [RecordBatch] = try file.records(group: number, chunks).compactMap { $0.slice(own) }
                let end: RecordBatch = RecordBatch(firstOffset: own.upperBound, appendTime: 0, records: RecordSet())
                return .batches(batches.last?.end == own.upperBound ? batches : batches + [end])
            }
        }
    }

    /// Awaits a shared task, and cancels it if the caller is cancelled. Other readers of that task then try again.
    private static func value<Value>(of task: Task<Value, any Error>) async throws -> Value {
        try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private func begin(_ fetch: Fetch) -> Task<[FileChunk], any Error> {
        Task { [files = place.files] in try await files.chunks(of: fetch.path, fetch.ranges) }
    }

    private func fetchAhead(
        _ offsets: Range<Int64>, of segments: ArraySlice<ArchiveSegment>, _ folder: String, _ wanted: WantedColumns?
    ) {
        var (groups, bytes): (Int, Int) = (0, 0)
        for segment in segments.prefix(Self.window.files) {
            guard let file: SegmentFile = footer(segment, folder).file else { return }
            let path: String = segment.path(in: folder)
            for (number, group) in file.summary.groups.enumerated() where group.offsets.overlaps(offsets) {
                let fetch: Fetch = Fetch(path: path, ranges: file.ranges(for: wanted, group: number))
                let size: Int = fetch.bytes
                (groups, bytes) = (groups + 1, bytes + size)
                guard groups <= Self.window.groups, bytes <= Self.window.bytes else { return }
                state.withLock { state in
                    guard state.ahead[fetch] == nil, state.aheadBytes + size <= aheadBytesMax else { return }
                    state.ahead[fetch] = (begin(fetch), .now)
                    state.aheadBytes += size
                }
            }
        }
    }

    /// Returns the task that fetches a file's footer, and the opened file if the footer has arrived. It starts the task
    /// unless the cache has one.
    private func footer(_ segment: ArchiveSegment, _ folder: String) -> (
        task: Task<SegmentFile, any Error>, file: SegmentFile?
    ) {
        let path: String = segment.path(in: folder)
        return state.withLock { state in
            state.footers[path]?.used = .now
            if let known = state.footers[path], known.file != nil || !known.task.isCancelled {
                return (known.task, known.file)
            }
            if state.footers.count >= Self.footersMax,
                let oldest = state.footers.min(by: { $0.value.used < $1.value.used })
            {
                state.footers[oldest.key] = nil
            }
            if !exchange(&state.isSweeping, with: true) { Task { await self.sweep() } }
            let task: Task<SegmentFile, any Error> = Task { try await self.load(segment, path) }
            state.footers[path] = (task, nil, .now)
            return (task, nil)
        }
    }

    private func load(_ segment: ArchiveSegment, _ path: String) async throws -> SegmentFile {
        do {
            let tail: [UInt8] = try await place.files.read(path, segment.bytes - segment.footerBytes..<segment.bytes)
            let file: SegmentFile = try LakeError.naming(place.files.address + path) {
                try SegmentFile(segment, tail: tail)
            }
            state.withLock { $0.footers[path]?.file = file }
            return file
        } catch {
            state.withLock { $0.footers[path] = nil }
            throw error
        }
    }

    private func sweep() async {
        repeat {
            await AsyncSignal().wait(atMost: Self.keptFor)
        } while forget(before: .now - Self.keptFor, endsSweep: true)
    }

    /// Forgets what was fetched before a time. Returns whether anything is left.
    @discardableResult
    func forget(before time: ContinuousClock.Instant, endsSweep: Bool = false) -> Bool {
        state.withLock { state in
            state.footers = state.footers.filter { $0.value.used >= time }
            for (fetch, entry) in state.ahead where entry.began < time {
                entry.task.cancel()
                state.ahead[fetch] = nil
                state.aheadBytes -= fetch.bytes
            }
            guard endsSweep, state.footers.isEmpty, state.ahead.isEmpty else { return true }
            state = State()
            return false
        }
    }
}

extension DedicatedThread {
    /// As ``run(_:)``, for errors of any type.
    package func perform<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
        try await run { () async -> Result<Value, any Error> in
            do { return .success(try await body()) } catch { return .failure(error) }
        }.get()
    }
}
