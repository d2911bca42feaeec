internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// A query that lacks an answer makes the call itself, and runs again. That is for trying a function, one argument at a time.
extension SQLSession {
    private static let callsMax: Int = 20

    /// - Parameter asked: the messages of the query's earlier tries.
    func ask(for error: SessionError, _ asked: inout Set<String>, among read: [RelationID], _ catalog: Catalog)
        async throws(SessionError)
    {
        let all: [Recording] = read.compactMap { catalog[$0] }.compactMap { Recording($0, catalog, platform.coordinator) }
        guard settings.asOf == nil, transaction?.pin == nil, asked.count < Self.callsMax, asked.insert(error.message).inserted,
            let own: Recording = all.first(where: { $0.question(in: error.message) != nil }),
            let question: Question = own.question(in: error.message)
        else {
            throw SessionError(
                .execution, error.code, error.message,
                hint: "A query makes up to \(Self.callsMax) calls, and none for an earlier epoch. Call it in a materialized view.")
        }
        if asked.count > 1 { await Doorbell().wait(atMost: own.spacing) }
        do {
            try await own.record([(question, .success(try await own.call([question])[0].get()))])
            seen = seen.merging(try await platform.coordinator.end(of: own.schema))
        } catch let failure as CallFailure {
            throw SessionError(.execution, .externalRoutineException, "\(own.table.name): \(failure.message)")
        } catch {
            throw SessionError(any: error)
        }
    }
}
