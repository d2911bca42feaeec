internal import Actors
internal import Dataflow
internal import Lake

// Reads and writes Iceberg's manifests and manifest lists: the Avro files that say which data files and delete files
// make up a snapshot of a table.

/// A data file or a delete file, as a manifest lists it.
struct IcebergFile: Sendable {
    enum Content: Int { case data, positionDeletes, equalityDeletes }

    struct Partition: Hashable {
        var spec: Int = 0
        /// The partition's values: as jsonb if they were read from a manifest, and otherwise as Avro.
        var values: [UInt8] = []
        var avro: [UInt8] = []
    }

    var content: Content = .data
    var path: String
    var format: String = "PARQUET"
    var rows, bytes: Int
    var statistics = FileStatistics()
    var sortOrder: Int?
    /// The snapshot that has added it, and its two sequence numbers.
    var snapshot: Int = 0
    var sequence: Int = 0
    var fileSequence: Int = 0
    var partition: Partition = Partition()
    /// The fields that its equality deletes compare.
    var equalityIDs: [Int] = []
    /// For a deletion vector: the data file that it applies to, and its bytes in this file, which may hold several
    /// vectors.
    var vector: (dataFile: String, bytes: Range<Int>)?

    /// Returns false if the two files' bounds show that no two of their rows agree in these fields.
    ///
    /// - Parameter types: the fields' types, by their ids.
    func mayShare(_ types: [Int: JSON], with other: IcebergFile) -> Bool {
        func number(_ bytes: [UInt8]) -> Int {
            bytes.reversed().reduce(bytes.last ?? 0 < 0x80 ? 0 : -1) { $0 << 8 | Int($1) }
        }
        return types.allSatisfy { id, type in
            [(statistics.upper[id], other.statistics.lower[id]), (other.statistics.upper[id], statistics.lower[id])]
                .allSatisfy { end, start in
                    guard let end, let start else { return true }
                    if type == "string" { return !end.lexicographicallyPrecedes(start) }
                    return !["int", "long", "date", "timestamptz"].contains(type) || number(end) >= number(start)
                }
        }
    }
}

/// A manifest, as a snapshot's manifest list describes it. Manifests and their lists are Avro files, and are written in
/// version 2 of Iceberg's format.
struct IcebergManifest: Sendable {
    enum Status: Int { case existing, added, deleted }

    let path: String
    /// The manifest's numbers, in the order of ``numberFields``.
    private let numbers: [Int]
    /// A summary for each field of the manifest's partition spec.
    private var partitions: [IcebergPartitions.Summary]?

    private static let counts:
        [(name: String, id: Int, key: Int, path: any WritableKeyPath<FileStatistics, [Int: Int]> & Sendable)] = [
            ("column_sizes", 108, 117, \.sizes), ("value_counts", 109, 119, \.values),
            ("null_value_counts", 110, 121, \.nulls), ("nan_value_counts", 137, 138, \.nans),
        ]

    private static let numberFields: [(name: String, id: Int, type: JSON)] = [
        ("manifest_length", 501, "long"), ("partition_spec_id", 502, "int"), ("content", 517, "int"),
        ("sequence_number", 515, "long"),
        ("min_sequence_number", 516, "long"), ("added_snapshot_id", 503, "long"), ("added_files_count", 504, "int"),
        ("existing_files_count", 505, "int"), ("deleted_files_count", 506, "int"), ("added_rows_count", 512, "long"),
        ("existing_rows_count", 513, "long"), ("deleted_rows_count", 514, "long"),
    ]

    // MARK: Reading

    static func unlisted(_ path: String, spec: Int) -> IcebergManifest {
        IcebergManifest(path: path, numbers: numberFields.map { $0.name == "partition_spec_id" ? spec : 0 })
    }

    /// Whether `snapshot` has written this manifest, and has deleted files or added delete files with it.
    func removesRows(in snapshot: Int?) -> Bool {
        numbers[5] == snapshot && (numbers[8] > 0 || numbers[2] != 0 && numbers[6] > 0)
    }

