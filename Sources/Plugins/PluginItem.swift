internal import Actors
internal import CPlugin
internal import Dataflow

/// A plug-in is a user's shared library or Python file that extends Dataprism. An *item* is one thing that it provides,
/// such as a function, a source or a sink. This type holds the item's signature, and decides where a call runs: inside
/// the node, or in a child process (a *host*) whose crash cannot harm the node.
// SAFETY: the interface says that an item never changes, and that many threads may call it at once.
struct PluginItem: @unchecked Sendable {
    /// The item in its shared library. It is nil for an item in Python.
    let pointer: UnsafePointer<DataprismItem>?
    let signature: PluginSignature
    /// The host processes that run the item, which know it by `number`. Inside a host process, this is nil.
    let pool: HostPool?
    let number: Int
    /// Whether an aggregate has the methods `add` and `remove`.
    let adds: Bool
    let removes: Bool
    /// A digest of the item's code, if it is written in Python.
    var digest: Int?
    /// How many seconds a call may go without progress.
    var timeout: Double = .infinity

    /// The item to call in this process, or nil if the call must go to a host process. A library runs inside the node
    /// only for views, because the node deals with crashes of views.
    var local: UnsafePointer<DataprismItem>? { pool == nil || ExternalWork.isForView ? pointer : nil }

    /// Calls the item in a host process. If the process gives no answer, the views that need the item are suspended.
    /// Setting the row aside as failed would be wrong, because that would depend on luck and not on the row.
    func ask<Answer>(_ message: HostMessage, _ read: (inout HostReader, HostNote) throws(RowFailure) -> Answer)
        throws(RowFailure) -> Answer
    {
        guard let pool else { preconditionFailure("a host runs its items itself") }
        do throws(RowFailure) {
            var answer: HostReader = try pool.call(message, limit: timeout, isOnce: signature.kind == .recorded)
            let note: HostNote = try answer.note(HostNote.self) ?? HostNote()
            if answer.isAtEnd, let whole: RowError = note.failures?.first?.error {
                throw RowFailure(whole.code, whole.message)
            }
            return try read(&answer, note)
        } catch {
            if error.isOfHost, error.code != .queryCanceled {
                ExternalWork.fail("\(signature.title): \(error.message)")
            }
            throw error
        }
    }
}
