internal import Actors
internal import Dataflow

/// Code of a plug-in that is not pure.
struct RecordedCode: Answerer {
    let routine: PluginRoutine

    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>] {
        let count: Int = arguments[0].count
        do throws(ConnectorError) {
            return try await OwnThread().run { () throws(ConnectorError) in
                let outcome: Result<PluginRoutine.Answer, RowFailure> = LongWork.run(until: { Task.isCancelled }) {
                    Result { () throws(RowFailure) in
                        try routine.settled(routine.call(arguments.map { ArrowInput($0) }, count: count), 0..<count)
                    }
                }
                let answer: PluginRoutine.Answer = try outcome.mapError { ConnectorError($0.message) }.get()
                var all: [Result<Datum, CallFailure>] = (0..<count).map { .success(answer.columns[0].datum(at: $0)) }
                for error in answer.errors { all[error.row] = .failure(CallFailure(.passing, error.message)) }
                return all
            }
        } catch {
            throw CallFailure(.passing, error.message)
        }
    }
}