    private static func forEachRecord(in bytes: [UInt8], _ body: (JSONB) -> Void) throws {
        var rest: ArraySlice<UInt8> = bytes[...]
        let input: PackedInput = PackedInput(whole: .memory(bytes)) { buffer in
            let next: ArraySlice<UInt8> = exchange(&rest, with: rest.dropFirst(buffer.count)).prefix(buffer.count)
            next.withUnsafeBytes { buffer.copyMemory(from: $0) }
            return next.count
        }
        let file: AvroFile = AvroFile(
            input, for: TableSchema(name: "", topic: "", columns: [], format: .json, connector: ""))
        var lines: [UInt8] = []
        while try file.unpack(to: &lines) {
            for line in exchange(&lines, with: []).split(separator: 0x0A) where JSONB.reading(Array(line), body) == nil
            {
                throw LakeError(.lasting, "it has a record that cannot be read")
            }
        }
        guard file.isWhole, !bytes.isEmpty else { throw LakeError(.lasting, "the file is truncated") }
    }

    private static func bytes(of value: JSONB?) -> [UInt8]? {
        guard let digits: [UInt8] = value?.string?.utf8.dropFirst(2).map({ $0 & 15 + ($0 >> 6) * 9 }) else {
            return nil
        }
        return (0..<digits.count / 2).map { digits[2 * $0] << 4 | digits[2 * $0 + 1] }
    }

    static func list(in file: [UInt8]) throws -> [IcebergManifest] {
        var all: [IcebergManifest] = []
        try forEachRecord(in: file) { record in
            // Older writers have other names for the counts.
            let numbers: [Int] = numberFields.map {
                (record[$0.name] ?? record[$0.name.replacing("_files", with: "_data_files")])?.integer ?? 0
            }
            let partitions: [IcebergPartitions.Summary] = (record["partitions"]?.elements ?? []).map { own in
                IcebergPartitions.Summary(
                    hasNull: own["contains_null"].map { JSON(json: $0) } != .boolean(false),
                    hasNaN: own["contains_nan"].map { JSON(json: $0) } != .boolean(false),
                    lower: bytes(of: own["lower_bound"]), upper: bytes(of: own["upper_bound"]))
            }
            all.append(
                IcebergManifest(
                    path: record["manifest_path"]?.string ?? "", numbers: numbers,
                    partitions: partitions.isEmpty ? nil : partitions))
        }
        return all
    }

    /// Returns the files that the manifest lists, except those that it marks as deleted.
    func files(in bytes: [UInt8]) throws -> [IcebergFile] {
        guard bytes.count >= numbers[0] else { throw LakeError(.lasting, "the file is truncated") }
        func map<Value>(_ pairs: JSONB?, _ value: (JSONB?) -> Value?) -> [Int: Value] {
            (pairs?.elements ?? []).reduce(into: [:]) { $0[$1["key"]?.integer ?? 0] = value($1["value"]) }
        }
        var all: [IcebergFile] = []
        try Self.forEachRecord(in: bytes) { entry in
            guard entry["status"]?.integer != Status.deleted.rawValue, let own: JSONB = entry["data_file"] else {
                return
            }
            func count(_ name: String) -> Int { min(max(own[name]?.integer ?? 0, 0), 1 << 42) }
            var file: IcebergFile = IcebergFile(
                path: own["file_path"]?.string ?? "", rows: count("record_count"), bytes: count("file_size_in_bytes"))
            file.content = IcebergFile.Content(rawValue: count("content")) ?? .equalityDeletes
            file.format = own["file_format"]?.string?.uppercased() ?? ""
            for field in Self.counts { file.statistics[keyPath: field.path] = map(own[field.name]) { $0?.integer } }
            file.statistics.lower = map(own["lower_bounds"], Self.bytes)
            file.statistics.upper = map(own["upper_bounds"], Self.bytes)
            file.statistics.splits = (own["split_offsets"]?.elements ?? []).compactMap(\.integer)
            file.sortOrder = own["sort_order_id"]?.integer
            file.snapshot = entry["snapshot_id"]?.integer ?? numbers[5]
            file.sequence = entry["sequence_number"]?.integer ?? numbers[3]
            file.fileSequence = entry["file_sequence_number"]?.integer ?? numbers[3]
            file.partition = .init(spec: numbers[1], values: own["partition"].map { Array($0.bytes) } ?? [])
            file.equalityIDs = (own["equality_ids"]?.elements ?? []).compactMap(\.integer).sorted()
            if file.format == "PUFFIN", let path: String = own["referenced_data_file"]?.string {
                file.vector = (path, count("content_offset")..<count("content_offset") + count("content_size_in_bytes"))
            }
            all.append(file)
        }
        return all
    }

