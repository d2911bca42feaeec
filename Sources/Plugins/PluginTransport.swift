internal import Actors
internal import CPlugin
internal import Connectors
internal import Dataflow
internal import Reading

/// The bridge to the C interface of a source or sink that a user has written as a plug-in. When the plug-in is loaded,
/// this type checks that it has the required methods, and turns the options that it declares into options for SQL's
/// `WITH (…)`. ``PluginLink``, below, opens one instance and wraps its C calls for ``PluginSource`` and ``PluginSink``.
// SAFETY: an item and its methods never change, and `open` may be called on any thread.
struct PluginTransport: ConnectorMaker, @unchecked Sendable {
    let signature: PluginSignature
    let item: UnsafePointer<DataprismItem>
    let methods: DataprismConnector
    /// The connector's options, in the order in which `open` takes their values.
    private(set) var options: [(option: ConnectorOption, isOfConnection: Bool)] = []

    /// - Throws: what is wrong with the item.
    init(_ item: UnsafePointer<DataprismItem>, _ signature: PluginSignature) throws(PluginFailure) {
        guard let methods: DataprismConnector = item.pointee.methods?.load(as: DataprismConnector.self),
            methods.open != nil, methods.close != nil, methods.option_count >= 0,
            methods.option_count == 0 || methods.options != nil,
            signature.kind == .sink ? methods.write != nil : methods.list != nil && methods.read != nil
        else { throw PluginFailure("it lacks some of the methods of a \(signature.kind.rawValue)") }
        (self.signature, self.item, self.methods) = (signature, item, methods)
        let builtIn: ConnectorRegistry = .standard()
        if let known: any ConnectorKind = builtIn.kind(named: signature.name), !(known is PluginConnector) {
            throw PluginFailure("Dataprism has a connector of this name")
        }
        let common: ConnectorDescription = PluginConnector.description([self])
            .with(builtIn.formats.all.map(\.description))
        var taken: Set<String> = Set((common.source?.allOptions ?? common.sink?.options ?? []).map(\.name))
        taken.formUnion(["connector", "connection"])
        for own in UnsafeBufferPointer(start: methods.options, count: Int(methods.option_count)) {
            let name: String = own.name.map { String(cString: $0) } ?? ""
            guard !name.isEmpty, name.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789_".contains) else {
                throw PluginFailure("the name of its option \"\(name)\" may have only lower-case letters, digits and _")
            }
            guard taken.insert(name).inserted else { throw PluginFailure("there is already an option \"\(name)\"") }
            let flags: Int = Int(own.flags)
            let isSecret: Bool = flags & DATAPRISM_OPTION_SECRET != 0
            let example: String = "\(name) = '\(isSecret ? "file:PATH" : "…")'"
            let isPath: Bool = flags & DATAPRISM_OPTION_PATH != 0
            let isAddress: Bool = flags & DATAPRISM_OPTION_ADDRESS != 0
            guard [isSecret, isPath, isAddress].count(where: { $0 }) <= 1 else {
                throw PluginFailure("its option \"\(name)\" can be only one of a secret, a path and an address")
            }
            let option: ConnectorOption = ConnectorOption(
                name, isSecret ? .secret : isPath ? .path : isAddress ? .address : .text,
                own.help.map { String(cString: $0) } ?? "",
                standard: own.standard.map { String(cString: $0) },
                example: flags & DATAPRISM_OPTION_REQUIRED != 0 ? example : nil)
            let isInPlace: Bool = flags & DATAPRISM_OPTION_IN_PLACE != 0
            options.append((isInPlace ? option.inPlace : option, flags & DATAPRISM_OPTION_OF_CONNECTION != 0))
        }
    }

    /// The newest source and the newest sink of a name form one connector. Only the first of the two returns the
    /// connector.
    func connector(secrets: Secrets) -> (any ConnectorKind)? {
        let parts: [PluginTransport] = [PluginSignature.Kind.source, .sink].compactMap {
            PluginRegistry.candidates(named: signature.name, kind: $0).first?.body as? PluginTransport
        }
        return parts.first?.item == item ? PluginConnector(parts, secrets: secrets) : nil
    }
}

