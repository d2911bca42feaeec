package import Actors
internal import Dataflow
internal import Glibc
package import Log
internal import Reading

/// Tracks the files that a source reads, so that each record is read once, even if log rotation renames the files,
/// copies and truncates them, or compresses them. ``FileSource`` calls ``next()`` in a loop, and appends the records
/// and positions that it returns.
///
/// Files are either listed and read once, or *followed*: watched for new data and new files. A file is identified by
/// its inode, and its contents are called its *text*. If a new file begins with everything that was read of a missing
/// file, the new file is a copy, and reading continues there. A file's *place* is its index in `positions`.
///
/// The set also makes the *marks* that tell the table which file (*origin*) records come from and when a file has
/// ended, so that lateness is judged for each file separately. Use a set from one thread only.
package final class FileSet {
    private let files: TableFiles
    private let options: FileOptions
    private let partitionCount: Int
    private var positions: [FilePosition]
    /// Open files, by their index in `positions`.
    private var cursors: [Int: FileCursor] = [:]
    /// Files that are not followed and were read to their end. They are closed, since there may be thousands.
    private var finished: Set<Int> = []
    /// The followed files that match now.
    private var listing: [FoundFile.ID: FoundFile] = [:]
    /// Each file's listing from before it was last read to its end. While the listing stays the same, the file need not
    /// be open.
    private var whenRead: [FoundFile.ID: FoundFile] = [:]
    /// Files that may be copies, by path.
    private var doubts: [String: SuspectedCopy] = [:]
    /// See ``FilePosition/pattern``.
    private let pattern: UInt32
    private var isListed: Bool = false
    /// Since when a file that left its path has had no new data, by its index.
    private var silentSince: [Int: ContinuousClock.Instant] = [:]
    /// Notes that were not returned yet.
    private var notes: [String] = []
    private var marks: OriginMarkers
    private var isAnnounced: Bool = false
    private var hasMarkedEnds: Bool = false
    /// The number of files in the last position that was handed out.
    private var recordedCount: Int
    private let share: TaskShare
    /// The followed files that belong to other tasks, by path, each with its listing and the time at which that was
    /// found.
    private var foreign: [String: (file: FoundFile, since: ContinuousClock.Instant)] = [:]

    /// The most files that are open at once. The process needs most of its descriptors for other things.
    private static let openMax: Int = min(max(Int(getdtablesize()) / 16, 2 * deletedMax), 1024)
    /// How many missing files are remembered.
    private static let pastMax = 100
    /// The most deleted files that stay open in case their writers go on.
    private static let deletedMax: Int = 32
    /// A file may look like a copy of another one. It waits this long for the other one to be truncated or removed, or
    /// for more data of its own.
    private static let doubtTime = Duration.seconds(2)
    /// How long a renamed file is still read. Its writer may not have noticed yet.
    private static let renamedTime = Duration.seconds(60)

    package init(
        _ files: TableFiles, _ options: FileOptions, partitionCount: Int, recorded: [UInt8]?,
        share: TaskShare = .whole
    ) throws(ConnectorError) {
        self.options = options
        self.partitionCount = partitionCount
        marks = OriginMarkers(files.schema)
        positions = try FilePosition.decode(recorded)
        recordedCount = positions.count
        self.share = share
        // A table that continues from the positions of a dropped table must read the files as that table did.
        var schema: TableSchema = files.schema
        if positions.contains(where: { $0.isExact == nil }) { schema.rules = schema.rules.beforeExactFiles }
        self.files = TableFiles(schema, format: files.format, in: files.folders)
        pattern = UInt32(truncatingIfNeeded: Origin(name: options.path).id)
        if share.count > 1, options.isFollowed {
            positions = FilePosition.followed(positions, by: share, partitionCount: partitionCount)
        }
    }

    /// The position before the first record, with the files that are there now.
    func listed() throws(ConnectorError) -> [UInt8] {
        try listOnce()
        return try encoded()
    }

    private func encoded() throws(ConnectorError) -> [UInt8] {
        for place in positions.indices where files.schema.rules.hashesFilesWithXXH3 {
            positions[place].isExact = true
        }
        return try FilePosition.encode(positions, rules: files.schema.rules)
    }

    /// The result of one pass over all files.
    package struct Step: Sendable {
        /// The records of each file, in order.
        package var records: [(partition: Int, records: RecordSet)] = []
        /// The position after these records. Without records, it is empty unless many files have gone.
        package var position: [UInt8] = []
        /// Records that say which files have ended. They come after the others.
        package var marks: [(partition: Int, records: RecordSet)] = []
        /// Messages for the user.
        package var notes: [String] = []
    }

    /// Looks for new and changed files, and reads the next records of each file.
    package func next() throws(ConnectorError) -> Step {
        var step = Step()
        if options.isFollowed { try findFiles() } else { try listOnce() }
        announce()
        for place in positions.indices where !positions[place].isPast && !finished.contains(place) {
            if cursors[place] == nil {
                if let file: FoundFile = whenRead[positions[place].id], file == listing[file.id] { continue }
                guard makeRoom() else {
                    guard files.schema.primaryKey.isEmpty else { break }
                    continue
                }
            }
            let records = try read(place)
            let partition: Int = isOneSequence ? 0 : positions[place].partition
            defer { if finished.contains(place) { marks.end(origin(place), in: partition) } }
            guard records.count > 0 else { continue }
            silentSince[place] = nil
            let isMarked: Bool = records.lengths[0].key >= 0 && records.lengths[0].value >= 0
            step.records.append(
                (
                    partition,
                    isMarked || isOneSequence ? records : marks.marked(records, from: origin(place), in: partition)
                ))
            // Rows of later files replace rows with the same key, or would make earlier rows late. So a later file must
            // not overtake this file.
            if !files.schema.primaryKey.isEmpty || isOneSequence, cursors[place]?.isAtEnd == false { break }
        }
        (step.notes, notes) = (notes, [])
        step.marks = marks.takeRest() + endsOfPartitions(after: step)
        if !step.records.isEmpty || positions.count + Self.deletedMax < recordedCount {
            step.position = try encoded()
            recordedCount = positions.count
        }
        return step
    }

    /// Whether the files are not followed, and all were read to their end.
    var hasEnded: Bool { isListed && finished.count == positions.count }

    private func origin(_ place: Int) -> Origin { positions[place].origin(at: place, isFollowed: options.isFollowed) }

    /// Whether a single path is followed. Its texts then come one after the other, and no other file can appear. So
    /// they need no origins, and the watermark moves with each record.
    private var isOneSequence: Bool {
        options.isFollowed && share.count == 1 && files.schema.rules.readsFollowedFileAsOneSequence
            && files.schema.lateTime != nil && !FilePattern.isPattern(options.path)
    }

    /// The marks that say once which partitions get no more records, for the cases that ``announce()`` does not cover.
    private func endsOfPartitions(after step: Step) -> [(partition: Int, records: RecordSet)] {
        let schema = files.schema
        let hasKeyAndTime =
            !schema.primaryKey.isEmpty && schema.eventTime != nil && schema.rules.readsMarkers
        guard isOneSequence ? !step.records.isEmpty : hasKeyAndTime && hasEnded,
            !exchange(&hasMarkedEnds, with: true)
        else { return [] }
        return ((isOneSequence ? 1 : 0)..<partitionCount).map { ($0, RecordSet(marks: [.end(.unnamed)])) }
    }

    /// Announces the files of a source that reads once, since all of them are known. Followed files are not announced,
    /// because more may come at any time.
    private func announce() {
        guard !options.isFollowed, !exchange(&isAnnounced, with: true) else { return }
        for place in positions.indices where share.has(positions[place].partition) {
            if finished.contains(place) {
                marks.end(origin(place), in: positions[place].partition)
            } else {
                marks.begin(origin(place), in: positions[place].partition)
            }
        }
        for unused in Set(0..<partitionCount).subtracting(positions.map(\.partition)) where share.has(unused) {
            marks.end(.unnamed, in: unused)
        }
    }

    private func read(_ place: Int) throws(ConnectorError) -> RecordSet {
        guard let cursor = try cursor(place) else {
            if !options.isFollowed { finished.insert(place) }
            return RecordSet()
        }
        // Samples are taken of a followed file's records as they are.
        let key: [UInt8] = options.isFollowed ? [] : marks.nextKey(of: origin(place), in: positions[place].partition)
        let outcome: Result<RecordSet, ConnectorError> = Result { () throws(ConnectorError) in try cursor.next(key: key)
        }
        // If it was truncated just now, these may be bytes from the middle of its new text.
        if options.isFollowed, try !cursor.isUnchanged() {
            forget(place)
            return RecordSet()
        }
        let records: RecordSet = try outcome.get()
        whenRead[positions[place].id] = cursor.isAtEnd ? listing[positions[place].id] : nil
        positions[place].mark = cursor.mark
        if options.isFollowed, records.count > 0 {
            var samples = positions[place].samples ?? RecordSamples()
            let start: Int = Int(cursor.mark.records) - records.count
            samples.add(records, from: start)
            positions[place].samples = samples
            if start == 0 {
                for past in positions.indices where isGone(past) { positions[past].spread?.thinForCopies() }
                positions[place].spread = SpreadSamples()
            }
            positions[place].spread?.add(records, from: start, fileCount: max(listing.count, 1))
        }
        if !options.isFollowed, cursor.isAtEnd, !cursor.hasRest {
            cursors[place] = nil
            finished.insert(place)
            if let note = cursor.noteOnLastRecord { notes.append("\(positions[place].path): \(note)") }
        } else if cursor.isStuckInLine {
            noteOpenLine(place)
        }
        return records
    }

    // MARK: finding files

    private func list() throws(ConnectorError) -> [FoundFile] {
        let known = Set(positions.lazy.filter { !$0.isPast }.map(\.path))
        return try files.folders.files(matching: options.path, known: known).map {
            (path) throws(ConnectorError) -> FoundFile? in
            guard !path.utf8.contains(0x0A) else {
                throw ConnectorError("a file's name has a line end: \"\(path)\"", isFinal: true)
            }
            let file: FoundFile? = FoundFile(path)
            if file == nil, path.unicodeScalars.contains("\u{FFFD}") {
                notes.append("\(path): it is not read, because its name is not UTF-8: rename it")
            }
            return file
        }.compactMap(\.self)
    }

    /// Lists the files of a source that does not follow them, once for each value of `path`. The files of a former
    /// `path` keep their positions, in case that value comes back.
    private func listOnce() throws(ConnectorError) {
        guard !isListed else { return }
        if !positions.contains(where: { $0.pattern == pattern }) {
            let found: [FoundFile] = try list()
            if found.isEmpty { throw ConnectorError("no file matches \"\(options.path)\"", isMissing: true) }
            let paths: Set<String> = Set(found.map(\.path))
            // Earlier versions of Dataprism did not store the pattern.
            let isSame: Bool = positions.contains { $0.pattern == nil && paths.contains($0.path) }
            for place in positions.indices { positions[place].pattern = isSame ? pattern : 0 }
            let former: [Substring: [Int]] = Dictionary(grouping: positions.indices) {
                FileNames.name(positions[$0].path)
            }
            // The new list is recorded even if it brings no records.
            if !former.isEmpty, files.schema.rules.storesPositionsAsJSON { recordedCount = .max }
            if isSame, let new: String = paths.subtracting(positions.map(\.path)).min() {
                notes.append(
                    "\(new): it is not read, because it did not match at first: set follow = 'true' for new files")
            }
            var ids: Set<FoundFile.ID> = []
            for file in found where !isSame && ids.insert(file.id).inserted {
                let place: Int = try place(of: file, among: former[FileNames.name(file.path)] ?? []) ?? positions.count
                if place == positions.count {
                    // Tasks list a new path on their own, and must agree even if the folder is moved later.
                    let partition: Int =
                        former.isEmpty
                        ? place % partitionCount
                        : Origin(name: String(FileNames.name(file.path))).partition(among: partitionCount)
                    positions.append(FilePosition(path: file.path, partition: partition))
                }
                (positions[place].path, positions[place].id, positions[place].pattern) = (file.path, file.id, pattern)
            }
        }
        finished = Set(
            positions.indices.filter { positions[$0].pattern != pattern || !share.has(positions[$0].partition) })
        isListed = true
    }

    /// The position of a file that a former `path` has found, perhaps before its folder was moved.
    private func place(of file: FoundFile, among namesakes: [Int]) throws(ConnectorError) -> Int? {
        if let same: Int = namesakes.first(where: { FoundFile(positions[$0].path)?.id == file.id }) { return same }
        let gone: [Int] = namesakes.filter {
            FoundFile(positions[$0].path) == nil && FileNames.areRelated(positions[$0].path, file.path)
        }
        // A task knows only the texts of its own files, so among several the content must not choose the place.
        for place in gone.prefix(share.count > 1 ? 1 : gone.count) {
            guard let layout: InputLayout = positions[place].layout else { continue }
            if try text(file.path, layout).open().pass(to: positions[place].mark) == .same { return place }
        }
        guard share.count > 1, let place: Int = gone.first else { return nil }
        positions[place] = FilePosition(path: file.path, partition: positions[place].partition)
        return place
    }

    private func findFiles() throws(ConnectorError) {
        let found: [FoundFile] = try list()
        listing = Dictionary(found.map { ($0.id, $0) }) { first, _ in first }
        try followKnown(found)
        if !foreign.isEmpty || !doubts.isEmpty {
            let present: Set<String> = Set(found.map(\.path))
            foreign = foreign.filter { present.contains($0.key) }
            doubts = doubts.filter { present.contains($0.key) }
        }
        var followed: Set<FoundFile.ID> = Set(positions.lazy.filter { !$0.isPast }.map(\.id))
        for file in found where !isForeign(file) && followed.insert(file.id).inserted {
            do { try add(file) } catch { if file.isInPlace { throw error } }
        }
        forgetPast()
    }

    /// Whether another task reads the file. A file that changes may have become another text, so it is examined again
    /// once a second.
    private func isForeign(_ file: FoundFile) -> Bool {
        foreign[file.path].map { $0.file == file || .now - $0.since < .seconds(1) } ?? false
    }

    /// Notices what has happened to the known files. A file with a new text is forgotten, and then found like a new
    /// file.
    private func followKnown(_ found: [FoundFile]) throws(ConnectorError) {
        var deleted: [Int] = []
        for place in positions.indices where !positions[place].isPast {
            if positions[place].inode == 0, let file = found.first(where: { $0.path == positions[place].path }) {
                positions[place].id = file.id
            }
            if let file: FoundFile = original(of: place) { positions[place].id = file.id }
            if let file: FoundFile = listing[positions[place].id] {
                (silentSince[place], positions[place].pattern) = (nil, pattern)
                if try !follow(place, to: file) { forget(place) }
                continue
            }
            // The file was renamed or removed. The open file can still be read for a while.
            let now = ContinuousClock.now
            let since = silentSince[place] ?? now
            silentSince[place] = since
            if now - since > Self.renamedTime || positions[place].pattern ?? pattern != pattern {
                forget(place)
            } else if cursors[place] == nil, try !findRenamed(place) {
                forget(place)
            }
            // A deleted file that was read once more since it went, and had nothing new, may be closed.
            if since < now, cursors[place]?.isAtEnd == true, cursors[place]?.isDeleted == true { deleted.append(place) }
        }
        for place in deleted.dropLast(Self.deletedMax) { forget(place) }
    }

    /// Returns the file that really has a position's text, if the inode misleads. A file that was not open may have
    /// been saved anew, and a later copy may have got its former inode. That looks like a rename, but the text is still
    /// at its path, and is older than the copy.
    private func original(of place: Int) -> FoundFile? {
        guard cursors[place] == nil, let copy: FoundFile = listing[positions[place].id],
            copy.path != positions[place].path,
            positions[place].mark.records > 0, let layout: InputLayout = positions[place].layout,
            let file: FoundFile = FoundFile(positions[place].path), listing[file.id] != nil, file.time < copy.time,
            !positions.contains(where: { !$0.isPast && $0.id == file.id })
        else { return nil }
        // The error comes again when the file is added.
        do { return try text(file.path, layout).open().pass(to: positions[place].mark) == .same ? file : nil } catch {
            return nil
        }
    }

    /// Returns false if the file has another text. The inode of a file that is not open may have gone to a new one.
    private func follow(_ place: Int, to file: FoundFile) throws(ConnectorError) -> Bool {
        if let cursor: FileCursor = cursors[place] {
            guard try cursor.isUnchanged() else { return false }
            // A file that was written to without growing may have been edited anywhere. Opening it again compares all
            // of it.
            if let read = whenRead[file.id], read.path == file.path, read.size == file.size, read.time != file.time {
                cursors[place] = nil
            }
        } else if file.path != positions[place].path, let first: UInt64 = positions[place].first,
            let layout: InputLayout = positions[place].layout
        {
            // If it matches the pattern, the error comes again when it is added.
            do { guard try text(file.path, layout).first() == first else { return false } } catch { return false }
        }
        if file.path != positions[place].path, positions[place].firstPath == nil {
            positions[place].firstPath = positions[place].path
        }
        positions[place].path = file.path
        return true
    }

    /// Finds a renamed file that is not open. It is in the same folder.
    private func findRenamed(_ place: Int) throws(ConnectorError) -> Bool {
        let position = positions[place]
        let folder = position.path.lastIndex(of: "/").map { String(position.path[...$0]) } ?? "./"
        guard position.inode != 0, let opened = opendir(folder) else { return false }
        defer { closedir(opened) }
        while let entry = readdir(opened) {
            guard UInt64(entry.pointee.d_ino) == position.inode else { continue }
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard let file = FoundFile(folder + name), file.id == position.id, file.isRegular else { continue }
            return try follow(place, to: file)
        }
        return false
    }

    private func forget(_ place: Int) {
        if !positions[place].isPast { whenRead[positions[place].id] = nil }
        positions[place].isPast = true
        cursors[place] = nil
        silentSince[place] = nil
    }

    /// Drops the oldest positions of missing files once there are too many, and those of which nothing was read.
    private func forgetPast() {
        // Without its original, a copy would look new. So would the files of a former `path` that comes back.
        let copied: Set<UInt64?> = Set(doubts.values.map(\.first))
        func isNeeded(_ position: FilePosition) -> Bool {
            copied.contains(position.first)
                || position.pattern ?? pattern != pattern && FoundFile(position.path)?.id == position.id
        }
        let past = positions.count { $0.isPast && !isNeeded($0) }
        guard past > Self.pastMax || positions.contains(where: { $0.isPast && $0.mark.records == 0 }) else { return }
        var surplus = past - Self.pastMax
        var kept: [(place: Int, position: FilePosition)] = []
        for (place, position) in positions.enumerated() {
            if position.isPast, surplus > 0 && !isNeeded(position) || position.mark.records == 0 {
                surplus -= 1
                continue
            }
            kept.append((place, position))
        }
        let old = (cursors, silentSince)
        (cursors, silentSince) = ([:], [:])
        for (place, entry) in kept.enumerated() {
            cursors[place] = old.0[entry.place]
            silentSince[place] = old.1[entry.place]
        }
        positions = kept.map(\.position)
    }

    // MARK: new files

    /// A new file that begins like a file that was read before, and so may be a copy of it.
    private struct SuspectedCopy {
        let file: FoundFile
        let first: UInt64
        /// For each text that the file was compared with, whether that text was gone.
        let gone: [Bool]
        /// The path of the file's original, if a rotation has made the copy. The file stays unread for as long as that
        /// holds.
        var original: String?
        var since: ContinuousClock.Instant = .now
    }

    private func text(_ path: String, _ layout: InputLayout) -> FileText {
        FileText(path: path, files: files, layout: layout, isFollowed: options.isFollowed)
    }

    private func isGone(_ place: Int) -> Bool { positions[place].isPast || listing[positions[place].id] == nil }

    /// Returns the known texts that a file may be a copy of. A text that comes back to its path after another text is
    /// new.
    private func originals(of file: FoundFile, first: UInt64) -> [Int] {
        positions.indices.filter { place in
            guard positions[place].first == first, positions[place].mark.records > 0 || !isGone(place) else {
                return false
            }
            guard positions[place].path == file.path else {
                return FileNames.areRelated(positions[place].path, file.path)
            }
            return !positions[(place + 1)...].contains { $0.path == file.path && $0.mark.records > 0 }
        }
    }

    /// Examines a newly found file. It continues a missing file if it is a copy of that, waits or is left out if it may
    /// be a copy of another known file, and otherwise gets a new position.
    private func add(_ file: FoundFile) throws(ConnectorError) {
        let known: SuspectedCopy? = doubts[file.path].flatMap {
            $0.file == file && $0.gone == originals(of: file, first: $0.first).map(isGone) ? $0 : nil
        }
        if let known {
            if .now - known.since < Self.doubtTime { return }
            if let original: String = known.original {
                return notes.append("\(file.path): it is left out, because it is a copy of \(original)")
            }
        }
        guard let layout = try layout(of: file.path), let first = try text(file.path, layout).first() else { return }
        // Searches go by index, because copying a position costs far more than looking at it.
        let before: Int? = positions.indices.last {
            positions[$0].path == file.path || positions[$0].isPast && positions[$0].id == file.id
        }
        let next: Int = positions.indices.count { !positions[$0].isPast } % partitionCount
        var position = FilePosition(path: file.path, partition: before.map { positions[$0].partition } ?? next)
        (position.id, position.layout, position.first, position.pattern) = (file.id, layout, first, pattern)
        if share.count > 1 {
            position.partition = FilePosition.partition(ofFirst: first, among: partitionCount)
            guard share.has(position.partition) else { return foreign[file.path] = (file, .now) }
        }
        let (own, others): (FileText, [Int]) = (text(file.path, layout), originals(of: file, first: first))
        var doubt = SuspectedCopy(file: file, first: first, gone: others.map(isGone))
        var waits: Bool = false
        for place in others {
            let other: FilePosition = positions[place]
            let comparison: FileCursor.Comparison = try own.open().pass(to: other.mark)
            guard comparison != .different else { continue }
            if comparison == .same, isGone(place) {
                guard file.isInPlace else { return }
                (position.mark, position.samples, position.spread) = (other.mark, other.samples, other.spread)
                (position.partition, position.firstPath) = (other.partition, other.firstPath ?? other.path)
                forget(place)
                // In the original's place, its rest is read before the newer texts.
                (positions[place], doubts[file.path]) = (position, nil)
                return
            }
            waits = waits || other.mark.records > 0 && known == nil
            guard
                [other.path, other.firstPath ?? other.path].contains(where: { FileNames.isRotated(file.path, from: $0) }
                )
            else { continue }
            if isGone(place) {
                if try own.isBeginning(of: other) { doubt.original = other.path }
                continue
            }
            do {
                if try own.isBeginning(of: text(other.path, other.layout ?? layout)) { doubt.original = other.path }
            } catch {
                if listing[other.id]?.isInPlace == true { throw error }
            }
            guard listing[other.id]?.isInPlace == true else { return }
        }
        guard file.isInPlace else { return }
        doubts[file.path] = waits || doubt.original != nil ? doubt : nil
        if doubts[file.path] == nil { positions.append(position) }
    }

    private func layout(of path: String) throws(ConnectorError) -> InputLayout? {
        var layout = try files.layout(of: path, isFollowed: options.isFollowed)
        if options.isFollowed,
            let place: Int = positions.indices.last(where: {
                (positions[$0].path.hasPrefix(path) || path.hasPrefix(positions[$0].path))
                    && positions[$0].layout != nil
            }), let earlier: InputLayout = positions[place].layout
        {
            layout = layout?.continuing(earlier)
        }
        notes += (layout?.notes ?? []).map { "\(path): \($0)" }
        return layout
    }

    /// Throws if a file was edited. A new text at a path is read from its start, as after a rotation. But if it has the
    /// former text's records, these would come twice. In a table with a key that is harmless, so the user only gets a
    /// note.
    private func checkNotEdited(_ place: Int, _ layout: InputLayout) throws(ConnectorError) {
        let path = positions[place].path
        let earlier: Int? = (0..<place).last { positions[$0].path == path && positions[$0].mark.records > 0 }
        guard let former: FilePosition = earlier.map({ positions[$0] }) else { return }
        guard files.schema.primaryKey.isEmpty else {
            return notes.append(
                "\(path): it has a new text, which is read from its start. Rows that it no longer has stay, unless the table has mode = 'document'"
            )
        }
        let new: FileText = text(path, layout)
        if try !new.hasEnds(of: former), try !new.hasMost(of: former), try !new.isEnd(of: former) { return }
        throw ConnectorError(
            "\"\(path)\" was edited after \(former.mark.records) of its records were read, and reading it again would "
                + "double them. Put it back as it was, or leave only the new records in it. Then resume the source",
            isFinal: true)
    }

    // MARK: opening

    /// If too many files are open, closes the file that has been at its end for longest. Returns false if all are being
    /// read.
    private func makeRoom() -> Bool {
        guard cursors.count >= Self.openMax else { return true }
        let resting: [(time: Int, place: Int)] = cursors.keys.compactMap { place in
            whenRead[positions[place].id].map { ($0.time, place) }
        }
        if let oldest: Int = resting.min(by: { $0.time < $1.time })?.place {
            if cursors[oldest]?.hasRest == true { noteOpenLine(oldest) }
            cursors[oldest] = nil
        } else if let moved: Int = cursors.filter({ $0.value.isAtEnd && silentSince[$0.key] != nil }).keys.min() {
            forget(moved)
        }
        return cursors.count < Self.openMax
    }

    private func noteOpenLine(_ place: Int) {
        notes.append("\(positions[place].path): the last line is not read until it has a line end")
    }

    /// The file, open at its position. nil if it is still empty, or is being rotated.
    private func cursor(_ place: Int) throws(ConnectorError) -> FileCursor? {
        if let cursor = cursors[place] { return cursor }
        let file: FoundFile? = FoundFile(positions[place].path)
        guard !options.isFollowed || file?.id == positions[place].id else { return nil }
        let outcome: Result<FileCursor?, ConnectorError> = Result { () throws(ConnectorError) in try open(place) }
        guard !options.isFollowed || file?.isInPlace == true else { return nil }
        cursors[place] = try outcome.get()
        if cursors[place] == nil, options.isFollowed { forget(place) }
        return cursors[place]
    }

    /// Everything before the position must be what was read then. nil if a followed file has another text.
    private func open(_ place: Int) throws(ConnectorError) -> FileCursor? {
        let position = positions[place]
        if position.layout == nil { positions[place].layout = try layout(of: position.path) }
        guard let layout = positions[place].layout else { return nil }
        if options.isFollowed, position.mark.records == 0 { try checkNotEdited(place, layout) }
        let cursor: FileCursor = try text(position.path, layout).open()
        let comparison: FileCursor.Comparison = try cursor.pass(to: position.mark)
        if options.isFollowed {
            let first: UInt64? = try text(position.path, layout).first()
            guard comparison == .same, first != nil, position.first ?? first == first else { return nil }
            positions[place].first = first
        }
        guard comparison != .same else { return cursor }
        throw ConnectorError(
            comparison == .shorter
                ? "\"\(position.path)\" has \(cursor.mark.records) records, but \(position.mark.records) were read before"
                : "\"\(position.path)\" has changed: its first \(position.mark.records) records differ from those read before",
            isFinal: true)
    }
}
