internal import Actors
internal import Cluster
internal import Log
internal import Synchronization

/// Keeps queries answered while a node is down but not yet removed. A query needs that node's part of a view's rows,
/// its shards, of which another node keeps a copy. This type reads the shards from the node that owns them, and falls
/// back to the copy, on a third node or on this one, while the owner does not answer.
///
/// A read that takes long may just be large. So the copy is asked only if the read fails, or if the owner also leaves a
/// ping unanswered. A copy answers only if it has all changes that the served epoch needs.
final class FailoverReader: Sendable {
    enum Holder {
        case here(CopyStore)
        case other(NodeID)
    }

    private let owner: NodeID
    private let place: Int
    private let holder: Holder
    private let membership: ClusterContext
    /// The number of the last entry that the copy needs for the epochs that queries see here. 0 before it has begun.
    private let needed = Atomic<Int64>(0)
    /// Until this time, in nanoseconds of the monotonic clock, the owner counts as silent and reads also go to the copy
    /// at once.
    private let silentUntil = Atomic<Int64>(0)

    /// How long a read, and then a ping, may take.
    private static let timeout: Duration = .milliseconds(20)
    private static let pingInterval: Duration = .milliseconds(100)
    private static let silentTime: Int64 = 1_000_000_000

    /// - Parameter place: the owner's index among the generation's members.
    init(for owner: NodeID, place: Int, holder: Holder, _ membership: ClusterContext) {
        self.owner = owner
        self.place = place
        self.holder = holder
        self.membership = membership
    }

    /// Notes that the copy must have the entries up to `number`. Call this before queries see the epoch that needs
    /// them.
    func expect(_ number: Int64) { needed.max(number, ordering: .releasing) }

    func fetch(_ request: [UInt8], within limit: Duration) async throws(CoordinationError) -> [UInt8] {
        let answer: Result<[UInt8], CoordinationError>? = await Self.first {
            do throws(CoordinationError) {
                return .success(try await self.membership.fetchRows(request, self.owner, limit))
            } catch {
                guard error.code == .superseded, !Task.isCancelled else { return .failure(error) }
                return await self.askCopy(request, limit).map { .success($0) } ?? .failure(error)
            }
        } or: {
            guard await self.awaitSilence() else { return nil }
            return await self.askCopy(request, limit).map { .success($0) }
        }
        guard let answer else { throw CoordinationError(.superseded, "\(owner): nobody waits for the rows any more") }
        return try answer.get()
    }

    /// Returns false if the task is cancelled before the owner falls silent.
    private func awaitSilence() async -> Bool {
        if MonotonicClock.nanoseconds < silentUntil.load(ordering: .relaxed) { return true }
        let pause = AsyncSignal()
        await pause.wait(atMost: Self.timeout)
        while !Task.isCancelled {
            let isAnswered: Bool? = await Self.first {
                do throws(CoordinationError) {
                    _ = try await self.membership.fetchRows(CopyMessage.ping.encoded(), self.owner, Self.timeout)
                    return true
                } catch { return false }
            } or: {
                await AsyncSignal().wait(atMost: Self.timeout)
                return false
            }
            if isAnswered == false, !Task.isCancelled {
                silentUntil.store(MonotonicClock.nanoseconds + Self.silentTime, ordering: .relaxed)
                return true
            }
            await pause.wait(atMost: Self.pingInterval)
        }
        return false
    }

    /// Sends the request to the copy. Returns nil if the copy cannot answer.
    private func askCopy(_ request: [UInt8], _ limit: Duration) async -> [UInt8]? {
        let message: CopyMessage = .read(place: place, needed: needed.load(ordering: .acquiring), request: request)
        do throws(CoordinationError) {
            switch holder {
            case .here(let store): return try await store.answer(message)
            case .other(let node): return try await membership.fetchRows(message.encoded(), node, limit)
            }
        } catch { return nil }
    }

    /// Runs both closures, and returns the first result that is not nil. The other task is cancelled but not awaited,
    /// because it may be making a connection.
    private static func first<Value: Sendable>(
        _ one: @escaping @Sendable () async -> Value, or other: @escaping @Sendable () async -> Value?
    ) async -> Value? {
        let (results, result) = AsyncStream.makeStream(of: Value.self, bufferingPolicy: .bufferingOldest(1))
        let tasks: [Task<Void, Never>] = [
            Task { result.yield(await one()) }, Task { if let value = await other() { result.yield(value) } },
        ]
        defer { for task in tasks { task.cancel() } }
        for await value in results { return value }
        return nil
    }
}
