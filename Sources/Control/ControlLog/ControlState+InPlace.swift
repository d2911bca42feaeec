internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// Most changes of a table create a new version of it. Some change the running table in place: setting its options,
// altering it, dismissing its dead letters (refused records), and changing the connection that it uses.
//
// `ControlState` calls these functions when it applies such a change. The state holds each table's schema twice, in the
// catalog and in the entry of the table's topic, and these functions keep the two in step. Each function returns the
// reason if its operation does not fit, and otherwise nil.

extension ControlState {
    mutating func dismiss(_ id: RelationID, _ operation: CatalogOperation) -> String? {
        if let reason: String = update(id, operation) { return reason }
        guard let schema: TableSchema = catalog[id]?.schema,
            let place: Int = topics[schema.topic]?.tables.firstIndex(where: { $0.schema.id == id })
        else { return "\"\(id.label)\" is not a table" }
        topics[schema.topic]?.tables[place].schema.amendments = schema.amendments
        return nil
    }

    mutating func followOptions(of id: RelationID) -> String? {
        guard let schema: TableSchema = catalog[id]?.schema,
            let place: Int = topics[schema.topic]?.tables.firstIndex(where: { $0.schema.id == id })
        else { return "\"\(catalog.name(of: id))\" is not a table" }
        topics[schema.topic]?.tables[place].schema = schema
        return nil
    }

    mutating func alter(_ id: RelationID, _ alteration: Alteration) -> String? {
        if let generation: Int64 = alteration.generation, generation != cluster.generation.rawValue {
            return "another driver may have read further in \"\(catalog.name(of: id))\""
        }
        if let reason: String = update(id, .alter(id, alteration)) { return reason }
        guard let schema: TableSchema = catalog[id]?.schema else { return nil }
        if schema.isExternal, alteration.timeRule == nil, let reason: String = planAgain(schema) { return reason }
        return followOptions(of: id)
    }

    /// Plans the topic of an external table again, so that the topic is read with the table's current options.
    private mutating func planAgain(_ schema: TableSchema) -> String? {
        do throws(OptionError) {
            let plan: TopicPlan = try connectors.plan(of: schema, found: topics[schema.topic]?.files ?? [])
            topics[schema.topic]?.plan = plan
            return nil
        } catch {
            return error.description
        }
    }

    /// Updates the external tables of a changed connection. They have a copy of its options, because workers have no
    /// catalog.
    mutating func reconnect(from old: Connection?) -> String? {
        guard let old else { return nil }
        for table in catalog.externalTables(ofConnection: old.name) {
            guard var schema: TableSchema = table.schema, topics[schema.topic] != nil else { continue }
            schema.options = catalog.connected(schema.options.filter { old.options[$0.key] == nil })
            if let reason: String = planAgain(schema) { return reason }
            let operation: CatalogOperation = .setOptions(table.id, schema.options, statement: table.statement)
            if let reason: String = update(table.id, operation) ?? followOptions(of: table.id) { return reason }
        }
        return nil
    }
}
