internal import Actors
internal import Dataflow
internal import Log
internal import Reading

// A user who creates a Kafka source need not say how its keys are encoded, or which version of the registered schema
// applies. This file detects these options once, so that they can be stored in the source's definition. `key_format` is
// found from a sample of the topic's keys, and `schema_version` from the schema registry.

extension KafkaConnector: OptionFinder {
    func openOptions(of table: TableSchema, _ format: any RecordFormat) -> [String] {
        var names: [String] = []
        if !KafkaKeySurvey(table, format).candidates.isEmpty { names.append("key_format") }
        if table.options["schema_registry"] != nil, ["avro", "protobuf"].contains(table.formatName) {
            names.append(FieldNames.versionOption.name)
        }
        return names.filter { table.options[$0] == nil }
    }

    func find(_ option: String, of table: TableSchema, _ format: any RecordFormat) async throws(ConnectorError)
        -> String?
    {
        let registry: SchemaRegistry? = SchemaRegistry(table.options, outbound)
        guard option == "key_format" else {
            return String(try await registry?.newestVersion(of: table.valueSubject) ?? 1)
        }
        let survey = KafkaKeySurvey(table, format)
        guard survey.candidates.count > 1 else { return survey.candidates.first }
        let access: KafkaAccess = try OptionError.final { () throws(OptionError) in
            try KafkaAccess(OptionValues(table, Self.tables), outbound, of: table)
        }
        if let chosen: String = try await survey.choose(from: try await access.sample(of: table.kafkaTopic)) {
            return chosen
        }
        let keySchema: SchemaText? = try await registry?.newest(of: table.keySubject)
        return keySchema?.language.rawValue.lowercased() == survey.registeredFormat ? survey.registeredFormat : nil
    }
}
