internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Finds out from a sample of a Kafka topic how its keys are written, for a source without the option `key_format`.
///
/// A single key is not enough: the bytes of `1111` are also Java's integer 825307441. So all keys of the sample are
/// read in each format. The format wins whose keys most often equal the primary keys in the values. In a tie, the
/// format that fits most keys wins.
struct KafkaKeySurvey {
    private let table: TableSchema
    private let format: any RecordFormat
    private let hasKeyColumn: Bool
    /// The format of the values, if keys can have it too because there is a registry.
    let registeredFormat: String?
    /// The formats that the table could read, in the order that decides a tie. Empty if it has no use for a format.
    let candidates: [String]

    init(_ table: TableSchema, _ format: any RecordFormat) {
        var keyed: TableSchema = table
        let keyColumn: Int? = table.columns.firstIndex { $0.name == table.options[KafkaPart.key.name] }
        // Only a primary key is read from a record without a value.
        if let keyColumn, table.primaryKey != [keyColumn] {
            keyed.primaryKey = [keyColumn]
            keyed.lineage = nil
        }
        self.table = keyed
        self.format = format
        hasKeyColumn = keyColumn != nil
        registeredFormat = ["avro", "protobuf"].first {
            table.options["schema_registry"] != nil && table.formatName.contains($0)
        }
        let types: [DataType] = keyed.primaryKey.map { keyed.columns[$0].type }
        var plain: [KeyFormat] = types.count == 1 ? [.text] : []
        if !types.isEmpty, keyColumn == nil, table.format == .json { plain.append(.json) }
        if types.count == 1, KeyFormat.javaNumbers.contains(types[0]) { plain.append(.java) }
        candidates = plain.isEmpty ? [] : [registeredFormat].compactMap(\.self) + plain.map(\.rawValue)
    }

    /// The format of the keys. nil if the sample has no keys.
    func choose(from sample: RecordSet) async throws(ConnectorError) -> String? {
        let keys: [[UInt8]?] = sample.records.map(\.key)
        guard keys.contains(where: { $0 != nil }) else { return nil }
        let rowKeys: [UInt64] = try await hashesOfRows(in: sample)
        // If no format fits, the keys are not meant for the table, or their schema is missing so far.
        var best: String? = candidates.first { $0 != registeredFormat || keys.contains { $0.map(namesSchema) == true } }
        var bestScore: (agreeing: Int, fitting: Int) = (0, 0)
        for candidate in candidates {
            let hashes: [UInt64] = try await hashesOfKeys(in: sample, as: candidate)
            var score: (agreeing: Int, fitting: Int) = (0, 0)
            for case (let index, let key?) in keys.enumerated() where hashes[index] != 0 {
                if hashes[index] == rowKeys[index] { score.agreeing += 1 }
                if isTypical(key, of: candidate) { score.fitting += 1 }
            }
            guard score > bestScore else { continue }
            best = candidate
            bestScore = score
        }
        return best
    }

    /// Returns false if some record's Kafka key differs from the primary key in its value, as when orders are sent
    /// under their customer's number.
    func keysNameRows(in sample: RecordSet) async throws(ConnectorError) -> Bool {
        let keys: [UInt64] = try await hashesOfKeys(in: sample, as: table.options["key_format"])
        return zip(keys, try await hashesOfRows(in: sample)).allSatisfy { $0 == 0 || $1 == 0 || $0 == $1 }
    }

    /// Whether a producer of this format would write such a key. Readers are more lenient than that.
    private func isTypical(_ key: [UInt8], of candidate: String) -> Bool {
        let isText: Bool = key.allSatisfy { $0 >= 0x20 } && String(validating: key, as: UTF8.self) != nil
        switch KeyFormat(rawValue: candidate) {
        case nil: return namesSchema(key)
        case .json: return true
        // Four letters are also a number, but for `key_column` the key must be one.
        case .java: return hasKeyColumn || !isText
        case .text:
            let isQuoted: Bool = key.first == UInt8(ascii: "{") || key.first == UInt8(ascii: "\"")
            return !candidates.contains(KeyFormat.json.rawValue) || !isQuoted || JSONB.reading(key) { _ in true } == nil
        }
    }

    private func namesSchema(_ key: [UInt8]) -> Bool { key.withUnsafeBytes(SchemaRegistry.id) ?? 0 > 0 }

    /// For each record, the hash of the primary key that its value has. 0 if it has none.
    private func hashesOfRows(in sample: RecordSet) async throws(ConnectorError) -> [UInt64] {
        guard !hasKeyColumn else { return Array(repeating: 0, count: sample.count) }
        var values = RecordSet()
        sample.forEachRecord { _, value in values.append(key: nil, value: value) }
        return try await hashes(of: values, for: table)
    }

    /// For each record, the hash of the primary key that its key stands for. 0 if that cannot be read.
    private func hashesOfKeys(in sample: RecordSet, as keyFormat: String?) async throws(ConnectorError) -> [UInt64] {
        var keys = RecordSet()
        sample.forEachRecord { key, _ in keys.append(key: key, value: nil) }
        var reading: TableSchema = table
        reading.options["key_format"] = keyFormat
        return try await hashes(of: keys, for: reading)
    }

    private func hashes(of records: RecordSet, for table: TableSchema) async throws(ConnectorError) -> [UInt64] {
        let messages = KafkaMessages(table, format)
        let found = KafkaRecords(records)
        try await messages.prepare(for: found)
        return KeyPlacement(table, partitionCount: 1).hashes(of: messages.records(found, partition: 0))
    }
}
