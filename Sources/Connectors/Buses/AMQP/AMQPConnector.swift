internal import Actors
internal import CRabbitMQ
internal import Dataflow

/// The connector `amqp`, with which a user's table reads queues of an AMQP 0-9-1 broker such as RabbitMQ, and a sink
/// publishes its changes to an exchange.
///
/// This type declares and checks the options. `AMQPBus`, below, decides which queues are read. For a source that names
/// an exchange instead of queues, it also creates, binds and deletes a queue of the source's own. ``AMQPConsumer`` and
/// ``AMQPPublisher`` move the messages.
struct AMQPConnector: BusConnector {
    let outbound: OutboundAccess

    static let routeOption: String = "routing_key"
    static let levelMark = UInt8(ascii: ".")
    private static let parts: [BusPart] = [.routingKey, .headers, .time]

    let description: ConnectorDescription = ConnectorDescription(
        name: "amqp",
        source: .init(
            help: "Takes the messages of [AMQP queues](buses.md#amqp), such as RabbitMQ's.",
            options: [
                ConnectorOption("queue", .text, "Existing queues, separated by commas."),
                ConnectorOption(
                    "exchange", .text, "Instead: an exchange, to which the source binds a queue of its own."),
                ConnectorOption(
                    "routing_key", .text, "The keys of these bindings, separated by commas.", standard: "#"),
                ConnectorOption(
                    "queue_type", .oneOf(["classic", "quorum"]), "The type of that queue.", standard: "classic"),
            ] + BusSource.options(parts, idHeader: "message_id"),
            columnOptions: parts.map(\.name), complete: complete, check: BusPart.check,
            notice: { BusSource.notice($0, inputs: max(1, BusSource.list($0.options["queue"]).count)) }),
        sink: sink(
            "Publishes each change as a persistent [AMQP message](buses.md#sinks), at least once.",
            options: [
                ConnectorOption("exchange", .text, "The exchange. Without it, the routing key is a queue's name."),
                ConnectorOption(
                    "routing_key", .text, "The routing key. `{name}` stands for a column's value.",
                    example: "routing_key = 'orders.{region}'"),
                ConnectorOption(
                    "mandatory", .boolean, "Whether a message that no queue gets counts as refused.", standard: "true"),
            ], notice: "after a failure, a message may be sent twice. It then has the same message_id"),
        connection: BrokerAccess.options(port: 5672, tlsPort: 5671) + [
            ConnectorOption("vhost", .text, "The virtual host.", standard: "/")
        ])

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        try BusSource.check(options)
        guard BusSource.list(options["queue"]).isEmpty != (options["exchange"] == nil) else {
            throw OptionProblem(
                "the source needs either the option \"queue\" or the option \"exchange\"", hint: "queue = 'payments'")
        }
        for name in ["routing_key", "queue_type"] where options[name] != nil && options["exchange"] == nil {
            throw OptionProblem("option \"\(name)\" needs the option \"exchange\"", option: name)
        }
        for name in ["queue", "exchange", "routing_key"]
        where BusSource.list(options[name]).contains(where: { $0.utf8.count > 255 }) {
            throw OptionProblem("option \"\(name)\" has a name of more than 255 bytes", option: name)
        }
    }

    func access(_ options: OptionValues) throws(OptionError) -> BrokerAccess {
        try BrokerAccess(options, outbound, port: 5672, tlsPort: 5671)
    }

    func bus(_ table: TableSchema, _ access: BrokerAccess) -> any Bus {
        AMQPBus(access: access, hasIDs: BusSource.hasIDs(table.options))
    }

    func publisher(_ access: BrokerAccess, format: FormatDescription) throws(ConnectorError) -> any BusPublisher {
        try AMQPPublisher(access, mediaType: format.name == "json" ? "application/json" : format.output?.mediaType)
    }
}

/// The ``Bus`` for AMQP. A *split* is the part of the input that one consumer reads. Its name is a number and a queue's
/// name, which is empty for the source's own queue.
private struct AMQPBus: Bus {
    let access: BrokerAccess
    let hasIDs: Bool
    var hasLastingPositions: Bool { !queues.isEmpty }

    private var queues: [String] { BusSource.list(access.options.text("queue")) }

    func splits(tasks: Int, known: [String]) -> [String] {
        let names: [String] = queues.isEmpty ? [""] : queues
        return (0..<max(names.count, hasIDs ? 1 : tasks)).map { "\($0 / names.count) \(names[$0 % names.count])" }
    }

    private static func ownQueue(_ split: BusSplit) -> String { "dataprism." + split.token }

