internal import Cluster
internal import Coordination
internal import Log

/// The control log's rules once more, written from the design alone: which records count. Every node's verdict is held against it.
struct ReferenceFold {
    struct Registration {
        var incarnation: Int64
        var directory: String
        var nonce: String
        var isAdmitted = false
        var isDraining = false
    }

    private(set) var registrations: [String: Registration] = [:]
    private(set) var newest: [String: Int64] = [:]
    private(set) var hasID = false
    private(set) var term: Term = 0
    private(set) var lead: Int64 = -1
    private(set) var generation: Generation = 0
    private(set) var assignment: Assignment?
    private(set) var catalogVersion: Int64 = -1
    /// Who drives the generation, until it has paused.
    private var driver: Incarnation?
    /// Those that are kept.
    private var snapshots: [(run: String, epoch: Epoch, term: Term)] = []

    func registration(_ incarnation: Incarnation) -> Registration? {
        registrations.values.first { $0.incarnation == incarnation.rawValue }
    }

    func name(_ incarnation: Incarnation) -> String? {
        registrations.first { $0.value.incarnation == incarnation.rawValue }?.key
    }

    /// Whether the record counts; then it has been folded.
    mutating func fold(_ record: ClusterRecord, offset: Int64) -> Bool {
        if let author = record.author, registration(author) == nil { return false }
        switch record {
        case .found:
            guard !hasID else { return false }
            hasID = true
            return true
        case .join(let join):
            let name = join.name.text
            if let registration = registrations[name],
                registration.nonce == join.nonce || registration.directory != join.directory
            {
                return false
            }
            guard (join.after?.rawValue ?? -1) == (newest[name] ?? -1) else { return false }
            registrations[name] = Registration(incarnation: offset, directory: join.directory, nonce: join.nonce)
            newest[name] = offset
            return true
        case .admit(let admit):
            guard admit.term == term, admit.author.rawValue == lead, let name = name(admit.incarnation),
                registrations[name]?.isAdmitted == false
            else { return false }
            registrations[name]?.isAdmitted = true
            return true
        case .leave(let leave): return end(leave.author)
        case .remove(let remove):
            if let term = remove.term, term != self.term || remove.author.rawValue != lead { return false }
            return end(remove.incarnation)
        case .lead(let record):
            guard record.term == term + 1, record.after == term, let name = name(record.author) else { return false }
            term += 1
            lead = record.author.rawValue
            registrations[name]?.isAdmitted = true
            return true
        case .assign(let assign):
            guard assign.term == term, assign.author.rawValue == lead, assign.after == generation,
                assign.assignment.generation == generation + 1,
                assign.assignment.workers.allSatisfy({ registration($0.node.incarnation)?.isAdmitted == true })
            else { return false }
            generation += 1
            assignment = assign.assignment
            driver = assign.author
            return true
        case .place(let place):
            guard place.term == term, place.author.rawValue == lead, place.generation == generation,
                let known = assignment, known.tasks != place.tasks,
                place.tasks.allSatisfy({ task in known.workers.contains { $0.node == task.node } }),
                zip(place.tasks, place.tasks.dropFirst()).allSatisfy({ $0.task < $1.task })
            else { return false }
            assignment?.tasks = place.tasks
            return true
        case .drain(let drain):
            guard let name = name(drain.incarnation), registrations[name]?.isDraining != drain.isDraining else {
                return false
            }
            registrations[name]?.isDraining = drain.isDraining
            return true
        case .moveLead(let move): return registration(move.to) != nil
        case .rebalance: return true
        case .plan(let plan):
            return plan.term == term && plan.author.rawValue == lead && generation > 0
                && plan.target.generation == generation + 1
        case .moved(let moved):
            guard moved.generation == generation, moved.author == driver else { return false }
            if moved.next != nil { driver = nil }
            return true
        }
    }

    /// Whether a change of the catalog counts: one that was decided at the newest version fits.
    mutating func change(after version: Int64, by author: Incarnation?, offset: Int64) -> Bool {
        let isKnown = if let author { registration(author) != nil } else { newest.isEmpty }
        guard isKnown, version == catalogVersion else { return false }
        catalogVersion = offset
        return true
    }

    /// Records were deleted: changes that were decided before no longer count.
    mutating func trimmed(offset: Int64) { catalogVersion = offset }

    /// Whether a snapshot counts: it is the newest, and the one that it adds to is kept.
    mutating func snapshot(_ record: ControlRecord.Snapshot) -> Bool {
        guard let author = record.author, registration(author) != nil, let made = record.made,
            record.gone.allSatisfy({ epoch in snapshots.contains { $0.epoch == epoch } })
        else { return false }
        if let last = snapshots.last, made.epoch <= last.epoch || made.term < last.term { return false }
        if made.files.count > 1,
            !snapshots.contains(where: {
                [made.run, made.earlier?.first?.name].contains($0.run) && $0.epoch == made.files[1]
            })
        {
            return false
        }
        snapshots.append((made.run, made.epoch, made.term))
        snapshots.removeAll { record.gone.contains($0.epoch) }
        return true
    }

    private mutating func end(_ incarnation: Incarnation) -> Bool {
        guard let name = name(incarnation) else { return false }
        registrations[name] = nil
        return true
    }
}
