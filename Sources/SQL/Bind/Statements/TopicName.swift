package import Dataflow

/// Each table's records are stored in a *topic*, a named part of Dataprism's log. This type chooses the topic when a
/// table is created or redefined. Usually the topic has the table's name. But another table may use that topic already,
/// the name may not be valid for a topic, and a redefined table (a new *version*) normally keeps its old topic. The
/// type also words the notice that tells the user about an unexpected choice.
package enum TopicName {
    private static let bytesMax: Int = 200

    /// Chooses the topic of a new table or version. A new version keeps the topic of `old`. But a virtual topic, whose
    /// records are read in place from another system, is read for its table's columns, so a version with other columns
    /// needs its own.
    static func of(
        _ table: NameSyntax, _ options: TableOptions, _ columns: [ColumnSchema], after old: TableSchema?,
        _ catalog: Catalog
    ) -> String {
        guard let old, options.topic ?? old.topic == old.topic else {
            return options.topic ?? of(table, options, catalog)
        }
        let isVirtual: Bool = old.options["storage"] == "virtual" || options.options["storage"] == "virtual"
        let time: Int? = columns.firstIndex { $0.name == options.eventTime?.column }
        let hasSameColumns: Bool = old.hasColumns(columns, withEventTime: time)
        let isSame: Bool =
            old.connector == options.connector
            && (!isVirtual || old.connector == "kafka" || hasSameColumns && old.options == options.options)
        if isSame || options.connector == "kafka" { return isSame ? old.topic : options.topic ?? table.name }
        return "\(valid(table.text))-\(catalog.nextOperator)"
    }

    /// Returns the table's full name, if a topic can have that name and no other table has that topic.
    static func of(_ table: NameSyntax, _ options: TableOptions, _ catalog: Catalog) -> String {
        // A Kafka source's topic is in Kafka, which knows no SQL schemas.
        if options.connector == "kafka" { return table.name }
        let name: String = valid(table.text)
        let others: [Relation] = catalog.relations(with: .topic(name))
        // If a user has explicitly chosen this topic for another table, records sent to the new table's name would
        // reach that user. The name is then kept, so that `TableBinder` refuses the new table.
        let isClaimed: Bool = others.contains { other in
            other.owner != nil && other.schema.map { valid($0.lineage?.first?.label ?? $0.name) } != name
        }
        let wantsOwn: Bool = catalog.emptiesNewTables && options.source.isPushed && !isClaimed || name != table.name
        guard wantsOwn, !others.isEmpty else { return name }
        return "\(name)-\(catalog.nextOperator)"
    }

    /// nil unless the topic of a new table's name is taken, or only tables that do not serve have its topic.
    package static func notice(ofNew table: TableSchema, _ catalog: Catalog) -> String? {
        let usual: String = valid(table.name)
        guard catalog.replaced == nil else { return nil }
        if case let others = catalog.relations(with: .topic(table.topic)), let other: Relation = others.first,
            others.allSatisfy({ $0.inactive != nil })
        {
            return "\"\(table.name)\" shares topic \"\(table.topic)\" with \"\(catalog.name(of: other.id))\""
        }
        guard table.topic == "\(usual)-\(catalog.nextOperator)",
            let other: Relation = catalog.relations(with: .topic(usual)).first
        else { return nil }
        return "topic \"\(usual)\" belongs to \"\(catalog.name(of: other.id))\", "
            + "so \"\(table.name)\" reads topic \"\(table.topic)\""
    }

    /// Two Kafka clusters may have topics of one name, and a topic may be both copied and read in place. The second
    /// source then gets another name in the log.
    static func keepApart(_ table: inout TableSchema, after old: TableSchema?, _ catalog: Catalog) {
        guard table.connector == "kafka", table.options["kafka_topic"] == nil else { return }
        func cluster(_ own: TableSchema?) -> String? { own.flatMap { catalog.state.connected($0.options)["brokers"] } }
        if let old, let name: String = old.options["kafka_topic"], [name, old.topic].contains(table.topic) {
            table.options["kafka_topic"] = name
            table.topic = old.topic
        } else if old?.topic != table.topic, let own: String = cluster(table),
            let first: TableSchema = catalog.entries(with: .topic(table.topic)).first?.schema,
            let other: String = cluster(first),
            own != other || (first.options["storage"] == "virtual") != (table.options["storage"] == "virtual")
        {
            table.options["kafka_topic"] = table.topic
            table.topic = valid("\(table.topic)@\(table.name)")
        }
    }

    /// Returns a valid topic name. Forbidden bytes become `_`, and an appended hash then keeps different names apart
    /// and gives the same name the same topic again.
    static func valid(_ name: String) -> String {
        let bytes: [UInt8] = name.utf8.map { byte in
            let isAllowed: Bool =
                (0x61...0x7A).contains(byte | 0x20) || (0x30...0x39).contains(byte) || "._-".utf8.contains(byte)
            return isAllowed ? byte : UInt8(ascii: "_")
        }
        if bytes.elementsEqual(name.utf8), bytes.count <= bytesMax, name != ".", name != ".." { return name }
        let hash: UInt32 = FNV1a.hash32(name.utf8)
        return "\(String(decoding: bytes.prefix(bytesMax), as: UTF8.self))-\(String(hash, radix: 16))"
    }
}
