internal import Cluster
internal import Dataflow

/// Up to wire version 6, a record could either create relations or drop some, and a relation's id was its name. Such
/// records are read as lists of operations. They are still written while a node of such a build is a member.
enum EarlierChange {
    struct Deploy: Codable {
        var after: Int64
        var author: Incarnation?
        var askedOf: Incarnation?
        var deployments: [Deployment]
        var start: String
        var partitions: [String: Int]
        var files: [String: [String]]

        init(_ change: ControlRecord.Change) {
            (after, author, askedOf) = (change.after, change.author, change.askedOf)
            deployments = change.operations.deployments
            (start, partitions, files) = (change.start, change.partitions, change.files)
        }

        var change: ControlRecord.Change {
            var change: ControlRecord.Change = ControlRecord.Change(
                after: after, operations: deployments.map(CatalogOperation.create), partitions: partitions,
                files: files,
                author: author, askedOf: askedOf)
            change.start = start
            return change
        }
    }

    struct Drop: Codable {
        var after: Int64
        var author: Incarnation?
        var askedOf: Incarnation?
        var names: [RelationID]

        init(_ change: ControlRecord.Change) {
            (after, author, askedOf, names) = (change.after, change.author, change.askedOf, change.operations.dropped)
        }

        var change: ControlRecord.Change {
            ControlRecord.Change(after: after, operations: [.drop(names)], author: author, askedOf: askedOf)
        }
    }
}

extension [CatalogOperation] {
    var onlyCreate: Bool { allSatisfy { if case .create = $0 { true } else { false } } }
    package var onlyDrop: Bool { allSatisfy { if case .drop = $0 { true } else { false } } }

    /// Whether an ``EarlierChange`` can say the same.
    var fitEarlierRecords: Bool { onlyDrop || onlyCreate && deployments.allSatisfy(\.fitsEarlierRecords) }
}

extension Deployment {
    /// Earlier builds pass over fields that they do not know, and would run something else.
    fileprivate var fitsEarlierRecords: Bool {
        if let schema: TableSchema = relation.schema, schema.hasNullKeys == true { return false }
        if beginsEmpty == true || relation.constraints != nil || relation.localName != relation.name { return false }
        if relation.columns.contains(where: { $0.identity != nil }) { return false }
        return !relation.hasNumber && !takesDeadLetters
    }

    var takesDeadLetters: Bool {
        graph.nodes.contains { if case .sink(let sink) = $0.kind { sink.deadLetters != nil } else { false } }
    }
}
