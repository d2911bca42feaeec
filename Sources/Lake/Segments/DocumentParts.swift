internal import Dataflow

/// A view often reads only a member or two of a large JSON column, such as `doc->>'user'`. When the view is computed
/// again from the archive (the Parquet files with a table's old records), parsing whole documents would be slow. So the
/// archive stores the documents a second time, split by their common paths, and a reader fetches only the paths that it
/// needs. This type writes those parts, and assembles reduced documents from them.
///
/// Each value of this type describes one path, and has the paths below it as children. This is a stored format. A
/// path's *chunk* (its bytes in the file) has an entry for each row, for each object at the parent path, or for each
/// element of the arrays at the parent path. An entry is a length byte and that many bytes: none for a missing value, a
/// scalar as ``JSONB`` encodes it, an object's tag, or an array's tag and count.
struct DocumentParts: Sendable, Codable {
    /// nil for the whole document, and for the elements of arrays.
    private let name: [UInt8]?
    private let chunk: Chunk
    private let count: Int
    private let hasObjects, hasArrays: Bool
    /// The room that this path's values take in assembled documents, including their keys and offsets in their parents,
    /// but not their own members and elements.
    private let bytes: Int
    /// The parts below this path, in the order of an object's keys. The part for the elements of arrays comes last.
    private let children: [DocumentParts]

    /// A column with fewer rows is not split, because it is parsed quickly enough.
    private static let rowsMin: Int = 512
    private static let pathsMax: Int = 48
    private static let depthMax: Int = 4

    init?(of texts: Column, writingTo file: ParquetWriter) throws {
        guard texts.count >= Self.rowsMin else { return nil }
        let documents: Column = try Documents.parse(texts, as: .jsonb, need: .whole)
        defer { withExtendedLifetime(documents) {} }
        var values: [JSONB?] = []
        documents.forEachValue { _, raw in values.append(raw.map { JSONB($0) }) }
        var room: Int = Self.pathsMax
        try self.init(nil, values, depth: 0, &room, file)
    }

    /// nil if a value is too long for an entry.
    private init?(_ name: [UInt8]?, _ values: [JSONB?], depth: Int, _ room: inout Int, _ file: ParquetWriter) throws {
        guard room > 0, depth <= Self.depthMax else { return nil }
        var size: Int = values.count
        for case let value? in values {
            guard value.isContainer || value.bytes.count <= UInt8.max else { return nil }
            size += value.isContainer ? 5 : value.bytes.count
        }
        var entries = ByteWriter(capacity: size)
        var objects: [JSONB] = []
        var elements: [JSONB?] = []
        var hasArrays: Bool = false
        for value in values {
            var length: Int = value?.bytes.count ?? 0
            if let value, value.kind == .object {
                objects.append(value)
                length = 1
            } else if let value, value.kind == .array {
                for index in 0..<value.count { elements.append(value.element(index)) }
                hasArrays = true
                length = 5
            }
            entries.append(UInt8(length))
            entries.append(bytes: UnsafeRawBufferPointer(start: value?.bytes.baseAddress, count: length))
        }
        room -= 1
        chunk = try file.write(aside: Zstd.pack(entries.array))
        var children: [DocumentParts?] = try Self.commonKeys(of: objects).map { key in
            try DocumentParts(
                key, key.withUnsafeBufferPointer { key in objects.map { $0.member(key) } }, depth: depth + 1, &room,
                file)
        }
        if hasArrays { children.append(try DocumentParts(nil, elements, depth: depth + 1, &room, file)) }
        self.children = children.compactMap(\.self)
        self.name = name
        self.hasArrays = hasArrays
        hasObjects = !objects.isEmpty
        count = values.count
        bytes = size + count * (8 + (name?.count ?? 0)) + 5 * elements.count
    }

    /// Returns the keys that at least an eighth of a sample of the objects has.
    private static func commonKeys(of objects: [JSONB]) -> [[UInt8]] {
        let sample: [JSONB] = stride(from: 0, to: objects.count, by: objects.count / 256 | 1).map { objects[$0] }
        var counts: [[UInt8]: Int] = [:]
        for object in sample { for index in 0..<object.count { counts[Array(object.key(index)), default: 0] += 1 } }
        return Array(
            counts.filter { 8 * $0.value >= sample.count && $0.key.count <= 64 }.keys
                .sorted { $0.count == $1.count ? $0.lexicographicallyPrecedes($1) : $0.count < $1.count }.prefix(
                    pathsMax))
    }

    // MARK: Reading

    /// Where the reading of one path stands. The cursors of its members are neighbours.
    private struct Cursor {
        var next: UnsafeRawPointer
        let name: UnsafeRawBufferPointer
        let members: Range<Int>
        let elements: Int?
    }

