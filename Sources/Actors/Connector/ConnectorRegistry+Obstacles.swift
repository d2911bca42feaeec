internal import Dataflow
internal import Synchronization

// Finds out, before a source or a sink is created, whether it names a forbidden file, or a target whose data it could
// overwrite. The statement is then refused, instead of creating a connector that could never run.

/// The connector that knows which files statements may use.
package protocol FileGuard: ConnectorKind {
    /// Why no statement may use a file or a folder, whether or not it exists. nil if it may be used.
    func refusal(ofPath path: String, isSecret: Bool) -> String?
}

extension ConnectorRegistry {
    /// How long a statement waits for the target of a new sink. The sink checks the target again before it writes.
    private static let targetTimeout: Duration = .seconds(3)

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
                case .path where !SourceHistory.namesBucket(option, value):
                    files.refusal(ofPath: value, isSecret: false)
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
        let found: String? = try await askTarget(of: sink) { target async throws(ConnectorError) in
            try await target.foreignData()
        }
        return found.map(SinkTask.refusal(ofForeignData:))
    }

    /// Why a new sink may not write to a target that another sink has too, even if the target is still empty. nil if it
    /// may.
    ///
    /// - Parameter sinks: the catalog's sinks, and those being created. A name that the client may not see is nil.
    package func refusedSharing(by sink: SinkDefinition, among sinks: [(name: String?, sink: SinkDefinition)]) async
        -> String?
    {
        guard sink.options[ConnectorOption.takeOver.name] == "false", let place: [String?] = place(of: sink),
            let other = sinks.first(where: { other in
                other.sink.relation != sink.relation && other.sink.connector == sink.connector
                    && self.place(of: other.sink) == place
            })
        else { return nil }
        do throws(ConnectorError) {
            let replaces: Bool = try await askTarget(of: sink) { target async throws(ConnectorError) in
                try await target.replacesRows()
            }
            guard replaces else { return nil }
        } catch {
            // A target that does not answer is assumed to replace rows.
        }
        return
            "\(other.name.map { "sink \"\($0)\"" } ?? "another sink") has the same target, and the two could overwrite or delete "
            + "each other's rows. Name another target. If their keys never meet, create the sink with take_over = true"
    }

    /// The values that identify a sink's target among those of its connector. nil if its messages never replace
    /// anything.
    private func place(of sink: SinkDefinition) -> [String?]? {
        guard sink.connector != "mqtt" || sink.retainsMessages, let known = description(of: sink.connector) else {
            return nil
        }
        let server: [String?] = ["brokers", "url", "host", "port", "database"].map { name in
            sink.options[name] ?? known.connection.first { $0.name == name }?.standard
        }
        // Templates that differ only in the names of their columns can give the same keys.
        func form(_ template: String) -> String { template.replacing(/\{[^{}]*\}/, with: "{}") }
        guard sink.connector != "redis" else {
            let key: String = sink.options["key"].map(form) ?? sink.key.map { _ in "{}" }.joined(separator: ":")
            return server + [(sink.options["prefix"] ?? "") + key]
        }
        let name: String? = sink.options["table"] ?? sink.options["index"] ?? sink.options["topic"].map(form)
        return name.map { server + [sink.connector == "postgres" ? String($0.trimmingPrefix("public.")) : $0] }
    }

    private func askTarget<Value: Sendable>(
        of sink: SinkDefinition, _ question: @escaping @Sendable (any SinkTarget) async throws(ConnectorError) -> Value
    ) async throws(ConnectorError) -> Value {
        let target: any SinkTarget
        do throws(OptionError) { target = try self.target(sink) } catch { throw ConnectorError("\(error)") }
        // A client library may block in spite of a cancellation, so nothing waits for the end of this task.
        let answer = Answer<Value>()
        let asking = Task {
            let result: Result<Value, ConnectorError>
            do throws(ConnectorError) { result = .success(try await question(target)) } catch {
                result = .failure(error)
            }
            answer.result.withLock { $0 = result }
            answer.signal.notify()
        }
        defer { asking.cancel() }
        await answer.signal.wait(atMost: Self.targetTimeout)
        guard let result = answer.result.withLock({ $0 }) else {
            throw ConnectorError("the target has not answered within \(Self.targetTimeout)")
        }
        return try result.get()
    }

    private final class Answer<Value: Sendable>: Sendable {
        let result = Mutex<Result<Value, ConnectorError>?>(nil)
        let signal = AsyncSignal()
    }
}