    func consumer(of split: BusSplit, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError)
        -> any BusConsumer
    {
        let prefetch: Int = access.options.text("prefetch").flatMap { Int($0) } ?? 1
        let name: String = String(split.name.drop { $0 != " " }.dropFirst())
        guard name.isEmpty else {
            let stream: AMQPStream = AMQPStream(name, at: split.position, isFirstConsumer: split.name.hasPrefix("0 "))
            return try consumer(of: name, stream, prefetch: prefetch, access, into: messages)
        }
        var link: AMQPLink = try AMQPLink(access)
        let queue: String = Self.ownQueue(split)
        do throws(ConnectorError) {
            if split.position != nil { try declare(queue, link, isPassive: true) }
        } catch {
            guard error.isMissing else { throw error }
            messages.addGap("the source's queue \"\(queue)\" was deleted, so messages are missing. It was made anew")
            link = try AMQPLink(access)
        }
        try declare(queue, link, isPassive: false)
        try bind(queue, link)
        // The broker does not tell a queue's bindings, so the stored position records the exchange and the keys.
        // Bindings that the options no longer name are removed.
        let bound: [String] =
            [access.options.text("exchange") ?? ""] + BusSource.list(access.options.text("routing_key"))
        let former: [String] = (split.position ?? []).dropFirst().split(separator: 0).map {
            String(decoding: $0, as: UTF8.self)
        }
        for key in former.dropFirst() where former[0] != bound[0] || !bound.dropFirst().contains(key) {
            try link.call {
                amqp_queue_unbind(
                    link.state, AMQPLink.channel, link.bytes(queue), link.bytes(former[0]), link.bytes(key),
                    amqp_empty_table)
            }
        }
        let own: AMQPConsumer = try AMQPConsumer(link, queue: queue, prefetch: prefetch, into: messages)
        own.mark += bound.joined(separator: "\0").utf8
        return own
    }

    /// Consumes the queue as a stream if it is one, and otherwise as a plain queue. AMQP does not tell a queue's type,
    /// but RabbitMQ accepts an offset only for a stream.
    private func consumer(
        of queue: String, _ stream: AMQPStream, prefetch: Int, _ access: BrokerAccess, into messages: BusMessages
    ) throws(ConnectorError) -> AMQPConsumer {
        let link: AMQPLink = try AMQPLink(access)
        do { return try AMQPConsumer(link, queue: queue, prefetch: prefetch, stream: stream, into: messages) } catch {
            guard link.closeCode == AMQPLink.failedCondition else { throw error }
        }
        return try AMQPConsumer(try AMQPLink(access), queue: queue, prefetch: prefetch, into: messages)
    }

    private func declare(_ queue: String, _ link: AMQPLink, isPassive: Bool) throws(ConnectorError) {
        let type: amqp_bytes_t = link.bytes(access.options.text("queue_type") ?? "")
        var entry: amqp_table_entry_t = amqp_table_entry_t(
            key: link.bytes("x-queue-type"), value: .init(kind: UInt8(ascii: "S"), value: .init(bytes: type)))
        try link.call {
            withUnsafeMutablePointer(to: &entry) {
                amqp_queue_declare(
                    link.state, AMQPLink.channel, link.bytes(queue), isPassive ? 1 : 0, 1, 0, 0,
                    amqp_table_t(num_entries: 1, entries: $0))
            }
        }
    }

    private func bind(_ queue: String, _ link: AMQPLink) throws(ConnectorError) {
        let exchange: amqp_bytes_t = link.bytes(access.options.text("exchange") ?? "")
        for key in BusSource.list(access.options.text("routing_key")) {
            try link.call {
                amqp_queue_bind(
                    link.state, AMQPLink.channel, link.bytes(queue), exchange, link.bytes(key), amqp_empty_table)
            }
        }
    }

    /// Fetches sample messages. They go back to their queues, because they are not acknowledged. An exchange is sampled
    /// through a temporary queue, which the broker deletes when the connection ends.
    func sample(_ count: Int, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError) {
        for name in queues.isEmpty ? [""] : queues {
            let consumer: AMQPConsumer
            if name.isEmpty {
                let link: AMQPLink = try AMQPLink(access)
                let queue: String = "dataprism.check.\(UInt64.random(in: 0...UInt64.max))"
                try link.call {
                    amqp_queue_declare(link.state, AMQPLink.channel, link.bytes(queue), 0, 0, 1, 1, amqp_empty_table)
                }
                try bind(queue, link)
                consumer = try AMQPConsumer(link, queue: queue, prefetch: max(1, count), into: messages)
            } else {
                let stream: AMQPStream = AMQPStream(name, at: nil, isFirstConsumer: true)
                consumer = try self.consumer(of: name, stream, prefetch: max(1, count), access, into: messages)
            }
            let end: ContinuousClock.Instant = .now + .seconds(name.isEmpty ? 3 : 1)
            while messages.count < count, .now < end { try consumer.receive() }
        }
    }

    func remove(_ split: BusSplit, _ access: BrokerAccess) throws(ConnectorError) {
        guard queues.isEmpty else { return }
        let link: AMQPLink = try AMQPLink(access)
        do throws(ConnectorError) {
            try link.call { amqp_queue_delete(link.state, AMQPLink.channel, link.bytes(Self.ownQueue(split)), 0, 0) }
        } catch {
            guard error.isMissing else { throw error }
        }
    }
}
