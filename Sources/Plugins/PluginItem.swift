internal import Actors
internal import CPlugin
internal import Dataflow

/// An item of a loaded plug-in.
// SAFETY: the interface says that an item never changes, and that many threads may call it at once.
/// One thing that a loaded plug-in provides, such as a function, a processor, a source or a sink.
struct PluginItem: @unchecked Sendable {
    /// The item in its shared library. It is nil for an item in Python.
    let pointer: UnsafePointer<DataprismItem>?
    let signature: PluginSignature
    /// The processes that run it, and its number there. nil in such a process.
    let pool: HostPool?
    let number: Int
    /// Whether an aggregate has these methods.
    let adds: Bool
    let removes: Bool
    /// A digest of the item's code, if it is written in Python.
    var digest: Int?
    /// How many seconds a call may go without progress.
    var timeout: Double = .infinity

    /// nil if the call must go to another process. A library runs in the node only for views, whose traps are dealt with.
    var local: UnsafePointer<DataprismItem>? { pool == nil || ExternalWork.isForView ? pointer : nil }

    /// Calls it in another process. If that gives no answer, the views that need it are suspended: a dead letter would
    /// depend on luck.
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
