package import Cluster
internal import Dataflow
package import Log

/// Says which nodes are members of the cluster, which node coordinates, and which node has which work. All nodes must
/// agree on this, so each derives it from the control log, the ordered list of the cluster's decisions:
/// ``ControlState`` passes each ``ClusterRecord`` to ``apply(_:offset:)``. The file also has ``StateHash``, with which
/// nodes check that they have derived the same state.
///
/// An *incarnation* is one membership of a node, from its join to its end, and a node's name has at most one current
/// incarnation. A *term* is the time in office of one coordinator. A *generation* is a numbered assignment of the
/// *vnodes* (fixed shares of all keys) to workers. Terms and generations grow by one at a time, and a record whose
/// author's incarnation has ended changes nothing.
package struct ClusterState: Hashable, Sendable, Codable {
    /// A node's current incarnation.
    package struct Registration: Hashable, Sendable, Codable {
        package var node: NodeID
        package var description: NodeDescription
        package var directory: String
        package var nonce: String
        /// Whether the node may own vnodes.
        package internal(set) var isAdmitted = false
        package internal(set) var isDraining = false

        init(node: NodeID, description: NodeDescription, directory: String, nonce: String) {
            self.node = node
            self.description = description
            self.directory = directory
            self.nonce = nonce
        }
    }

    /// The cluster's id. It is nil in logs of a single node that are older than clusters.
    package private(set) var id: String?
    /// The release of tzdata that the first node used. nil in logs that do not record it.
    package private(set) var tzdata: String?
    /// The number of vnodes, if it is not the standard one. It never changes, because snapshots depend on it.
    package private(set) var vnodes: Int?
    /// Current registrations, in order of name.
    package private(set) var registrations: [Registration] = []
    /// The last incarnation of each name that has no current one, in order of name.
    package private(set) var past: [NodeID] = []
    /// The current coordinator's term, or 0 before the first coordinator.
    package private(set) var term: Term = 0
    /// The node that became coordinator in this term. Its incarnation may have ended since.
    package private(set) var lead: NodeID?
    /// The node that is to lead next, if an operator asked for that.
    package private(set) var leadTarget: NodeID?
    package private(set) var assignment: Assignment?
    /// The node that begins and commits the epochs: the coordinator at the time when the newest generation was
    /// assigned.
    package private(set) var driver: NodeID?
    /// Whether an operator has asked to even out the load, and nothing is planned yet.
    package private(set) var wantsRebalance = false
    package private(set) var move: Move?
    /// The assignment that can continue with the workers' state. It is set once the workers have paused.
    package private(set) var successor: Assignment?

    private enum CodingKeys: String, CodingKey {
        case id, tzdata, vnodes
        case registrations = "lives"
        case past, term, lead, leadTarget, assignment, driver, wantsRebalance, move, successor
    }

    /// The most names that the log keeps apart, current and past.
    package static let namesMax = 1_024
    /// How many past incarnations stay when a node joins. They keep late copies of their `Join` records from counting.
    package static let pastMax: Int = 64

    package init() {}

    package var vnodeCount: Int { vnodes ?? Assignment.vnodes }

    /// The part of this state that a new log keeps when it is created from a snapshot, after the original log was lost.
    package var inherited: ClusterState {
        var state = ClusterState()
        state.vnodes = vnodes
        return state
    }

    package var generation: Generation { assignment?.generation ?? 0 }

    package func registration(_ incarnation: Incarnation) -> Registration? {
        index(of: incarnation).map { registrations[$0] }
    }

    /// The index of a registration. It copies no registrations, because it is needed for every message.
    private func index(of incarnation: Incarnation) -> Int? {
        for index in registrations.indices where registrations[index].node.incarnation == incarnation { return index }
        return nil
    }

    package func registration(named name: NodeName) -> Registration? { registrations.first { $0.node.name == name } }

    package func isCurrent(_ node: NodeID) -> Bool {
        guard let index = index(of: node.incarnation) else { return false }
        return registrations[index].node == node
    }

    /// The coordinator, if it is still alive.
    package var currentLead: Registration? { lead.flatMap { registration($0.incarnation) } }

    /// The newest incarnation of a name, current or past.
    package func newest(_ name: NodeName) -> Incarnation? {
        (registration(named: name)?.node ?? past.first { $0.name == name })?.incarnation
    }

    /// Applies the record at `offset`. If the record does not fit, nothing changes and the verdict says why.
    mutating func apply(_ record: ClusterRecord, offset: Int64) -> ControlState.Verdict {
        if let author = record.author, index(of: author) == nil {
            return .rejected("its author, incarnation \(author), is not current")
        }
        switch record {
        case .found(let found): return self.found(found)
        case .join(let join): return self.join(join, offset: offset)
        case .admit(let admit): return self.admit(admit)
        case .leave(let leave):
            end(leave.author)
            return .accepted
        case .remove(let remove): return self.remove(remove)
        case .lead(let lead): return self.lead(lead)
        case .assign(let assign): return self.assign(assign)
        case .place(let place): return self.place(place)
        case .plan(let plan): return self.plan(plan, offset: offset)
        case .moved(let moved): return self.moved(moved)
        case .drain(let drain): return self.drain(drain)
        case .moveLead(let move):
            guard let target = registration(move.to) else { return .rejected("incarnation \(move.to) is not current") }
            leadTarget = target.node
            return .accepted
        case .rebalance:
            wantsRebalance = true
            return .accepted
        }
    }

    // MARK: Incarnations

    private mutating func found(_ found: ClusterRecord.Found) -> ControlState.Verdict {
        guard id == nil else { return .rejected("the cluster has an id already: \(id ?? "")") }
        guard !found.id.isEmpty, found.id.utf8.count <= 64 else { return .rejected("the id is empty or too long") }
        guard (found.tzdata?.utf8.count ?? 0) <= 64 else { return .rejected("the release of the tzdata is too long") }
        guard VNode.isPossible(count: found.vnodes ?? vnodeCount) else {
            return .rejected("the number of vnodes is not \(VNode.possibleCounts)")
        }
        vnodes = vnodes ?? found.vnodes
        id = found.id
        tzdata = found.tzdata
        return .accepted
    }

    /// Why a node cannot join if another node has its name and a different data directory.
    static func taken(by node: NodeID) -> String {
        "\(node) has this name already, with another data directory; choose another --name, or stop that node and remove it: dataprism admin remove \(node.name) --force"
    }

    private mutating func join(_ join: ClusterRecord.Join, offset: Int64) -> ControlState.Verdict {
        let newest = newest(join.name)
        if let current = registration(named: join.name) {
            guard current.nonce != join.nonce else {
                return .rejected("this is a duplicate: \(current.node) joined with the same nonce")
            }
            guard current.directory == join.directory else {
                return .rejected(Self.taken(by: current.node))
            }
        }
        guard join.after == newest else { return .stale(expected: join.after?.rawValue ?? -1) }
        guard (1...Assignment.vnodes).contains(join.description.workers) else {
            return .rejected("\(join.description.workers) workers, not 1 to \(Assignment.vnodes)")
        }
        guard vnodes == nil || join.description.wire.highest >= WireVersions.nodeStreams else {
            return .rejected("the build of node \(join.name) cannot use \(vnodeCount) vnodes; start a newer one there")
        }
        guard newest != nil || registrations.count + past.count < Self.namesMax else {
            return .rejected("the cluster has \(Self.namesMax) names already")
        }
        if let newest { end(newest) }
        past.removeAll { $0.name == join.name }
        let registration = Registration(
            node: NodeID(join.name, Incarnation(offset)), description: join.description, directory: join.directory,
            nonce: join.nonce)
        registrations.insert(
            registration, at: registrations.firstIndex { $0.node.name > join.name } ?? registrations.count)
        return .accepted
    }

    private mutating func admit(_ admit: ClusterRecord.Admit) -> ControlState.Verdict {
        if let refusal = refusal(term: admit.term, author: admit.author) { return refusal }
        guard let index = index(of: admit.incarnation) else {
            return .rejected("incarnation \(admit.incarnation) is not current")
        }
        guard !registrations[index].isAdmitted else {
            return .rejected("\(registrations[index].node) is admitted already")
        }
        registrations[index].isAdmitted = true
        return .accepted
    }

    private mutating func remove(_ remove: ClusterRecord.Remove) -> ControlState.Verdict {
        if let term = remove.term, let refusal = refusal(term: term, author: remove.author) { return refusal }
        guard registration(remove.incarnation) != nil else {
            return .rejected("incarnation \(remove.incarnation) is not current")
        }
        end(remove.incarnation)
        return .accepted
    }

    private mutating func drain(_ drain: ClusterRecord.Drain) -> ControlState.Verdict {
        guard let index = index(of: drain.incarnation) else {
            return .rejected("incarnation \(drain.incarnation) is not current")
        }
        guard registrations[index].isDraining != drain.isDraining else {
            return .rejected(
                "\(registrations[index].node) is already \(drain.isDraining ? "draining" : "not draining")")
        }
        registrations[index].isDraining = drain.isDraining
        return .accepted
    }

    private mutating func end(_ incarnation: Incarnation) {
        guard let index = index(of: incarnation) else { return }
        let node = registrations.remove(at: index).node
        past.insert(node, at: past.firstIndex { $0.name > node.name } ?? past.count)
        if leadTarget == node { leadTarget = nil }
    }

    /// Forgets the past incarnations that began first. Their names are free for new nodes.
    mutating func forgetOldNames() {
        guard past.count > Self.pastMax else { return }
        let kept: Set<Incarnation> = Set(past.map(\.incarnation).sorted().suffix(Self.pastMax))
        past.removeAll { !kept.contains($0.incarnation) }
    }

    // MARK: Leadership

    /// Why a record of this term and author does not count. nil if it does.
    private func refusal(term: Term, author: Incarnation) -> ControlState.Verdict? {
        guard term == self.term else { return .stale(expected: term.rawValue) }
        guard lead?.incarnation == author else {
            return .rejected("its author, incarnation \(author), does not lead term \(term)")
        }
        return nil
    }

    private mutating func lead(_ record: ClusterRecord.Lead) -> ControlState.Verdict {
        guard record.after == term, record.term == term + 1 else { return .stale(expected: record.after.rawValue) }
        guard let index = index(of: record.author) else {
            return .rejected("incarnation \(record.author) is not current")
        }
        term = record.term
        lead = registrations[index].node
        leadTarget = nil
        // The coordinator must be a member, and nobody else could admit the first one.
        registrations[index].isAdmitted = true
        return .accepted
    }

    private mutating func assign(_ assign: ClusterRecord.Assign) -> ControlState.Verdict {
        if let refusal = refusal(term: assign.term, author: assign.author) { return refusal }
        guard assign.after == generation, assign.assignment.generation == generation + 1 else {
            return .stale(expected: assign.after.rawValue)
        }
        if let flaw = assign.assignment.flaw { return .rejected(flaw) }
        guard assign.assignment.owners.count == vnodeCount else {
            return .rejected("\(assign.assignment.owners.count) vnodes have an owner, not \(vnodeCount)")
        }
        var last: Registration?
        for worker in assign.assignment.workers {
            if last?.node != worker.node { last = registration(worker.node.incarnation) }
            guard let registration = last, registration.node == worker.node, registration.isAdmitted else {
                return .rejected("\(worker.node) is not a current member")
            }
            guard (0..<registration.description.workers).contains(worker.worker) else {
                return .rejected("\(worker.node) has no worker \(worker.worker)")
            }
        }
        if let flaw = assign.assignment.taskFlaw { return .rejected(flaw) }
        assignment = assign.assignment
        driver = lead
        successor = nil
        move?.handovers += 1
        guard !assign.assignment.isHandedOver else { return .accepted }
        move = nil
        wantsRebalance = false
        return .accepted
    }

    private mutating func plan(_ plan: ClusterRecord.Plan, offset: Int64) -> ControlState.Verdict {
        if let refusal = refusal(term: plan.term, author: plan.author) { return refusal }
        guard let assignment, plan.target.generation == generation + 1 else {
            return .stale(expected: plan.target.generation.rawValue - 1)
        }
        if let flaw = plan.target.flaw { return .rejected(flaw) }
        guard plan.target.owners.count == vnodeCount else { return .rejected("it has another number of vnodes") }
        move = Move(
            number: offset, target: plan.target, reason: plan.reason,
            vnodes: AssignmentPlanner.moves(from: assignment, to: plan.target))
        wantsRebalance = false
        return .accepted
    }

    private mutating func moved(_ moved: ClusterRecord.Moved) -> ControlState.Verdict {
        guard var changed = assignment, changed.generation == moved.generation, successor == nil else {
            return .stale(expected: moved.generation.rawValue)
        }
        guard driver?.incarnation == moved.author else { return .rejected("its author does not drive the generation") }
        changed.owners = moved.owners
        if let flaw = changed.flaw ?? moved.next?.flaw { return .rejected(flaw) }
        guard moved.owners.count == vnodeCount else { return .rejected("it has another number of vnodes") }
        assignment = changed
        successor = moved.next
        move?.obstacle = moved.obstacle
        if moved.done == move?.number { move = nil }
        return .accepted
    }

    private mutating func place(_ place: ClusterRecord.Place) -> ControlState.Verdict {
        if let refusal = refusal(term: place.term, author: place.author) { return refusal }
        guard var placed = assignment, placed.generation == place.generation else {
            return .stale(expected: place.generation.rawValue)
        }
        guard placed.tasks != place.tasks else { return .rejected("the tasks run there already") }
        placed.tasks = place.tasks
        if let flaw = placed.flaw ?? placed.taskFlaw { return .rejected(flaw) }
        assignment = placed
        return .accepted
    }

    // MARK: Hash

    /// Adds everything that affects decisions, in order.
    func mix(into hash: inout StateHash) {
        hash.mix(id ?? "")
        hash.mix(term)
        hash.mix(lead?.incarnation.rawValue ?? -1)
        hash.mix(leadTarget?.incarnation.rawValue ?? -1)
        hash.mix(generation)
        hash.mix(wantsRebalance ? 1 : 0)
        for registration in registrations {
            hash.mix(registration.node.name.text)
            hash.mix(
                registration.node.incarnation.rawValue << 2 | (registration.isAdmitted ? 2 : 0)
                    | (registration.isDraining ? 1 : 0))
        }
        for node in past { hash.mix(node.incarnation.rawValue) }
    }

    func mixAssignment(into hash: inout StateHash) {
        guard let assignment else { return }
        for owner in assignment.owners { hash.mix(Int64(owner)) }
        for worker in assignment.workers { hash.mix(worker.node.incarnation.rawValue << 16 | Int64(worker.worker)) }
        for task in assignment.tasks {
            hash.mix(task.task)
            hash.mix(task.node.incarnation.rawValue)
        }
        hash.mix(assignment.start.epoch)
    }
}

/// A hash of the state that is the same in every process and build.
package struct StateHash: Hashable, Sendable {
    package private(set) var value: UInt64

    package init(_ value: UInt64 = 0) {
        self.value = value
    }

    package mutating func mix<Kind>(_ serial: Serial<Kind>) { mix(serial.rawValue) }

    package mutating func mix(_ number: Int64) {
        var next = value ^ UInt64(bitPattern: number)
        next = (next ^ next >> 30) &* 0xbf58_476d_1ce4_e5b9
        next = (next ^ next >> 27) &* 0x94d0_49bb_1331_11eb
        value = (next ^ next >> 31) &+ 0x9e37_79b9_7f4a_7c15
    }

    package mutating func mix(_ text: String) {
        mix(Int64(text.utf8.count))
        for byte in text.utf8 { mix(Int64(byte)) }
    }
}
