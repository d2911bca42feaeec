internal import Actors
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading

// The source that reads an S3 bucket. It lists the bucket again and again, downloads each new object to a temporary
// file, and appends the object's records to the log exactly once.

/// One version of an object in a bucket. Objects are read in the order of their times.
struct BucketObject: Comparable, Sendable {
    /// The object's time by the bucket's clock, in microseconds since 1970.
    let time: Int64
    let name: String
    let tag: String?
    /// A hash that identifies the object's name and content.
    let id: UInt64

    static func < (a: BucketObject, b: BucketObject) -> Bool { (a.time, a.name) < (b.time, b.name) }

    /// Calls `take` for each object that matches the pattern. Names that begin with a dot or an underscore are skipped,
    /// because they are other writers' markers and drafts.
    static func list(_ bucket: S3Bucket, _ access: BucketAccess, _ take: (BucketObject) -> Void)
        async throws(ConnectorError)
    {
        var timeless: String?
        do throws(SnapshotError) {
            let start: String = String(access.pattern.prefix { $0 != "*" && $0 != "?" })
            // `**/` also stands for no folder.
            let patterns: Set<String> = [access.pattern, access.pattern.replacing("**/", with: "")]
            var last: String?
            try await bucket.list(prefix: start, isDeep: true) { page in
                for entry in page where entry.size > 0 {
                    guard !entry.name.split(separator: "/").contains(where: { $0.first == "." || $0.first == "_" }),
                        access.pattern.isEmpty
                            || patterns.contains(where: { fnmatch($0, entry.name, FNM_NOESCAPE) == 0 })
                    else { continue }
                    guard let time: Int64 = entry.time.flatMap(OptionType.time) else {
                        timeless = entry.name
                        continue
                    }
                    let id: UInt64 = Origin(name: "\(entry.tag ?? "\(time)") \(entry.name)").id
                    take(BucketObject(time: time, name: entry.name, tag: entry.tag, id: id))
                }
                return exchange(&last, with: page.last?.name ?? last) != page.last?.name && !page.isEmpty
            }
        } catch {
            throw access.failure(error)
        }
        if let timeless {
            throw ConnectorError("the bucket does not say when \(access.address)\(timeless) was written")
        }
    }

    func fetch(_ bucket: S3Bucket, _ access: BucketAccess) async throws(ConnectorError) -> ScratchFile {
        let file: ScratchFile = try ScratchFile()
        do throws(SnapshotError) {
            try await bucket.get(name, to: file.path, tag: tag)
        } catch {
            throw access.failure(error)
        }
        return file
    }

    /// Rewrites an error about the object's local copy so that it names the object.
    func naming(_ error: ConnectorError, _ file: ScratchFile, _ access: BucketAccess) -> ConnectorError {
        ConnectorError(error.message.replacing(file.path, with: access.address + name), isFinal: error.isFinal)
    }
}

/// Appends the records of each object to the log once. A source may run as several parallel *tasks*, and an object's
/// name decides which task reads it.
///
/// An object that was begun has a *position*, a small value that the log stores with the records: the object's time,
/// and how many of its records are in the log. The position stays for as long as the bucket lists the object, so an
/// object is read however late it appears. Dataprism up to 0.6.0 removed the positions of old objects, and stored one
/// time, the *floor*, instead. The objects older than such a floor count as read.
struct BucketSource: SplitSource {
    private let table: FedTable
    private let access: BucketAccess
    private let interval: Duration
    private let overlap: Int64

    /// The value that replaces the count of records in an object's position once all its records are read.
    private static let done: Int64 = -1
    /// A task takes at most so many objects from one list.
    private static let roundMax: Int = 20_000
    private static let chunksBytes: Int = 2 << 20

    init(_ table: FedTable, _ access: BucketAccess) throws(OptionError) {
        (self.table, self.access) = (table, access)
        interval = try table.context.options.interval("interval") ?? .zero
        overlap = Int64((try table.context.options.interval("overlap") ?? .zero) / .microseconds(1))
    }

    private static func numbers(_ position: [UInt8]?) -> [Int64] {
        String(decoding: position ?? [], as: UTF8.self).split(separator: " ").compactMap { Int64($0) }
    }