    // MARK: Writing

    private static func record(_ name: String, _ fields: [(name: String, id: Int, type: JSON)]) -> JSON {
        let all: [JSON] = fields.map { field in
            var members: [String: JSON] = [
                "name": .string(field.name), "field-id": .int(field.id), "type": field.type,
            ]
            if !field.type.elements.isEmpty { members["default"] = JSON.null }
            return .dictionary(members)
        }
        return ["type": "record", "name": .string(name), "fields": .array(all)]
    }

    private static func entrySchema(_ spec: IcebergPartitions) -> String {
        func map(_ key: Int, to type: JSON = "bytes") -> JSON {
            [
                "null",
                [
                    "type": "array", "logicalType": "map",
                    "items": record("k\(key)_v\(key + 1)", [("key", key, "int"), ("value", key + 1, type)]),
                ],
            ]
        }
        let file: JSON = record(
            "r2",
            [
                ("content", 134, "int"), ("file_path", 100, "string"), ("file_format", 101, "string"),
                ("partition", 102, record("r102", spec.avroFields)),
                ("record_count", 103, "long"), ("file_size_in_bytes", 104, "long"),
            ] + counts.map { ($0.name, $0.id, map($0.key, to: "long")) } + [
                ("lower_bounds", 125, map(126)), ("upper_bounds", 128, map(129)),
                ("split_offsets", 132, list(of: "long", id: 133)), ("sort_order_id", 140, ["null", "int"]),
            ])
        let number: JSON = ["null", "long"]
        return record(
            "manifest_entry",
            [
                ("status", 0, "int"), ("snapshot_id", 1, number), ("sequence_number", 3, number),
                ("file_sequence_number", 4, number), ("data_file", 2, file),
            ]
        ).sortedText
    }

    private static func list(of items: JSON, id: Int) -> JSON {
        ["null", ["type": "array", "items": items, "element-id": .int(id)]]
    }

    private static let listSchema: String = {
        let summary: JSON = record(
            "r508",
            [
                ("contains_null", 509, "boolean"), ("contains_nan", 518, ["null", "boolean"]),
                ("lower_bound", 510, ["null", "bytes"]), ("upper_bound", 511, ["null", "bytes"]),
            ])
        return record(
            "manifest_file",
            [("manifest_path", 500, "string")] + numberFields + [("partitions", 507, list(of: summary, id: 508))]
        ).sortedText
    }()

    private static func packed(_ records: [[UInt8]], _ schema: String, _ notes: [String: String]) throws -> [UInt8] {
        let packer: AvroPacker = AvroPacker(schema: schema, notes: notes.merging(["format-version": "2"]) { $1 })
        var all: [UInt8] = []
        for record in records { all += record }
        return records.isEmpty ? packer.finish() : try packer.pack(all, count: records.count)
    }

