package import Cluster
package import Dataflow

// A client may send a statement to any node. But only one node, the driver, runs the pipeline's steps (epochs), so
// changes of the catalog and requests for snapshots must be forwarded to it. This file has these requests, their form
// on the wire, and the driver's answer.

/// A change of the catalog that the driver must decide.
package struct ChangeRequest: Sendable, Hashable {
    /// The catalog version that the operations were compiled for.
    package var after: Int64
    package var operations: [CatalogOperation]
    /// See ``ControlRecord/Change/access``.
    package var access: [AccessOperation]?
    /// See ``ControlRecord/Change/history``.
    package var history: HistoryLink?
    /// The node that the client asked, as its incarnation. nil without a cluster.
    package var askedOf: Incarnation?
    /// The id of the pause of input (``InputHoldRequest``) during which the change was checked. The change is a
    /// conflict if that pause has ended.
    package var inputHolder: UInt64?

    package init(
        after: Int64, operations: [CatalogOperation], access: [AccessOperation]? = nil, history: HistoryLink? = nil,
        askedOf: Incarnation? = nil
    ) {
        self.access = access
        self.history = history
        (self.after, self.operations, self.askedOf) = (after, operations, askedOf)
    }
}

/// What any node may ask of the driver.
package enum DriverRequest: Sendable, Hashable {
    case change(ChangeRequest)
    /// Build suspended views again.
    case resume([RelationID], askedOf: Incarnation?)
    case snapshot
    /// The newest snapshot is damaged, so the next one must be whole.
    case replaceSnapshot
    case holdInput(InputHoldRequest)
}

extension DriverRequest: Codable {
    /// The form of a request between nodes. The nodes of release 0.6.0 need `after`, `deployments` and `drops` in every
    /// message, and leave out `operations` when those two lists say the same.
    private struct Message: Codable {
        var after: Int64 = -1
        var deployments: [Deployment] = []
        var drops: [RelationID] = []
        var resumes: [RelationID]?
        var snapshot: Bool?
        var isDamaged: Bool?
        var askedOf: Incarnation?
        /// The change's operations, or nil if `deployments` and `drops` say the same.
        var operations: [CatalogOperation]?
        var access: [AccessOperation]?
        var history: HistoryLink?
        var inputHolder: UInt64?
        var inputHold: InputHoldRequest?

        var list: [CatalogOperation] {
            operations ?? deployments.map(CatalogOperation.create) + (drops.isEmpty ? [] : [.drop(drops)])
        }
    }

    package init(from decoder: any Decoder) throws {
        let message: Message = try Message(from: decoder)
        if let hold: InputHoldRequest = message.inputHold {
            self = .holdInput(hold)
        } else if message.isDamaged == true {
            self = .replaceSnapshot
        } else if message.snapshot == true {
            self = .snapshot
        } else if let views: [RelationID] = message.resumes {
            self = .resume(views, askedOf: message.askedOf)
        } else {
            var change = ChangeRequest(
                after: message.after, operations: message.list, access: message.access, history: message.history,
                askedOf: message.askedOf)
            change.inputHolder = message.inputHolder
            self = .change(change)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var message: Message = Message()
        switch self {
        case .change(let change):
            (message.after, message.askedOf) = (change.after, change.askedOf)
            message.access = change.access
            message.history = change.history
            message.inputHolder = change.inputHolder
            (message.deployments, message.drops) = (change.operations.deployments, change.operations.dropped)
            if !change.operations.onlyDrop, message.list != change.operations {
                (message.deployments, message.drops, message.operations) = ([], [], change.operations)
            }
        case .resume(let views, let askedOf): (message.resumes, message.askedOf) = (views, askedOf)
        case .snapshot: message.snapshot = true
        case .replaceSnapshot: message.isDamaged = true
        case .holdInput(let hold): message.inputHold = hold
        }
        try message.encode(to: encoder)
    }
}

/// The result of a decided change.
package struct ChangeAnswer: Sendable, Hashable, Codable {
    /// The version that the change created.
    package var version: Int64
    /// The notice of what has been committed since the change.
    package var notice: CommitNotice

    package init(version: Int64, notice: CommitNotice) {
        self.version = version
        self.notice = notice
    }
}
