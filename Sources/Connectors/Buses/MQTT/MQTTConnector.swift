internal import Actors
internal import CMosquitto
internal import Dataflow

/// The connector `mqtt`, with which a user's table subscribes to topics of an MQTT broker, and a sink publishes its
/// changes there.
///
/// This type declares and checks the options. ``MQTTBus``, below, names, opens and removes the sessions in which the
/// broker keeps messages while a source is away. ``MQTTConsumer`` and ``MQTTPublisher`` move the messages.
struct MQTTConnector: BusConnector {
    let outbound: OutboundAccess

    static let routeOption: String = "topic"
    static let levelMark = UInt8(ascii: "/")
    private static let parts: [BusPart] = [.topic, .headers]

    let description: ConnectorDescription = ConnectorDescription(
        name: "mqtt",
        source: .init(
            help: "Subscribes to [MQTT topics](buses.md#mqtt), in a session that the broker keeps.",
            options: [
                ConnectorOption(
                    "topics", .text, "The filters to subscribe to, separated by commas.",
                    example: "topics = 'sensors/#'"),
                ConnectorOption(
                    "session_expiry", .interval(orNone: true),
                    "For MQTT 5: how long the broker keeps messages for a source that is away.", standard: "7 days"
                ).inPlace,
            ] + BusSource.options(parts, idHeader: "message_id"),
            columnOptions: parts.map(\.name), complete: complete, check: check,
            notice: { BusSource.notice($0, inputs: 1) }),
        sink: sink(
            "Publishes each change as an [MQTT message](buses.md#sinks) with QoS 1, at least once.",
            options: [
                ConnectorOption(
                    "topic", .text, "The topic. `{name}` stands for a column's value.",
                    example: "topic = 'rooms/{room}'"),
                ConnectorOption(
                    "retain", .boolean,
                    "Whether the broker keeps each topic's last message. A removed row is then an empty message.",
                    standard: "false"),
                .takeOver,
            ], notice: "after a failure, a message may be sent twice. With MQTT 5, it then has the same message_id"),
        connection: BrokerAccess.options(port: 1883, tlsPort: 8883) + [
            ConnectorOption("version", .oneOf(["5", "3.1.1"]), "The version of MQTT.", standard: "5")
        ])

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        try BusSource.check(options)
        let filters: [String] = BusSource.list(options["topics"])
        for filter in filters.isEmpty ? [""] : filters where filter.isEmpty || mosquitto_sub_topic_check(filter) != 0 {
            throw OptionProblem(
                "option \"topics\" has \"\(filter)\", which is not an MQTT topic filter",
                hint: "+ stands for one whole level, and a last # for the rest.", option: "topics")
        }
        for name in ["id_header", BusPart.headers.name] where options[name] != nil && options["version"] == "3.1.1" {
            throw OptionProblem("option \"\(name)\" needs MQTT 5: version 3.1.1 has no headers", option: name)
        }
    }

    @Sendable private static func check(_ table: TableSchema) throws(OptionProblem) {
        try BusPart.check(table)
        guard table.rules.refusesOverlappingFilters, table.primaryKey.isEmpty, !BusSource.hasIDs(table.options) else {
            return
        }
        let filters: [String] = BusSource.list(table.options["topics"])
        for (index, filter) in filters.enumerated() {
            guard let other: String = filters[..<index].first(where: { MQTTBus.overlap($0, filter) }) else { continue }
            throw OptionProblem(
                "the filters \"\(other)\" and \"\(filter)\" overlap, so messages may come twice",
                hint: "Use one filter that covers both, or name an id with id_field.", option: "topics")
        }
    }

    func access(_ options: OptionValues) throws(OptionError) -> BrokerAccess {
        try BrokerAccess(options, outbound, port: 1883, tlsPort: 8883)
    }

    func bus(_ table: TableSchema, _ access: BrokerAccess) -> any Bus {
        MQTTBus(access: access, hasIDs: BusSource.hasIDs(table.options))
    }

    func publisher(_ access: BrokerAccess, format: FormatDescription) throws(ConnectorError) -> any BusPublisher {
        try MQTTPublisher(access)
    }
}

/// The ``Bus`` for MQTT. Each *split*, the part of the input that one consumer reads, is a session. The split `2/3` is
/// the third of three sessions that share the subscriptions.
struct MQTTBus: Bus {
    let access: BrokerAccess
    let hasIDs: Bool
    let hasLastingPositions: Bool = false

    /// A random id for a client without a session. All brokers accept ids of up to 23 letters and digits.
    static var passingID: String { "dataprism" + String(UInt64.random(in: 0...UInt64.max), radix: 36) }

    private static func id(_ split: BusSplit) -> String { "dp\(split.token)x\(split.name.prefix { $0 != "/" })" }

    private var filters: [String] { BusSource.list(access.options.text("topics")) }

    private static func unshared(_ filter: String) -> String {
        filter.hasPrefix("$share/") ? String(filter.split(separator: "/", maxSplits: 2).last ?? "") : filter
    }

    /// Whether some topic matches both filters. `a/#` also matches `a`, and no wildcard matches a first `$`.
    static func overlap(_ first: String, _ second: String) -> Bool {
        let levels: [[Substring]] = [first, second].map {
            unshared($0).split(separator: "/", omittingEmptySubsequences: false)
        }
        guard levels[0][0].hasPrefix("$") == levels[1][0].hasPrefix("$") else { return false }
        for (one, other) in zip(levels[0], levels[1]) {
            if one == "#" || other == "#" { return true }
            if one != other, one != "+", other != "+" { return false }
        }
        return levels.allSatisfy { $0.dropFirst(min(levels[0].count, levels[1].count)).first ?? "#" == "#" }
    }

    /// A source keeps its first number of sessions, because the broker goes on sending to each session.
    func splits(tasks: Int, known: [String]) -> [String] {
        let count: Int = known.first?.split(separator: "/").last.flatMap { Int($0) } ?? (hasIDs ? 1 : tasks)
        return (0..<count).map { "\($0)/\(count)" }
    }

    func consumer(of split: BusSplit, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError)
        -> any BusConsumer
    {
        let window: Int = access.options.text("prefetch").flatMap { Int($0) } ?? 1
        let expiry: Int64? = access.options.text("session_expiry").flatMap(OptionType.microseconds)
        let link: MQTTLink = try MQTTLink(
            access, id: Self.id(split), expiry: expiry.map { max(1, UInt32(clamping: $0 / 1_000_000)) } ?? .max,
            window: window)
        let group: String = split.name == "0/1" ? "" : "$share/dp\(split.token)/"
        return try MQTTConsumer(
            link, filters: filters.map { $0.hasPrefix("$share/") ? $0 : group + $0 }, at: split.position,
            window: window,
            into: messages)
    }

    /// Samples the retained messages, and copies of the messages that arrive while the call waits.
    func sample(_ count: Int, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError) {
        let consumer: MQTTConsumer = try MQTTConsumer(
            try MQTTLink(access, id: Self.passingID), filters: filters.map(Self.unshared), at: nil, window: count,
            into: messages)
        let end: ContinuousClock.Instant = .now + .seconds(3)
        while messages.count < count, .now < end {
            try consumer.receive()
            try consumer.acknowledge()
        }
    }

    func remove(_ split: BusSplit, _ access: BrokerAccess) throws(ConnectorError) {
        let link: MQTTLink = try MQTTLink(access, id: Self.id(split))
        try link.awaitAnswers()
        try link.disconnect()
    }
}