    /// Returns the paths that together supply `need`, level by level. Returns nil if a needed path is not stored.
    private func paths(for need: Need) -> [(part: DocumentParts, members: Range<Int>, elements: Int?)]? {
        var queue: [(DocumentParts, Need)] = [(self, need)]
        var found: [(DocumentParts, Range<Int>, Int?)] = []
        while let (part, need) = queue.dropFirst(found.count).first {
            guard need != .whole || !part.hasObjects && !part.hasArrays else { return nil }
            var members: Range<Int> = 0..<0
            var elements: Int?
            if case .parts(let named, let each) = need {
                let own: [(DocumentParts, Need)] = part.children.compactMap { child in
                    child.name.flatMap { named[$0] }.map { (child, $0) }
                }
                guard own.count == named.count || !part.hasObjects else { return nil }
                members = queue.count..<queue.count + own.count
                queue += own
                if part.hasArrays, each != .nothing {
                    guard let last: DocumentParts = part.children.last, last.name == nil else { return nil }
                    elements = queue.count
                    queue.append((last, each))
                }
            }
            found.append((part, members, elements))
        }
        return found
    }

    var allChunks: [Chunk] { [chunk] + children.flatMap(\.allChunks) }

    func chunks(for need: Need) -> [Chunk]? { paths(for: need)?.map(\.part.chunk) }

    /// Assembles documents that have only the needed parts. Returns nil if those parts are not stored, so that the
    /// documents' texts must be parsed.
    func column(for need: Need, _ chunks: [FileChunk]) throws -> Column? {
        guard let paths = paths(for: need) else { return nil }
        var buffers: [ColumnBuffer] = []
        var cursors: [Cursor] = try paths.map { part, members, elements in
            let entries: [UInt8] = try Zstd.unpack(part.chunk.checked(in: chunks))
            let name: [UInt8] = part.name ?? []
            var own = ByteWriter(capacity: name.count + entries.count)
            for bytes in [name, entries] { bytes.withUnsafeBytes { own.append(bytes: $0) } }
            buffers.append(own.buffer)
            return Cursor(
                next: own.buffer.base + name.count, name: .init(start: own.buffer.base, count: name.count),
                members: members, elements: elements)
        }
        defer { withExtendedLifetime(buffers) {} }
        let text = ColumnBuffer(capacity: paths.reduce(0) { $0 + $1.part.bytes })
        let ends = ColumnBuffer(capacity: 4 * (count + 1))
        let offsets: UnsafeMutablePointer<UInt32> = ends.base.assumingMemoryBound(to: UInt32.self)
        offsets[0] = 0
        cursors.withUnsafeMutableBufferPointer { cursors in
            for row in 0..<count {
                offsets[row + 1] = UInt32(Self.write(0, cursors, to: text.base + Int(offsets[row])) - text.base)
            }
        }
        return Column(
            type: .jsonb, count: count, validity: Validity(count: count) { offsets[$0] != offsets[$0 + 1] },
            values: ends, bytes: text)
    }

    /// Writes the next value of a path, and returns its end.
    private static func write(
        _ place: Int, _ cursors: UnsafeMutableBufferPointer<Cursor>, to start: UnsafeMutableRawPointer
    ) -> UnsafeMutableRawPointer {
        let own: Cursor = cursors[place]
        let length = Int(own.next.load(as: UInt8.self))
        cursors[place].next += 1 + length
        start.copyMemory(from: own.next + 1, byteCount: length)
        guard length > 0, case let tag = start.load(as: UInt8.self), tag >= JSONB.Kind.array.rawValue else {
            return start + length
        }
        func set(_ word: Int, _ value: Int) {
            start.storeBytes(of: UInt32(truncatingIfNeeded: value), toByteOffset: 1 + 4 * word, as: UInt32.self)
        }
        func isThere(_ member: Int) -> Bool { cursors[member].next.load(as: UInt8.self) != 0 }
        if tag == JSONB.Kind.array.rawValue {
            let count = Int(start.loadUnaligned(fromByteOffset: 1, as: UInt32.self))
            let first: UnsafeMutableRawPointer = start + 5 + 4 * count
            var end: UnsafeMutableRawPointer = first
            for index in 0..<count {
                end.storeBytes(of: JSONB.Kind.null.rawValue, as: UInt8.self)
                end = own.elements.map { write($0, cursors, to: end) } ?? end + 1
                set(1 + index, end - first)
            }
            return end
        }
        let count: Int = own.members.count(where: isThere)
        set(0, count)
        var first: UnsafeMutableRawPointer = start + 5 + 8 * count
        var end: UnsafeMutableRawPointer = first
        var word: Int = 0
        for member in own.members where isThere(member) {
            UnsafeMutableRawBufferPointer(start: end, count: cursors[member].name.count).copyMemory(
                from: cursors[member].name)
            end += cursors[member].name.count
            word += 1
            set(word, end - first)
        }
        first = end
        for member in own.members where exchange(&end, with: write(member, cursors, to: end)) != end {
            word += 1
            set(word, end - first)
        }
        return end
    }
}
