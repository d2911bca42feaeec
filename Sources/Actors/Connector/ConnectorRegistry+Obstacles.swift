internal import Dataflow
internal import Synchronization

/// The connector that knows which files statements may use.
package protocol FileGuard: ConnectorKind {
    /// Why no statement may use a file or a folder, whether or not it exists. nil if it may be used.
    func refusal(ofPath path: String, isSecret: Bool) -> String?
}

/// What keeps a new source or sink from ever running, as far as a node can tell before it creates them.
extension ConnectorRegistry {
    /// How long a statement waits for the target of a new sink. The sink itself looks again before it writes.
    private static let targetPatience: Duration = .seconds(3)

    /// Why the options of a source or a sink name a file that no statement may use. nil if they name none.
    package func refusedFile(of connector: String, _ options: [String: String]) -> String? {
        guard let known: ConnectorDescription = description(of: connector),
            let files = kinds.lazy.compactMap({ $0 as? any FileGuard }).first
        else { return nil }
        for option in (known.source?.allOptions ?? []) + (known.sink?.options ?? []) + known.connection {
            guard let value: String = option.key.flatMap({ options[$0] }) else { continue }
            let file: String? = value.hasPrefix("file:") ? String(value.dropFirst("file:".count)) : nil
            let reason: String? =
                switch option.type {
                case .path: files.refusal(ofPath: value, isSecret: false)
                case .textOrFile: file.flatMap { files.refusal(ofPath: $0, isSecret: false) }
                case .secret: file.flatMap { files.refusal(ofPath: $0, isSecret: true) }
                default: nil
                }
            if let reason { return reason }
        }
        return nil
    }

    /// Why a sink that has written nothing yet may not write to its target. nil if it may.
    ///
    /// - Throws: if the target cannot be asked, or does not answer at once.
    package func refusedTarget(of sink: SinkDefinition) async throws(ConnectorError) -> String? {
        guard sink.options[ConnectorOption.takeOver.name] != "true" else { return nil }
        let target: any SinkTarget
        do throws(OptionError) { target = try self.target(sink) } catch { throw ConnectorError("\(error)") }
        // A client library may block in spite of a cancellation, so nothing waits for the end of this task.
        let answer = Answer()
        let asking = Task {
            let result: Result<String?, ConnectorError>
            do throws(ConnectorError) { result = .success(try await target.foreignData()) } catch {
                result = .failure(error)
            }
            answer.result.withLock { $0 = result }
            answer.bell.ring()
        }
        defer { asking.cancel() }
        await answer.bell.wait(atMost: Self.targetPatience)
        guard let result = answer.result.withLock({ $0 }) else {
            throw ConnectorError("the target has not answered within \(Self.targetPatience)")
        }
        return try result.get().map(SinkTask.refusal(ofForeignData:))
    }

    private final class Answer: Sendable {
        let result = Mutex<Result<String?, ConnectorError>?>(nil)
        let bell = Doorbell()
    }
}