    static func list(_ manifests: [IcebergManifest], snapshot: Int, sequence: Int) throws -> [UInt8] {
        let records: [[UInt8]] = manifests.map { manifest in
            var bytes: [UInt8] = []
            bytes.append(counted: manifest.path.utf8)
            for number in manifest.numbers { bytes.append(signed: number) }
            bytes.append(optional: manifest.partitions) { own, bytes in
                bytes += [own.hasNull ? 1 : 0, 2, own.hasNaN ? 1 : 0]
                for bound in [own.lower, own.upper] {
                    bytes.append(signed: bound == nil ? 0 : 1)
                    if let bound { bytes.append(counted: bound) }
                }
            }
            return bytes
        }
        return try packed(records, listSchema, ["snapshot-id": "\(snapshot)", "sequence-number": "\(sequence)"])
    }

    /// Encodes a new manifest. Returns its entry for the manifest list, and the file's bytes.
    ///
    /// - Parameter entries: only data files, or only delete files.
    static func make(
        _ entries: [(status: Status, file: IcebergFile)], at path: String, snapshot: Int, sequence: Int,
        schema: JSON, spec: IcebergPartitions
    )
        throws -> (IcebergManifest, [UInt8])
    {
        let records: [[UInt8]] = try entries.map { status, file in
            var bytes: [UInt8] = []
            // A 1 chooses the branch of a union that is not null.
            for number in [
                status.rawValue, 1, status == .deleted ? snapshot : file.snapshot, 1, file.sequence, 1,
                file.fileSequence, file.content.rawValue,
            ] {
                bytes.append(signed: number)
            }
            for text in [file.path, file.format] { bytes.append(counted: text.utf8) }
            bytes += try spec.written(file.partition).avro
            for number in [file.rows, file.bytes] { bytes.append(signed: number) }
            // A deleted file gets no statistics, because one of its bounds may be a value that was erased.
            let own: FileStatistics = status == .deleted ? FileStatistics() : file.statistics
            for field in counts {
                bytes.append(optional: own[keyPath: field.path]) { pair, bytes in
                    for number in [pair.key, pair.value] { bytes.append(signed: number) }
                }
            }
            for bounds in [own.lower, own.upper] {
                bytes.append(optional: bounds) { pair, bytes in
                    bytes.append(signed: pair.key)
                    bytes.append(counted: pair.value)
                }
            }
            bytes.append(optional: own.splits.isEmpty ? nil : own.splits) { $1.append(signed: $0) }
            for number in file.sortOrder.map({ [1, $0] }) ?? [0] { bytes.append(signed: number) }
            return bytes
        }
        let isData: Bool = entries[0].file.content == .data
        let bytes: [UInt8] = try packed(
            records, entrySchema(spec),
            [
                "schema": schema.sortedText, "schema-id": schema["schema-id"].sortedText,
                "partition-spec": JSON.array(spec.fields).sortedText,
                "partition-spec-id": "\(spec.id)", "content": isData ? "data" : "deletes",
            ])
        let kinds: [[IcebergFile]] = [Status.added, .existing, .deleted].map { status in
            entries.filter { $0.status == status }.map(\.file)
        }
        var numbers: [Int] = [
            bytes.count, spec.id, isData ? 0 : 1, sequence, kinds[1].map(\.sequence).min() ?? sequence, snapshot,
        ]
        numbers += kinds.map(\.count)
        numbers += kinds.map { $0.map(\.rows).reduce(0, +) }
        let partitions: [IcebergPartitions.Summary] = try spec.summaries(of: entries.map(\.file.partition))
        return (IcebergManifest(path: path, numbers: numbers, partitions: partitions), bytes)
    }
}

extension [UInt8] {
    /// Appends an Avro array that is in a union with null.
    fileprivate mutating func append<Items: Collection>(
        optional items: Items?, _ each: (Items.Element, inout [UInt8]) -> Void
    ) {
        append(signed: items == nil ? 0 : 1)
        guard let items else { return }
        append(signed: items.count)
        for item in items { each(item, &self) }
        if !items.isEmpty { append(0) }
    }
}
