package import Actors
internal import Dataflow
internal import Glibc
package import Log
internal import Reading

/// The files of a connector. Each is read once, even if files grow, are renamed, are copied and truncated, or are
/// compressed.
///
/// A file is known by its inode. If a new file begins with everything that was read of a missing one, it is a copy, and
/// reading continues there. Use it from one thread.
package final class FileSet {
    private let files: TableFiles
    private let options: FileOptions
    private let partitionCount: Int
    private var positions: [FilePosition]
    /// Open files, by their index in `positions`.
    private var cursors: [Int: FileCursor] = [:]
    /// Files that are not followed and were read to their end. They are closed, since there may be thousands.
    private var finished: Set<Int> = []
    /// Files that may be unfinished copies, by path: their size, and since when they have had it.
    private var doubts: [String: (size: Int64, since: ContinuousClock.Instant)] = [:]
    /// Since when a file that left its path has had no new data, by its index.
    private var silentSince: [Int: ContinuousClock.Instant] = [:]
    /// Notes that were not returned yet.
    private var notes: [String] = []
    private var marks: OriginMarks
    private var isAnnounced: Bool = false
    /// How many files the last position has that was handed out.
    private var recordedCount: Int
    private let share: TaskShare
    /// Followed files of other tasks, by path: how each was when that was found, and when that was.
    private var foreign: [String: (file: Found, since: ContinuousClock.Instant)] = [:]

    /// How many bytes and records of one file are read at once.
    private static let bytesPerRead = 2 << 20
    private static let recordsPerRead: Int64 = 50_000
    /// How many missing files are remembered.
    private static let pastMax = 100
    /// So many deleted files stay open at most, in case their writers go on.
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
        self.files = files
        self.options = options
        self.partitionCount = partitionCount
        marks = OriginMarks(files.schema)
        positions = try FilePosition.decode(recorded)
        recordedCount = positions.count
        self.share = share
        guard share.count > 1 else { return }
        if options.isFollowed {
            positions = FilePosition.followed(positions, by: share, partitionCount: partitionCount)
        } else {
            finished = Set(positions.indices.filter { !share.has(positions[$0].partition) })
        }
    }

    /// The position before the first record, with the files that are there now.
    func listed() throws(ConnectorError) -> [UInt8] {
        try findFiles()
        return try FilePosition.encode(positions, rules: files.schema.rules)
    }

    /// The result of reading all files once.
    package struct Step: Sendable {
        /// The records of each file, in order.
        package var records: [(partition: Int, records: RecordSet)] = []
        /// The position after these records. Without records, it is empty unless many files have gone.
        package var position: [UInt8] = []
        /// Records that say which files have ended. They come after the others.
        package var marks: [(partition: Int, records: RecordSet)] = []
        /// News for the user.
        package var notes: [String] = []
    }

    package func next() throws(ConnectorError) -> Step {
        var step = Step()
        try findFiles()
        announce()
        for place in positions.indices where !positions[place].isPast && !finished.contains(place) {
            let records = try read(place)
            let partition: Int = positions[place].partition
            defer { if finished.contains(place) { marks.end(origin(place), in: partition) } }
            guard records.count > 0 else { continue }
            silentSince[place] = nil
            step.records.append((partition, marks.marked(records, from: origin(place), in: partition)))
            // Rows of later files replace those with the same key, so they must not overtake them.
            if !files.schema.primaryKey.isEmpty, cursors[place]?.isAtEnd == false { break }
        }
        (step.notes, notes) = (notes, [])
        step.marks = marks.takeRest()
        if !step.records.isEmpty || positions.count + Self.deletedMax < recordedCount {
            step.position = try FilePosition.encode(positions, rules: files.schema.rules)
            recordedCount = positions.count
        }
        return step
    }

    /// A followed path gets other texts over time, and its place in the list changes.
    private func origin(_ place: Int) -> Origin {
        let position: FilePosition = positions[place]
        return options.isFollowed
            ? Origin(name: "\(position.inode) \(position.first ?? 0)") : Origin(id: UInt64(place + 1))
    }

    /// Of files that are read once, all are known. Followed ones are not announced, because more may come at any time.
    private func announce() {
        guard !options.isFollowed, !exchange(&isAnnounced, with: true) else { return }
        for place in positions.indices where share.has(positions[place].partition) {
            marks.begin(origin(place), in: positions[place].partition)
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
        let records = try cursor.read(
            bytesMax: Self.bytesPerRead, recordsMax: Self.recordsPerRead, collecting: true)
        positions[place].mark = cursor.mark
        if options.isFollowed, records.count > 0 {
            var samples = positions[place].samples ?? RecordSamples()
            let start: Int = Int(cursor.mark.records) - records.count
            samples.add(records, from: start)
            positions[place].samples = samples
            if start == 0 { positions[place].spread = SpreadSamples() }
            positions[place].spread?.add(records, from: start)
        }
        if !options.isFollowed, cursor.isAtEnd, !cursor.hasRest {
            cursors[place] = nil
            finished.insert(place)
            if let note = cursor.noteOnLastRecord { notes.append("\(positions[place].path): \(note)") }
        } else if cursor.isStuckInLine {
            notes.append("\(positions[place].path): the last line is not read until it has a line end")
        }
        return records
    }

    // MARK: finding files

    private struct Found: Equatable {
        var path: String
        var device: UInt64
        var inode: UInt64
        var size: Int64
        /// When it was last written to, in nanoseconds.
        var time: Int
    }

    private struct Inode: Hashable {
        let device: UInt64
        let number: UInt64

        init(_ device: UInt64, _ number: UInt64) {
            self.device = device
            self.number = number
        }
    }

    private static func look(at path: String) -> Found? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        return Found(
            path: path, device: UInt64(status.st_dev), inode: UInt64(status.st_ino), size: Int64(status.st_size),
            time: status.st_mtim.tv_sec &* 1_000_000_000 &+ status.st_mtim.tv_nsec)
    }

    private func findFiles() throws(ConnectorError) {
        // Files that are not followed are searched for only once.
        if !options.isFollowed, !positions.isEmpty { return }
        let known = Set(positions.lazy.filter { !$0.isPast }.map(\.path))
        let paths = try files.folders.files(matching: options.path, known: known)
        let found = paths.compactMap { Self.look(at: $0) }
        for path in paths where path.unicodeScalars.contains("\u{FFFD}") && !found.contains(where: { $0.path == path })
        {
            notes.append("\(path): it is not read, because its name is not UTF-8: rename it")
        }
        if found.isEmpty, !options.isFollowed {
            throw ConnectorError("no file matches \"\(options.path)\"", isMissing: true)
        }
        try followKnown(found)
        if !foreign.isEmpty || !doubts.isEmpty {
            let present: Set<String> = Set(paths)
            foreign = foreign.filter { present.contains($0.key) }
            doubts = doubts.filter { present.contains($0.key) }
        }
        let followed: Set<Inode> = Set(positions.lazy.filter { !$0.isPast }.map { Inode($0.device, $0.inode) })
        for file in found where !followed.contains(Inode(file.device, file.inode)) && !isForeign(file) && !isKnown(file)
        {
            guard !file.path.utf8.contains(0x0A) else {
                throw ConnectorError("a file's name has a line end: \"\(file.path)\"", isFinal: true)
            }
            try add(file, found)
        }
        forgetPast()
    }

    private func isKnown(_ file: Found) -> Bool {
        positions.contains { !$0.isPast && $0.inode == file.inode && $0.device == file.device }
    }

    /// A file that changes may have become another text. That is looked at once a second.
    private func isForeign(_ file: Found) -> Bool {
        foreign[file.path].map { $0.file == file || .now - $0.since < .seconds(1) } ?? false
    }

    /// Notices what has happened to the known files.
    private func followKnown(_ found: [Found]) throws(ConnectorError) {
        let byInode: [Inode: Found] = Dictionary(found.map { (Inode($0.device, $0.inode), $0) }) { first, _ in first }
        var deleted: [Int] = []
        for place in positions.indices where !positions[place].isPast {
            if positions[place].inode == 0, let file = found.first(where: { $0.path == positions[place].path }) {
                (positions[place].device, positions[place].inode) = (file.device, file.inode)
            }
            if let file: Found = byInode[Inode(positions[place].device, positions[place].inode)] {
                positions[place].path = file.path
                silentSince[place] = nil
                if options.isFollowed, try cursors[place]?.isUnchanged() == false { beginAnew(place) }
                continue
            }
            // The file was renamed or removed. The open file can still be read for a while.
            let now = ContinuousClock.now
            let since = silentSince[place] ?? now
            silentSince[place] = since
            if cursors[place] == nil && !findRenamed(place) || now - since > Self.renamedTime { forget(place) }
            // It was read once more since it went, and had nothing new.
            if since < now, cursors[place]?.isAtEnd == true, cursors[place]?.isDeleted == true { deleted.append(place) }
        }
        for place in deleted.dropLast(Self.deletedMax) { forget(place) }
    }

    /// Finds a renamed file after a restart. It is in the same folder.
    private func findRenamed(_ place: Int) -> Bool {
        let position = positions[place]
        let folder = position.path.lastIndex(of: "/").map { String(position.path[...$0]) } ?? "./"
        guard position.inode != 0, let opened = opendir(folder) else { return false }
        defer { closedir(opened) }
        while let entry = readdir(opened) {
            guard UInt64(entry.pointee.d_ino) == position.inode else { continue }
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard let file = Self.look(at: folder + name), file.device == position.device else { continue }
            positions[place].path = file.path
            return true
        }
        return false
    }

    /// The file was truncated, and is written again from its start.
    private func beginAnew(_ place: Int) {
        let position = positions[place]
        forget(place)
        // The new text may be another task's. It is found like a new file.
        guard share.count == 1 else { return }
        var anew = FilePosition(path: position.path, partition: position.partition)
        (anew.device, anew.inode) = (position.device, position.inode)
        positions.append(anew)
    }

    private func forget(_ place: Int) {
        positions[place].isPast = true
        cursors[place] = nil
        silentSince[place] = nil
    }

    private func forgetPast() {
        let past = positions.count { $0.isPast }
        guard past > Self.pastMax || positions.contains(where: { $0.isPast && $0.mark.records == 0 }) else { return }
        var surplus = past - Self.pastMax
        var kept: [(place: Int, position: FilePosition)] = []
        for (place, position) in positions.enumerated() {
            if position.isPast, surplus > 0 || position.mark.records == 0 {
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

    private func add(_ file: Found, _ found: [Found]) throws(ConnectorError) {
        let before = positions.last { $0.path == file.path || $0.isPast && $0.inode == file.inode }
        var position = FilePosition(
            path: file.path, partition: before?.partition ?? positions.count { !$0.isPast } % partitionCount)
        (position.device, position.inode) = (file.device, file.inode)
        guard options.isFollowed else {
            positions.append(position)
            return
        }
        guard let layout = try layout(of: file.path), let first = try first(of: file.path, layout) else { return }
        (position.layout, position.first) = (layout, first)
        if share.count > 1 {
            position.partition = FilePosition.partition(ofFirst: first, among: partitionCount)
            guard share.has(position.partition) else { return foreign[file.path] = (file, .now) }
        }
        var isDoubtful = false
        for (place, other) in positions.enumerated()
        where other.first == first && other.mark.records > 0 && Self.isRelated(other.path, file.path) {
            let isGone = other.isPast || !found.contains { $0.inode == other.inode && $0.device == other.device }
            switch try compare(file.path, layout, with: other.mark) {
            case .different: continue
            case .same where isGone:
                (position.mark, position.samples, position.spread) = (other.mark, other.samples, other.spread)
                position.partition = other.partition
                forget(place)
                positions[place].mark = FileMark()
                doubts[file.path] = nil
                positions.append(position)
                return
            case .same, .shorter: isDoubtful = true
            }
        }
        if isDoubtful {
            let now = ContinuousClock.now
            let known = doubts[file.path].flatMap { $0.size == file.size ? $0 : nil } ?? (size: file.size, since: now)
            doubts[file.path] = known
            if now - known.since < Self.doubtTime { return }
        }
        doubts[file.path] = nil
        positions.append(position)
    }

    /// Whether a file may have got this name when it was rotated, such as `a.log` and `a.log.1`, `a.log.2.gz` or
    /// `a-20260105.log`.
    private static func isRelated(_ first: String, _ second: String) -> Bool {
        func stem(_ path: String) -> Substring {
            let name = path[(path.lastIndex(of: "/").map { path.index(after: $0) } ?? path.startIndex)...]
            return name.prefix { $0 != "." }
        }
        let (first, second) = (stem(first), stem(second))
        return !first.isEmpty && !second.isEmpty && (first.hasPrefix(second) || second.hasPrefix(first))
    }

    private enum Comparison { case same, shorter, different }

    private func compare(_ path: String, _ layout: InputLayout, with mark: FileMark) throws(ConnectorError)
        -> Comparison
    {
        let cursor = try FileCursor(path: path, of: files, layout, isFollowed: true, isHashing: true)
        try Self.pass(cursor, to: mark.records)
        if cursor.mark.records < mark.records { return .shorter }
        return cursor.mark.hash == mark.hash ? .same : .different
    }

    /// The hash of the first record. nil if there is none yet.
    private func first(of path: String, _ layout: InputLayout) throws(ConnectorError) -> UInt64? {
        let cursor = try FileCursor(path: path, of: files, layout, isFollowed: true, isHashing: true)
        try Self.pass(cursor, to: 1)
        return cursor.mark.records == 1 ? cursor.mark.hash : nil
    }

    /// Reads up to this number of records, or to the present end.
    private static func pass(_ cursor: FileCursor, to records: Int64) throws(ConnectorError) {
        while cursor.mark.records < records {
            let before = cursor.mark.records
            _ = try cursor.read(bytesMax: 4 << 20, recordsMax: records - before, collecting: false)
            if cursor.mark.records == before, cursor.isAtEnd { return }
        }
    }

    private func layout(of path: String) throws(ConnectorError) -> InputLayout? {
        var layout = try files.layout(of: path, isFollowed: options.isFollowed)
        if options.isFollowed,
            let earlier = positions.last(where: {
                $0.layout != nil && ($0.path.hasPrefix(path) || path.hasPrefix($0.path))
            })?.layout
        {
            layout = layout?.continuing(earlier)
        }
        notes += (layout?.notes ?? []).map { "\(path): \($0)" }
        return layout
    }

    /// A new text at a path is read from its start, as after a rotation. But if it has the former one's records, somebody
    /// has edited the file, and these would come twice. With a key, they only replace themselves.
    private func checkNotEdited(_ place: Int, _ layout: InputLayout) throws(ConnectorError) {
        let path = positions[place].path
        guard let former = positions[..<place].last(where: { $0.path == path && $0.mark.records > 0 }) else { return }
        if try !hasEnds(of: former, layout), try !hasMost(of: former, layout) { return }
        guard files.schema.primaryKey.isEmpty else {
            return notes.append("\(path): it was edited, so all its records are read again")
        }
        throw ConnectorError(
            "\"\(path)\" was edited after \(former.mark.records) of its records were read, and reading it again would "
                + "double them. Put it back as it was, or leave only the new records in it. Then restart the node",
            isFinal: true)
    }

    /// Whether the text at a former one's path has its first and last records in their places.
    private func hasEnds(of former: FilePosition, _ layout: InputLayout) throws(ConnectorError) -> Bool {
        guard let samples = former.samples?.byNumber(of: Int(former.mark.records)), samples.count > 1 else {
            return false
        }
        let cursor = try FileCursor(path: former.path, of: files, layout, isFollowed: true, isHashing: false)
        // A line may have been added or deleted before a sample.
        let shifts = [0, -1, 1]
        var found: [Int: UInt64] = [:]
        for number in Set(samples.keys.flatMap { number in shifts.map { number + $0 } }).sorted() where number >= 0 {
            try Self.pass(cursor, to: Int64(number))
            guard cursor.mark.records == number else { break }
            let record = try cursor.read(bytesMax: 64 << 10, recordsMax: 1, collecting: true)
            found[number] = RecordSamples.hashes(of: record, 0..<record.count).first
        }
        let same = shifts.map { shift in samples.count { found[$0] == $1 || found[$0 + shift] == $1 } }.max() ?? 0
        return samples.count - same <= max(1, samples.count / 4)
            && (same > 1 || cursor.mark.records >= former.mark.records)
    }

    /// Whether the text at a former one's path has most of its records, in their order.
    private func hasMost(of former: FilePosition, _ layout: InputLayout) throws(ConnectorError) -> Bool {
        guard let spread = former.spread else { return false }
        var search = SpreadSamples.Search(spread)
        let cursor = try FileCursor(path: former.path, of: files, layout, isFollowed: true, isHashing: false)
        while !search.hasMost, !cursor.isAtEnd, cursor.mark.records < 2 * former.mark.records + Self.recordsPerRead {
            search.look(
                in: try cursor.read(bytesMax: Self.bytesPerRead, recordsMax: Self.recordsPerRead, collecting: true))
        }
        return search.hasMost
    }

    // MARK: opening

    /// Opens the file at its position. nil if it is still empty. Everything before the position must be what was read
    /// then.
    private func cursor(_ place: Int) throws(ConnectorError) -> FileCursor? {
        if let cursor = cursors[place] { return cursor }
        let position = positions[place]
        if position.layout == nil { positions[place].layout = try layout(of: position.path) }
        guard let layout = positions[place].layout else { return nil }
        if options.isFollowed, position.mark.records == 0 { try checkNotEdited(place, layout) }
        let cursor = try FileCursor(
            path: position.path, of: files, layout, isFollowed: options.isFollowed, isHashing: true)
        try Self.pass(cursor, to: position.mark.records)
        if share.count > 1, options.isFollowed, try first(of: position.path, layout) != position.first {
            forget(place)
            return nil
        }
        let isShorter = cursor.mark.records < position.mark.records
        if isShorter || position.mark.records > 0 && cursor.mark.hash != position.mark.hash {
            if options.isFollowed {
                beginAnew(place)
                return nil
            }
            throw ConnectorError(
                isShorter
                    ? "\"\(position.path)\" has \(cursor.mark.records) records, but \(position.mark.records) were read before"
                    : "\"\(position.path)\" has changed: its first \(position.mark.records) records differ from those read before",
                isFinal: true)
        }
        if position.first == nil, options.isFollowed { positions[place].first = try first(of: position.path, layout) }
        cursors[place] = cursor
        return cursor
    }
}
