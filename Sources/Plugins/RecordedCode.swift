internal import Actors
internal import Dataflow

/// Calls a plug-in's recorded function: a function that is not pure, and whose answers are therefore stored in the log.
struct RecordedCode: FunctionClient {
    let routine: PluginRoutine

    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>] {
        let count: Int = arguments[0].count
        let outcome: Result<PluginRoutine.Answer, RowFailure>
        do throws(ConnectorError) {
            outcome = try await DedicatedThread().run { () throws(ConnectorError) in
                LongWork.run(until: { Task.isCancelled }) {
                    Result { () throws(RowFailure) in
                        try routine.settled(routine.call(arguments.map { ArrowInput($0) }, count: count), 0..<count)
                    }
                }
            }
        } catch {
            throw CallFailure(.passing, error.message)
        }
        let answer: PluginRoutine.Answer = try outcome.mapError { Self.failure($0.code, $0.message, wait: nil) }.get()
        var all: [Result<Datum, CallFailure>] = (0..<count).map { .success(answer.columns[0].datum(at: $0)) }
        for error in answer.errors {
            all[error.row] = .failure(Self.failure(error.code, error.message, wait: answer.wait))
        }
        return all
    }

    /// A Python error may have the code 38 followed by an HTTP status, such as 38429. Other errors count as temporary.
    private static func failure(_ code: SQLState, _ message: String, wait: Duration?) -> CallFailure {
        guard let status = Int(code.text).map({ $0 - 38_000 }), (300...599).contains(status) else {
            return CallFailure(.passing, message)
        }
        return CallFailure(status: status, message, wait: wait)
    }
}
