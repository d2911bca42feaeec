internal import Actors
internal import Dataflow
internal import Log

/// Answers reads of a view's rows, or of a view's or sink's changes, from the shards on this node. A shard is one
/// worker thread's share of a relation's rows, and keeps the rows of several recent epochs (numbered steps of the
/// pipeline). The shards are either this node's own, or replicas that it keeps in case another node fails.
///
/// ``LocalMember`` uses the reader for local callers, and ``ShardRequest``, at the end of the file, for other nodes.
/// See ``Member`` for what each method returns.
struct ShardReader: Sendable {
    let workers: Range<Int>
    /// The shards of each worker in `workers`.
    let shards: [ShardSet]
    /// The shards of view versions that a newer version has just replaced.
    var superseded: [RelationID: [ViewShard]] = [:]
    let memory: MemoryBudget

    func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var rows: [Delta] = []
        // A view that was just dropped has no shards. That must not look like a view without rows.
        var own: [ViewShard] = shards.compactMap { $0.shard(kind, of: name) }
        if kind == .views, own.isEmpty { own = superseded[name] ?? [] }
        guard kind != .views || own.count == shards.count else { throw Self.dropped(name) }
        let reservation = memory.share(.queries)
        for shard in own {
            // The rows are copied in one piece, so the memory is reserved first. A sink's changes have a budget of
            // their own.
            if kind != .sinks, !reservation.set(reservation.bytes + (await shard.size.bytes)) {
                throw Self.tooLarge(name, reservation.queryError)
            }
            guard let found = await kind == .sinks ? shard.untaken(upTo: epoch) : shard.rows(asOf: epoch) else {
                throw await Self.missing(name, epoch, in: [shard])
            }
            rows += found
        }
        return rows
    }

    func rows(of view: RelationID, asOf epoch: Epoch, key: RowsRequest.Key) async throws(CoordinationError) -> [Delta] {
        guard workers.contains(key.worker),
            let shard = shards[key.worker - workers.lowerBound].shard(.views, of: view)
        else {
            throw Self.dropped(view)
        }
        guard let rows = await shard.rows(asOf: epoch, key: key.values, types: key.types) else {
            throw await Self.missing(view, epoch, in: [shard])
        }
        return rows
    }

    private static func tooLarge(_ name: RelationID, _ error: QueryError) -> CoordinationError {
        CoordinationError(.tooLarge, "the rows of \"\(name.label)\" cannot be read: \(error.message)")
    }

    func changes(
        of sink: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var changes: [Delta] = []
        for shard in shards.compactMap({ $0.shard(.sinks, of: sink) }) {
            guard let found = await shard.take(after: epoch, upTo: end) else {
                throw CoordinationError(.superseded, "epoch \(end) of sink \"\(sink.label)\" is no longer kept")
            }
            changes += found
        }
        return changes
    }

    func changes(
        ofView view: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var changes: [Delta] = []
        for set in shards {
            guard let shard: ViewShard = set.shard(.views, of: view) else { throw Self.dropped(view) }
            guard let found: [Delta] = await shard.changes(after: epoch, upTo: end) else {
                throw await Self.missing(view, epoch, in: [shard])
            }
            changes += found
        }
        return changes
    }

    func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows {
        let found = shards.compactMap { $0.shard(kind, of: name) }
        guard kind != .views || found.count == shards.count else { throw Self.dropped(name) }
        var parts: [Result<[Delta]?, QueryError>] = []
        // The memory stays reserved until all shards have answered.
        let reservations = found.map { _ in memory.share(.queries) }
        defer { for reservation in reservations { reservation.set(0) } }
        if found.count == 1 {
            parts = [await found[0].found(asOf: epoch, fragment, reservations[0])]
        } else {
            await withTaskGroup(of: Result<[Delta]?, QueryError>.self) { group in
                for (shard, reservation) in zip(found, reservations) {
                    group.addTask { await shard.found(asOf: epoch, fragment, reservation) }
                }
                for await part in group { parts.append(part) }
            }
        }
        var rows: [Delta] = []
        for part in parts {
            switch part {
            case .success(let made?): rows += made
            case .success(nil): throw await Self.missing(name, epoch, in: found)
            case .failure(let error): return .failure(error)
            }
        }
        return .success(rows)
    }

    private static func dropped(_ name: RelationID) -> CoordinationError {
        CoordinationError(.superseded, "view \(name.label) is no longer here")
    }

    /// Why shards do not have the rows of an epoch.
    private static func missing(_ name: RelationID, _ epoch: Epoch, in shards: [ViewShard]) async -> CoordinationError {
        for shard in shards where await shard.isReleased {
            return CoordinationError(
                .notReady, "the last rows of \"\(name.label)\" were evicted to free memory for other views")
        }
        return CoordinationError(.superseded, "epoch \(epoch) of \(name.label) is no longer kept")
    }
}

extension ViewShard {
    /// The fragment's result for the shard's rows, or the query's error. nil if the epoch was forgotten.
    fileprivate nonisolated func found(
        asOf epoch: Epoch, _ fragment: QueryFragment, _ reservation: MemoryBudget.Share
    ) async -> Result<[Delta]?, QueryError> {
        do throws(QueryError) {
            return .success(try await rows(asOf: epoch, fragment, in: reservation))
        } catch {
            return .failure(error)
        }
    }
}

/// Another node's request for rows.
enum ShardRequest: Sendable {
    case program(ProgramRequest)
    case fragment(FragmentRequest)
    case rows(RowsRequest)

    init(_ bytes: [UInt8]) throws(CoordinationError) {
        if let request = ProgramRequest.decode(bytes) {
            self = .program(request)
        } else if let request = FragmentRequest(bytes) {
            self = .fragment(request)
        } else {
            self = .rows(try RowsRequest(bytes))
        }
    }

    var subject: (generation: Generation, relation: RelationID) {
        switch self {
        case .program(let request): (request.generation, request.read.relation)
        case .fragment(let request): (request.generation, request.name)
        case .rows(let request): (request.generation, request.name)
        }
    }

    /// Returns the encoded answer. This runs outside the node's actor, which must stay free to answer gossip.
    @concurrent func answer(by reader: ShardReader) async throws(CoordinationError) -> [UInt8] {
        switch self {
        case .program(let request): return await request.answer(by: reader)
        case .fragment(let request):
            return FragmentAnswer.encode(
                try await reader.rows(request.shards, of: request.name, asOf: request.epoch, through: request.fragment))
        case .rows(let request):
            var bytes: [UInt8] = []
            for delta in try await Self.rows(for: request, reader) { DeltaCodec.encode(delta, to: &bytes) }
            return bytes
        }
    }

    private static func rows(for request: RowsRequest, _ reader: ShardReader) async throws(CoordinationError) -> [Delta]
    {
        if let key = request.key { return try await reader.rows(of: request.name, asOf: request.epoch, key: key) }
        guard let after: Epoch = request.after else {
            return try await reader.rows(request.kind, of: request.name, asOf: request.epoch)
        }
        if request.kind == .views {
            return try await reader.changes(ofView: request.name, after: after, upTo: request.epoch)
        }
        return try await reader.changes(of: request.name, after: after, upTo: request.epoch)
    }
}
