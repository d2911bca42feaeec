internal import Coordination
package import Dataflow

// Some changes run as long *jobs*: deploying changed SQL (a release), correcting a table's records (an amendment), or
// computing a view again from the log (a replay). These are the errors with which a request for such a job is refused:
// because it is not possible now, because another job is changing the same relations, or because another change came
// first.

extension SessionError {
    package static func refusal(_ message: String, hint: String? = nil) -> SessionError {
        SessionError(.node(.notWritable), .objectNotInPrerequisiteState, message, hint: hint)
    }

    package static func busy(with job: JobRecord) -> SessionError {
        let head: JobRecord.Head = job.head
        return SessionError(
            .node(.notWritable), .objectInUse,
            "release \(head.number) (\(head.source)) of \"\(head.begun.user)\" is \(job.state) since "
                + TextFormat.string(.timestamptz(head.begun.time / 1_000_000 * 1_000_000)),
            hint: "It changes the same relations. Wait for it"
                + (job.release?.isOpen == true ? ", or end it with SWITCH RELEASE or DISCARD RELEASE." : "."))
    }

    package static func changedMeanwhile(_ what: String) -> SessionError {
        SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access: \(what) was changed meanwhile",
            hint: "Run the statement again.")
    }
}
