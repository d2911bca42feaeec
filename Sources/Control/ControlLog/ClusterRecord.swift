package import Cluster
package import Log

/// The nodes of a cluster must agree on who is a member, which node coordinates, and which node does which work. A node
/// proposes such a decision by appending one of these records to the control log, which all nodes read in the same
/// order. ``ClusterState`` then accepts or refuses the record, alike on every node.
///
/// An *incarnation* is one membership of a node, from its join to its end. A *term* numbers the time in office of one
/// coordinator. A *generation* is a numbered assignment of the work, which is divided into *vnodes* (fixed shares of
/// all keys).
///
/// `author` is the incarnation that appended the record. If that incarnation has ended when the record is applied, the
/// record is refused. So a node that was removed but still runs can decide nothing.
package indirect enum ClusterRecord: Hashable, Sendable {
    case found(Found)
    case join(Join)
    case admit(Admit)
    case leave(Leave)
    case remove(Remove)
    case lead(Lead)
    case assign(Assign)
    case place(Place)
    case drain(Drain)
    case moveLead(MoveLead)
    case rebalance(Rebalance)
    case plan(Plan)
    case moved(Moved)

    /// Sets the cluster's id for ever. Only the first such record counts. Nodes whose logs have different ids refuse
    /// each other.
    package struct Found: Hashable, Sendable, Codable {
        package var id: String
        /// The release of tzdata that the first node reads time zones from. nil in older logs.
        package var tzdata: String?
        /// The number of vnodes, if it is not the standard one.
        package var vnodes: Int?

        package init(id: String, tzdata: String? = nil, vnodes: Int? = nil) {
            self.vnodes = vnodes
            self.id = id
            self.tzdata = tzdata
        }
    }

    /// A process wants to become a node. The record's offset is the incarnation of the node.
    package struct Join: Hashable, Sendable, Codable {
        package var name: NodeName
        /// Identifies the data directory. A node with another directory can take over the name only after the old
        /// incarnation was removed.
        package var directory: String
        /// A random text for each attempt to begin an incarnation. It makes duplicates visible.
        package var nonce: String
        /// The newest incarnation with that name. nil if there was none.
        package var after: Incarnation?
        package var description: NodeDescription

        package init(
            name: NodeName, directory: String, nonce: String, after: Incarnation?, description: NodeDescription
        ) {
            self.name = name
            self.directory = directory
            self.nonce = nonce
            self.after = after
            self.description = description
        }
    }

    /// The coordinator and the new node have reached each other. From now on, the new node may own vnodes.
    package struct Admit: Hashable, Sendable, Codable {
        package var incarnation: Incarnation
        package var author: Incarnation
        package var term: Term

        private enum CodingKeys: String, CodingKey {
            case incarnation = "life"
            case author, term
        }

        package init(incarnation: Incarnation, author: Incarnation, term: Term) {
            self.incarnation = incarnation
            self.author = author
            self.term = term
        }
    }

    /// The author ends its own incarnation.
    package struct Leave: Hashable, Sendable, Codable {
        package var author: Incarnation
        package var reason: String

        package init(author: Incarnation, reason: String) {
            self.author = author
            self.reason = reason
        }
    }

    /// Ends an incarnation, whether or not its process still runs.
    package struct Remove: Hashable, Sendable, Codable {
        package var incarnation: Incarnation
        package var reason: String
        package var author: Incarnation
        /// The coordinator's term. nil if an operator asked for it.
        package var term: Term?

        private enum CodingKeys: String, CodingKey {
            case incarnation = "life"
            case reason, author, term
        }

        package init(incarnation: Incarnation, reason: String, author: Incarnation, term: Term?) {
            self.incarnation = incarnation
            self.reason = reason
            self.author = author
            self.term = term
        }
    }

    /// The author becomes coordinator.
    package struct Lead: Hashable, Sendable, Codable {
        package var term: Term
        /// The term before this one.
        package var after: Term
        package var author: Incarnation
        package var reason: String

        package init(term: Term, after: Term, author: Incarnation, reason: String) {
            self.term = term
            self.after = after
            self.author = author
            self.reason = reason
        }
    }

    /// Begins the next generation, with a new assignment of work to nodes.
    package struct Assign: Hashable, Sendable, Codable {
        package var assignment: Assignment
        /// The generation before this one.
        package var after: Generation
        package var author: Incarnation
        package var term: Term
        package var reason: String

        package init(assignment: Assignment, after: Generation, author: Incarnation, term: Term, reason: String) {
            self.assignment = assignment
            self.after = after
            self.author = author
            self.term = term
            self.reason = reason
        }
    }

    /// Says where connector tasks run from now on. The generation, its vnodes and its state stay.
    package struct Place: Hashable, Sendable, Codable {
        /// The placements, in order of the task's name.
        package var tasks: [Assignment.TaskPlacement]
        package var generation: Generation
        package var author: Incarnation
        package var term: Term
        package var reason: String

        package init(
            tasks: [Assignment.TaskPlacement], generation: Generation, author: Incarnation, term: Term, reason: String
        ) {
            self.tasks = tasks
            self.generation = generation
            self.author = author
            self.term = term
            self.reason = reason
        }
    }

    /// Begins or ends the draining of a node, which takes its work away. The node can leave once a generation without
    /// it has begun.
    package struct Drain: Hashable, Sendable, Codable {
        package var incarnation: Incarnation
        package var isDraining: Bool
        package var author: Incarnation
        package var reason: String

        private enum CodingKeys: String, CodingKey {
            case incarnation = "life"
            case isDraining, author, reason
        }

        package init(incarnation: Incarnation, isDraining: Bool, author: Incarnation, reason: String) {
            self.incarnation = incarnation
            self.isDraining = isDraining
            self.author = author
            self.reason = reason
        }
    }

    /// Another node is to become coordinator. It may propose itself at once.
    package struct MoveLead: Hashable, Sendable, Codable {
        package var to: Incarnation
        package var author: Incarnation
        package var reason: String

        package init(to: Incarnation, author: Incarnation, reason: String) {
            self.to = to
            self.author = author
            self.reason = reason
        }
    }

    /// The coordinator must even out the load, even if no node came or went.
    package struct Rebalance: Hashable, Sendable, Codable {
        package var author: Incarnation
        package var reason: String

        package init(author: Incarnation, reason: String) {
            self.author = author
            self.reason = reason
        }
    }

    /// The incarnation that appended the record. nil for records from before the first incarnation.
    package var author: Incarnation? {
        switch self {
        case .found, .join: nil
        case .admit(let record): record.author
        case .leave(let record): record.author
        case .remove(let record): record.author
        case .lead(let record): record.author
        case .assign(let record): record.author
        case .place(let record): record.author
        case .drain(let record): record.author
        case .moveLead(let record): record.author
        case .rebalance(let record): record.author
        case .plan(let record): record.author
        case .moved(let record): record.author
        }
    }
}
