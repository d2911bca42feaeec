internal import Dataflow
internal import Lake

/// Divides the rows that an Iceberg sink writes among the table's partitions, according to the table's partition spec.
/// It also parses the option `partition_by`, and encodes partition values for manifests.
struct IcebergPartitions {
    let id: Int
    let fields: [JSON]
    private let transforms: [PartitionTransform]

    /// The most partitions that one batch may touch. The limit exists because each partition gets a file of its own.
    private static let touchedMax: Int = 10_000

    init(_ id: Int, of table: IcebergTable) throws {
        self.id = id
        fields =
            table.metadata["partition-specs"].elements.first { $0["spec-id"].integer == id }?["fields"].elements ?? []
        transforms = try fields.map {
            try Self.transform($0["transform"].string ?? "", of: table.field($0["source-id"].integer ?? 0))
        }
    }

    private static func transform(_ name: String, of field: JSON) throws -> PartitionTransform {
        guard let found = PartitionTransform(name, of: IcebergSchema.column(field).type) else {
            throw LakeError(
                .lasting,
                "a sink cannot partition by \(name) of column \(field["name"].sortedText), which is \(field["type"].sortedText); choose other partitions"
            )
        }
        return found
    }

    /// Checks that the transforms in `partition_by` suit the types of their columns. A column may be missing, because
    /// the Iceberg table stays when a later version of the sink drops a column.
    static func check(_ options: [String: String], _ columns: [ColumnSchema], key _: [Int]) throws(OptionProblem) {
        do {
            for (_, words, name) in terms(of: options["partition_by"] ?? "") {
                let named: [ColumnSchema] = columns.filter { $0.name == words.last }
                let own: [LakeField] = try IcebergSchema.fields(for: named, after: .null, lastID: 0, keepsRows: false)
                for field in IcebergSchema.tree(own, id: 0)["fields"].elements { _ = try transform(name, of: field) }
            }
        } catch { throw OptionProblem("\(error)", option: "partition_by") }
    }

    private static func terms(of option: String) -> [(text: Substring, words: [String], transform: String)] {
        option.matches(of: /[^,(\s][^,(]*(?:\([^)]*\))?/).map { match in
            let words: [String] = match.output.matches(of: /"([^"]+)"|[^(),\s]+/).map { String($0.1 ?? $0.0) }
            let name: String =
                words.count < 2 ? "identity" : words[0].lowercased() + (words.count > 2 ? "[\(words[1])]" : "")
            return (match.output, words, name)
        }
    }

    /// The fields of a spec for the option `partition_by`.
    static func fields(_ option: String, over schema: JSON) throws -> [JSON] {
        var taken: Set<String?> = []
        return try terms(of: option).enumerated().map { place, term in
            let words: [String] = term.words
            let name: String = term.transform
            guard words.count <= 3,
                let source: JSON = schema["fields"].elements.first(where: { $0["name"].string == words.last })
            else {
                throw LakeError(
                    .lasting,
                    "\"\(term.text)\" in partition_by names no column; write it like 'region, day(placed), bucket(8, id)'"
                )
            }
            _ = try transform(name, of: source)
            let label: String = words.count == 1 ? words[0] : "\(words[words.count - 1])_\(words[0].lowercased())"
            guard taken.insert(label).inserted,
                words.count == 1 || schema["fields"].elements.allSatisfy({ $0["name"].string != label })
            else {
                throw LakeError(
                    .lasting,
                    "partition_by needs the name \"\(label)\", which a column or another partition has; leave one out")
            }
            return [
                "source-id": source["id"], "field-id": .int(1000 + place), "transform": .string(name),
                "name": .string(label),
            ]
        }
    }

    /// Divides `rows`, which have the fields `written`, by partition.
    func split(_ rows: [Delta], _ written: [LakeField]) throws -> [(IcebergFile.Partition, [Delta])] {
        guard !fields.isEmpty else { return [(.init(spec: id), rows)] }
        let places: [Int?] = fields.map { field in written.firstIndex { $0.id == field["source-id"].integer } }
        var all: [[UInt8]: [Delta]] = [:]
        var key: [UInt8] = []
        for delta in rows {
            var own: [[UInt8]: [Int32]] = [:]
            for row in 0..<delta.count {
                key.removeAll(keepingCapacity: true)
                for (transform, place) in zip(transforms, places) {
                    Self.append(transform.apply(to: place.map { delta.columns[$0].datum(at: row) } ?? .null), to: &key)
                }
                own[key, default: []].append(Int32(row))
            }
            for (key, rows) in own { all[key, default: []].append(rows.withUnsafeBufferPointer(delta.gather)) }
            guard all.count <= Self.touchedMax else {
                throw LakeError(
                    .lasting,
                    "one batch has rows for more than \(Self.touchedMax) partitions; give the table coarser ones")
            }
        }
        return all.map { (.init(spec: id, avro: $0), $1) }
    }

