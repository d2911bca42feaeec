package import Lake
internal import Log
internal import Synchronization

/// Reads the archive's files for all readers of a node. It fetches ahead of each, so that a bucket's latency is paid once.
package final class ArchiveReader: Sendable {
    private struct Fetch: Hashable {
        let path: String
        let ranges: [Range<Int>]

        var bytes: Int { FilePiece.joined(ranges).reduce(0) { $0 + $1.count } }
    }

    private struct State {
        var footers: [String: (task: Task<StretchFile, any Error>, file: StretchFile?, used: ContinuousClock.Instant)] =
            [:]
        var ahead: [Fetch: (task: Task<[FilePiece], any Error>, began: ContinuousClock.Instant)] = [:]
        var aheadBytes: Int = 0
        var isSweeping: Bool = false
        /// They decode in turn.
        var threads: [OwnThread] = []
        var turn: Int = 0
    }

    package let place: any ArchivePlace
    private let threadsMax, aheadBytesMax: Int
    private let state: Mutex<State> = Mutex(State())

    /// How far it fetches ahead of one reader.
    private static let window: (groups: Int, files: Int, bytes: Int) = (24, 4, 16 << 20)
    private static let footersMax: Int = 256
    /// What nobody has asked for in this time is forgotten.
    private static let keptFor: Duration = .seconds(10)

    package init(_ place: any ArchivePlace, threads: Int, aheadBytes: Int) {
        (self.place, threadsMax, aheadBytesMax) = (place, threads, aheadBytes)
    }

    package func file(_ stretch: Stretch, in folder: String) async throws -> StretchFile {
        try await Self.value(of: footer(stretch, folder).task)
    }

    /// Reads and checks a whole file.
    package func check(_ stretch: Stretch, in folder: String) async throws {
        let bytes: [UInt8] = try await place.files.read(stretch.path(in: folder), 0..<stretch.bytes)
        try LakeError.naming(place.files.address + stretch.path(in: folder)) {
            try StretchFile(stretch, tail: Array(bytes[(bytes.count - stretch.footerBytes)...])).check(bytes)
        }
    }

    /// The records from the first of these offsets to the end of its group. The first stretch must have it.
    func read(
        _ offsets: Range<Int64>, of stretches: ArraySlice<Stretch>, in folder: String, _ wanted: WantedColumns?,
        readsAhead: Bool
    ) async throws -> FetchResult {
        let stretch: Stretch = stretches[stretches.startIndex]
        for next in stretches.prefix(Self.window.files) where readsAhead { _ = footer(next, folder) }
        let file: StretchFile = try await file(stretch, in: folder)
        let number: Int = file.summary.groups.count { $0.offsets.upperBound <= offsets.lowerBound }
        let fetch: Fetch = Fetch(path: stretch.path(in: folder), ranges: file.ranges(for: wanted, group: number))
        let (task, thread): (Task<[FilePiece], any Error>, OwnThread) = state.withLock { state in
            if state.threads.count < threadsMax { state.threads.append(OwnThread()) }
            state.turn += 1
            if state.ahead[fetch] != nil { state.aheadBytes -= fetch.bytes }
            return (
                state.ahead.removeValue(forKey: fetch)?.task ?? begin(fetch),
                state.threads[state.turn % state.threads.count]
            )
        }
        let own: Range<Int64> = offsets.clamped(to: file.summary.groups[number].offsets)
        if readsAhead { fetchAhead(own.upperBound..<offsets.upperBound, of: stretches, folder, wanted) }
        let (pieces, name): ([FilePiece], String) = (try await Self.value(of: task), place.files.address + fetch.path)
        return try await thread.perform {
            try LakeError.naming(name) {
                if let wanted, file.serves(wanted, group: number) {
                    return .parsed(try file.parsed(wanted, group: number, offsets: own, pieces))
                }
                let batches: [RecordBatch] = try file.records(group: number, pieces).compactMap { $0.slice(own) }
                let end: RecordBatch = RecordBatch(firstOffset: own.upperBound, appendTime: 0, records: RecordSet())
                return .batches(batches.last?.end == own.upperBound ? batches : batches + [end])
            }
        }
    }

    /// Another reader of a task that is cancelled tries again.
    private static func value<Value>(of task: Task<Value, any Error>) async throws -> Value {
        try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private func begin(_ fetch: Fetch) -> Task<[FilePiece], any Error> {
        Task { [files = place.files] in try await files.pieces(of: fetch.path, fetch.ranges) }
    }

    private func fetchAhead(
        _ offsets: Range<Int64>, of stretches: ArraySlice<Stretch>, _ folder: String, _ wanted: WantedColumns?
    ) {
        var (groups, bytes): (Int, Int) = (0, 0)
        for stretch in stretches.prefix(Self.window.files) {
            guard let file: StretchFile = footer(stretch, folder).file else { return }
            let path: String = stretch.path(in: folder)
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

    /// Begins to fetch a footer, unless that was done.
    private func footer(_ stretch: Stretch, _ folder: String) -> (
        task: Task<StretchFile, any Error>, file: StretchFile?
    ) {
        let path: String = stretch.path(in: folder)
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
            let task: Task<StretchFile, any Error> = Task { try await self.load(stretch, path) }
            state.footers[path] = (task, nil, .now)
            return (task, nil)
        }
    }

    private func load(_ stretch: Stretch, _ path: String) async throws -> StretchFile {
        do {
            let tail: [UInt8] = try await place.files.read(path, stretch.bytes - stretch.footerBytes..<stretch.bytes)
            let file: StretchFile = try LakeError.naming(place.files.address + path) {
                try StretchFile(stretch, tail: tail)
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
            await Doorbell().wait(atMost: Self.keptFor)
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

extension OwnThread {
    /// As ``run(_:)``, for errors of any type.
    package func perform<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
        try await run { () async -> Result<Value, any Error> in
            do { return .success(try await body()) } catch { return .failure(error) }
        }.get()
    }
}
