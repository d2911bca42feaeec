internal import CPlugin

// Adapts a plug-in's `Source` and `Sink` types to the C interface through which the node calls them. The C functions
// here convert arguments, call the Swift connector, and report its results and errors to the node.

extension PluginBuilder {
    /// Lets a ``Plugin`` list a type that is a ``Source``, a ``Sink`` or both.
    public static func buildExpression(_ type: any Connector.Type) -> [any PluginItem] {
        var items: [any PluginItem] = []
        if type is any Source.Type { items.append(ConnectorItem(type: type, kind: DATAPRISM_SOURCE)) }
        if type is any Sink.Type { items.append(ConnectorItem(type: type, kind: DATAPRISM_SINK)) }
        return items
    }
}

private typealias Reply = UnsafeMutablePointer<DataprismReply>

private struct ConnectorItem: PluginItem, Sendable {
    let type: any Connector.Type
    let kind: Int

    var definition: ItemDefinition {
        ItemDefinition(
            kind: kind, name: type.name, version: 1, help: type.help,
            methods: { UnsafeRawPointer(forever([methods])) }, context: self)
    }

    private var methods: DataprismConnector {
        let options: [DataprismOption] = type.options.map { option in
            let flags: Int =
                (option.isRequired ? DATAPRISM_OPTION_REQUIRED : 0) | (option.isSecret ? DATAPRISM_OPTION_SECRET : 0)
                | (option.isOfConnection ? DATAPRISM_OPTION_OF_CONNECTION : 0)
                | (option.changesInPlace ? DATAPRISM_OPTION_IN_PLACE : 0)
            let names: Int =
                (option.isPath ? DATAPRISM_OPTION_PATH : 0) | (option.isAddress ? DATAPRISM_OPTION_ADDRESS : 0)
            return DataprismOption(
                name: forever(option.name), help: forever(option.help), standard: option.standard.map(forever),
                flags: Int32(flags | names))
        }
        var methods: DataprismConnector = DataprismConnector()
        (methods.option_count, methods.options) = (Int32(options.count), forever(options))
        methods.open = { (ItemDefinition.of($0).context as? ConnectorItem)?.open($1, $2) }
        methods.close = { if let handle = $0 { Unmanaged<OpenConnector>.fromOpaque(handle).release() } }
        methods.list = { handle, reply in OpenConnector.with(handle, reply) { try $0.list($1) } }
        methods.read = { handle, split, position, reply in
            OpenConnector.with(handle, reply) { try $0.read(text(split) ?? "", after: text(position), $1) }
        }
        methods.acknowledge = { handle, split, position, reply in
            OpenConnector.with(handle, reply) { open, _ in
                try open.source?.acknowledge(text(split) ?? "", upTo: text(position) ?? "")
            }
        }
        methods.write = { handle, id, changes, count, reply in
            OpenConnector.with(handle, reply) { open, _ in
                try open.write(UnsafeBufferPointer(start: changes, count: Int(count)), id: text(id) ?? "")
            }
        }
        return methods
    }

    private func open(_ values: UnsafePointer<UnsafePointer<CChar>?>?, _ reply: Reply?) -> UnsafeMutableRawPointer? {
        var options: ConnectorOptions = [:]
        for (place, option) in type.options.enumerated() { options.values[option.name] = text(values?[place]) }
        do {
            let (connector, open): (any Connector, OpenConnector) = (try type.init(options: options), OpenConnector())
            if kind == DATAPRISM_SOURCE {
                open.source = connector as? any Source
            } else {
                open.sink = connector as? any Sink
            }
            return Unmanaged.passRetained(open).toOpaque()
        } catch {
            OpenConnector.fail(error, reply)
            return nil
        }
    }
}

private func text(_ characters: UnsafePointer<CChar>?) -> String? { characters.map { String(cString: $0) } }

/// A connector that the node has opened. The handle of the C interface points to this object.
private final class OpenConnector {
    var source: (any Source)?
    var sink: (any Sink)?

    static func with(_ handle: UnsafeMutableRawPointer?, _ reply: Reply?, _ body: (OpenConnector, Reply) throws -> Void)
    {
        guard let handle, let reply else { return }
        do { try body(Unmanaged.fromOpaque(handle).takeUnretainedValue(), reply) } catch { fail(error, reply) }
    }

    static func fail(_ error: any Error, _ reply: Reply?) {
        let kind: Int =
            switch error as? ConnectorError {
            case .missing: DATAPRISM_MISSING
            case .final: DATAPRISM_FINAL
            case .refused: DATAPRISM_REFUSED
            case nil: DATAPRISM_FAILED
            }
        reply?.pointee.fail(reply, Int32(kind), String(describing: error))
    }

    func list(_ reply: Reply) throws {
        for split in try source?.splits() ?? [] { reply.pointee.add(reply, Array(split.utf8), Int64(split.utf8.count)) }
    }

    func read(_ split: String, after position: String?, _ reply: Reply) throws {
        guard let batch: SourceBatch = try source?.read(split, after: position) else { return }
        guard !batch.position.utf8.contains(0) else { throw ConnectorError.final("a position has a zero byte") }
        for message in batch.messages { reply.pointee.add(reply, message, Int64(message.count)) }
        reply.pointee.advance(reply, batch.position, batch.hasEnded ? 1 : 0, Int64(batch.waiting ?? -1))
    }

    func write(_ changes: UnsafeBufferPointer<DataprismChange>, id: String) throws {
        let own: [SinkBatch.Change] = changes.map {
            SinkBatch.Change(
                key: Array(UnsafeBufferPointer(start: $0.key, count: Int($0.key_size))),
                message: Array(UnsafeBufferPointer(start: $0.message, count: Int($0.message_size))),
                isRemoval: $0.is_removal != 0)
        }
        try sink?.write(SinkBatch(id: id, changes: own))
    }
}