    private static func split(_ object: BucketObject) -> String { String(object.id, radix: 36) }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        while true {
            let bucket: S3Bucket = try await access.open()
            let positions: [String: [UInt8]] = try await task.positions()
            let floor: Int64 = Self.numbers(positions["floor"]).first ?? .min
            var (own, first, newest): ([BucketObject], [BucketObject], Int64) = ([], [], .min)
            /// The names of the positions whose objects are no longer listed.
            var gone: Set<String> = task.index == 0 ? Set(positions.keys).subtracting(["floor"]) : []
            try await BucketObject.list(bucket, access) { object in
                newest = max(newest, object.time)
                let split: String = Self.split(object)
                gone.remove(split)
                guard object.time >= floor, Self.numbers(positions[split]).last != Self.done else { return }
                if task.owns(object.name) { own.append(object) }
                if positions.isEmpty { first.append(object) }
                if own.count > 2 * Self.roundMax { own = Array(own.sorted().prefix(Self.roundMax)) }
                if first.count > 2 * Self.roundMax { first = Array(first.sorted().prefix(Self.roundMax)) }
            }
            own = Array(own.sorted().prefix(Self.roundMax))
            if newest > .min { try await task.announce(first.map { Origin(id: $0.id) }, in: table) }
            if newest > .min { try await forget(gone, before: newest - overlap, positions, task) }
            for (done, object) in own.enumerated() {
                task.report(SourceLag(microseconds: max(0, WallClock.microseconds - object.time)))
                task.show("reading object \(done + 1) of \(own.count): \(object.name)", of: table)
                try await read(object, from: Self.numbers(positions[Self.split(object)]).last ?? 0, bucket, task)
            }
            try await task.flush()
            guard own.count < Self.roundMax else { continue }
            task.show(nil, of: table)
            task.report(SourceLag(records: 0, microseconds: 0))
            try await ConnectorError.sleep(for: max(interval, .milliseconds(100)))
        }
    }

    /// Removes the positions of objects that were deleted or replaced. Recent ones stay, in case a list was incomplete.
    private func forget(
        _ gone: Set<String>, before time: Int64, _ positions: [String: [UInt8]], _ task: SourceTask
    ) async throws(ConnectorError) {
        var batch: TaskBatch = TaskBatch()
        for name in gone where Self.numbers(positions[name]).first ?? .max < time { batch.set(name, to: nil) }
        if !batch.isEmpty { try await task.append(batch) }
    }

    /// Downloads an object and appends its records, except for the first `count`, which the log already has.
    private func read(
        _ object: BucketObject, from count: Int64, _ bucket: S3Bucket, _ task: SourceTask
    ) async throws(ConnectorError) {
        let file: ScratchFile = try await object.fetch(bucket, access)
        defer { withExtendedLifetime(file) {} }
        var files: TableFiles = TableFiles(table.schema, format: table.context.format, in: .all)
        files.objectName = access.address + object.name
        let origin: Origin = Origin(id: object.id)
        var last: TaskBatch = TaskBatch()
        var cursor: FileCursor?
        while cursor?.isAtEnd != true || cursor?.hasRest == true {
            guard !Task.isCancelled else { throw .cancelled }
            let toPass: Int64 = count - (cursor?.mark.records ?? 0)
            let records: RecordSet
            do throws(ConnectorError) {
                let open: FileCursor = if let cursor { cursor } else { try files.cursor(file.path) }
                cursor = open
                records = try open.read(
                    bytesMax: Self.chunksBytes, recordsMax: toPass > 0 ? toPass : 50_000, collecting: toPass <= 0)
            } catch {
                // One bad object must not keep all later ones out.
                let failure: ConnectorError = object.naming(error, file, access)
                guard failure.isFinal else { throw failure }
                last.refuse(because: failure.message, in: table)
                task.note(failure.message)
                break
            }
            guard records.count > 0 else { continue }
            try await task.submit(exchange(&last, with: TaskBatch()))
            last.add(records, to: table, from: origin)
            last.set(Self.split(object), to: Array("\(object.time) \(cursor?.mark.records ?? 0)".utf8))
        }
        last.mark(RecordMarker.end, origin, in: table)
        last.set(Self.split(object), to: Array("\(object.time) \(Self.done)".utf8))
        try await task.submit(last)
    }
}
