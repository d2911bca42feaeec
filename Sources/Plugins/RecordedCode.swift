internal import Actors
internal import Dataflow

/// A user's function may call a model or a web service, and so give another answer each time. Dataprism stores the
/// answers of such a *recorded function* in the log, so that a view gets the same answers when it is computed again.
///
/// This type makes the actual call for a recorded function that is written as a plug-in. It runs the code on its own
/// thread, and returns a value or a failure for each row. The kind of failure tells the caller whether to try again.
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