    // MARK: In manifests

    /// Returns the field's name in the few characters that Avro allows in names.
    private static func name(of field: JSON) -> String {
        (field["name"].string ?? "").unicodeScalars.enumerated().map { place, sign in
            if ("0"..."9").contains(sign) { return place == 0 ? "_\(sign)" : String(sign) }
            return sign.properties.isAlphabetic || sign == "_"
                ? String(sign) : "_x" + String(sign.value, radix: 16, uppercase: true)
        }.joined()
    }

    var avroFields: [(name: String, id: Int, type: JSON)] {
        zip(fields, transforms).map { field, transform in
            let type: JSON =
                switch transform.type {
                case .date: ["type": "int", "logicalType": "date"]
                case .timestamp, .timestamptz:
                    [
                        "type": "long", "logicalType": "timestamp-micros",
                        "adjust-to-utc": .boolean(transform.type == .timestamptz),
                    ]
                default: .string(LakeField(ColumnSchema(name: "", type: transform.type), id: 0).typeName)
                }
            return (Self.name(of: field), field["field-id"].integer ?? 0, ["null", type])
        }
    }

    /// Returns the partition in the canonical form in which partitions are written and compared.
    func written(_ partition: IcebergFile.Partition) throws -> IcebergFile.Partition {
        guard !partition.values.isEmpty else { return partition }
        let members: [String: JSON] = partition.values.withUnsafeBytes { JSON(json: JSONB($0)) }.members
        var own = IcebergFile.Partition(spec: id)
        for (field, transform) in zip(fields, transforms) {
            guard let value: JSON = members[Self.name(of: field)] ?? members[field["name"].string ?? ""] else {
                throw LakeError(
                    .lasting,
                    "a manifest lacks the partition field \(field["name"].sortedText); let another engine rewrite the manifests"
                )
            }
            Self.append(
                value == .null
                    ? .null
                    : try TextFormat.parse(
                        value.string ?? value.sortedText, as: value.integer == nil ? transform.type : .bigint),
                to: &own.avro)
        }
        return own
    }

    /// What the values of one field are in a manifest. The bounds are in Iceberg's binary form.
    struct Summary: Sendable {
        var hasNull: Bool = false
        var hasNaN: Bool = false
        var lower, upper: [UInt8]?
    }

    func summaries(of partitions: [IcebergFile.Partition]) throws -> [Summary] {
        var found: [Summary] = fields.map { _ in Summary() }
        var values: [[(number: Int, bytes: [UInt8])]] = fields.map { _ in [] }
        for partition in Set(partitions) {
            try written(partition).avro.withUnsafeBytes { avro in
                var cursor = BinaryCursor(avro)
                for (place, type) in transforms.map(\.type).enumerated() {
                    if try cursor.signed() == 0 {
                        found[place].hasNull = true
                    } else if type == .text || type == .boolean {
                        values[place].append((0, Array(try type == .text ? cursor.counted() : cursor.take(1))))
                    } else {
                        let number: Int = try cursor.signed()
                        values[place].append(
                            (number, withUnsafeBytes(of: number) { Array($0.prefix(type.storage.size)) }))
                    }
                }
            }
        }
        for place in found.indices {
            values[place].sort {
                $0.number == $1.number ? $0.bytes.lexicographicallyPrecedes($1.bytes) : $0.number < $1.number
            }
            found[place].lower = values[place].first?.bytes
            found[place].upper = values[place].last?.bytes
        }
        return found
    }

    private static func append(_ value: Datum, to bytes: inout [UInt8]) {
        bytes.append(signed: value.isNull ? 0 : 1)
        if case .text(let text) = value { bytes.append(counted: text.utf8) }
        if case .boolean(let truth) = value { bytes.append(truth ? 1 : 0) }
        if let number: Int64 = PartitionTransform.whole(value) { bytes.append(signed: Int(number)) }
    }
}
