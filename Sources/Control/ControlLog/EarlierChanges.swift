internal import Cluster
internal import Dataflow

/// Reads the changes of the catalog that old versions of Dataprism wrote. A node applies the stored records of the
/// control log (the cluster's decisions) at each start, so their old formats must stay readable after an upgrade.
///
/// Up to version 6 of the format (the wire version), a record could either create relations or drop some, and a
/// relation's id was its name. ``ControlCodec`` decodes such a record, and ``change`` converts it to the current form,
/// a list of operations.
protocol EarlierChange: Codable {
    var change: ControlRecord.Change { get }
}

/// The stored form of a change that created relations, up to wire version 6.
struct EarlierDeploy: EarlierChange {
    var after: Int64
    var author: Incarnation?
    var askedOf: Incarnation?
    var deployments: [Deployment]
    var start: String
    var partitions: [String: Int]
    var files: [String: [String]]

    var change: ControlRecord.Change {
        var change: ControlRecord.Change = ControlRecord.Change(
            after: after, operations: deployments.map(CatalogOperation.create), partitions: partitions, files: files,
            author: author, askedOf: askedOf)
        change.start = start
        return change
    }
}

/// The stored form of a change that dropped relations, up to wire version 6.
struct EarlierDrop: EarlierChange {
    var after: Int64
    var author: Incarnation?
    var askedOf: Incarnation?
    var names: [RelationID]

    var change: ControlRecord.Change {
        ControlRecord.Change(after: after, operations: [.drop(names)], author: author, askedOf: askedOf)
    }
}