/// An open source or sink. Only one thread may use it, and that thread may block.
final class PluginLink {
    /// Collects what the plug-in reports through its callbacks during a call.
    final class Reply {
        fileprivate var failure: Failure?
        /// Splits, or messages.
        var added: [[UInt8]] = []
        var position: String?
        var hasEnded: Bool = false
        var waiting: Int64?
    }

    struct Failure: Error {
        var error: ConnectorError
        /// Whether the target has refused the batch because of one of its changes.
        var isRefusal: Bool = false
    }

    private let methods: DataprismConnector
    private let handle: UnsafeMutableRawPointer?

    init(_ transport: PluginTransport, _ options: OptionValues, _ secrets: Secrets) throws(ConnectorError) {
        var values: [[CChar]?] = []
        for (option, _) in transport.options {
            var value: String? = options.text(option.name)
            if case .secret = option.type, let place: String = value { value = try secrets.value(place) }
            values.append(value.map { Array($0.utf8CString) })
        }
        let copies: [UnsafePointer<CChar>?] = values.map { value in
            guard let value else { return nil }
            let copy: UnsafeMutablePointer<CChar> = .allocate(capacity: value.count)
            copy.initialize(from: value, count: value.count)
            return UnsafePointer(copy)
        }
        defer { for copy in copies { copy?.deallocate() } }
        var opened: UnsafeMutableRawPointer?
        try Self.call { opened = transport.methods.open(transport.item, copies, $0) }
        (methods, handle) = (transport.methods, opened)
    }

    deinit { methods.close(handle) }

    func splits() throws(ConnectorError) -> [String] {
        Set(try Self.call { methods.list(handle, $0) }.added.map { String(decoding: $0, as: UTF8.self) }).sorted()
    }

    func read(_ split: String, after position: String?) throws(ConnectorError) -> Reply {
        let reply: Reply = try Self.call { reply in
            guard let position else { return methods.read(handle, split, nil, reply) }
            methods.read(handle, split, position, reply)
        }
        guard reply.added.isEmpty || reply.position != nil && reply.position != position else {
            throw ConnectorError("the plug-in gave messages of \"\(split)\" without a new position", isFinal: true)
        }
        return reply
    }

    func acknowledge(_ split: String, upTo position: String) throws(ConnectorError) {
        try Self.call { methods.acknowledge?(handle, split, position, $0) }
    }

    /// Writes the changes. Returns the failure, or nil if the target has them.
    func write(_ changes: [DataprismChange], id: String) -> Failure? {
        Self.reply { methods.write(handle, id, changes, Int64(changes.count), $0) }.failure
    }

    @discardableResult
    private static func call(_ body: (UnsafeMutablePointer<DataprismReply>) -> Void) throws(ConnectorError) -> Reply {
        let reply: Reply = reply(body)
        if let failure: Failure = reply.failure { throw failure.error }
        return reply
    }

    private static func reply(_ body: (UnsafeMutablePointer<DataprismReply>) -> Void) -> Reply {
        let reply: Reply = Reply()
        var table: DataprismReply = DataprismReply()
        table.node = Unmanaged.passUnretained(reply).toOpaque()
        table.fail = { table, kind, message in
            let error: ConnectorError = ConnectorError(
                message.map { String(cString: $0) } ?? "the plug-in has failed", isFinal: kind == DATAPRISM_FINAL,
                isMissing: kind == DATAPRISM_MISSING)
            Reply.of(table)?.failure = Failure(error: error, isRefusal: kind == DATAPRISM_REFUSED)
        }
        table.add = { table, bytes, size in
            Reply.of(table)?.added.append(
                Array(UnsafeRawBufferPointer(start: bytes, count: bytes == nil ? 0 : Int(size))))
        }
        table.advance = { table, position, hasEnded, waiting in
            guard let reply: Reply = Reply.of(table) else { return }
            reply.position = position.map { String(cString: $0) }
            (reply.hasEnded, reply.waiting) = (hasEnded != 0, waiting < 0 ? nil : waiting)
        }
        body(&table)
        return reply
    }
}

extension PluginLink.Reply {
    fileprivate static func of(_ table: UnsafeMutablePointer<DataprismReply>?) -> PluginLink.Reply? {
        table.map { Unmanaged.fromOpaque($0.pointee.node).takeUnretainedValue() }
    }
}
