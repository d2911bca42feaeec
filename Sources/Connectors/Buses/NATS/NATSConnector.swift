internal import Actors
internal import Dataflow
internal import Reading

/// The connector `nats`, with which a user's table reads a stream of NATS JetStream, and a sink publishes its changes
/// to a stream.
///
/// This type declares and checks the options. ``NATSBus``, below, gives each subject a durable consumer, fetches sample
/// messages, and deletes the consumers of a dropped source. ``NATSConsumer`` and ``NATSPublisher`` move the messages.
struct NATSConnector: BusConnector {
    let outbound: OutboundAccess

    static let routeOption: String = "subject"
    static let levelMark = UInt8(ascii: ".")
    private static let parts: [BusPart] = [.subject, .headers, .time, .sequence]

    let description: ConnectorDescription = ConnectorDescription(
        name: "nats",
        source: .init(
            help: "Copies each message of a [JetStream stream](buses.md#nats) once.",
            options: [
                ConnectorOption("stream", .text, "The stream.", example: "stream = 'ORDERS'"),
                ConnectorOption(
                    "subject", .text, "The subjects to read, separated by commas. Each is a split.", standard: ">"),
                ConnectorOption(
                    "start", .text, "Where a new table begins to read: `earliest`, `latest`, or a time.",
                    standard: "earliest"),
                ConnectorOption(
                    "on_gap", .oneOf(["stop", "continue"]),
                    "What to do if messages were deleted before they were read. `continue` reports the gap as a dead letter.",
                    standard: "stop"
                ).inPlace,
            ] + BusSource.options(parts, idHeader: "Nats-Msg-Id"),
            columnOptions: parts.map(\.name), complete: complete, check: BusPart.check,
            notice: notice),
        sink: sink(
            "Publishes each change to a [JetStream stream](buses.md#sinks), which drops repeats by their `Nats-Msg-Id`.",
            options: [
                ConnectorOption(
                    "subject", .text, "The subject. `{name}` stands for a column's value.",
                    example: "subject = 'orders.{region}'")
            ], notice: "a message may arrive twice if a failure lasts longer than the stream's duplicate_window"),
        connection: BrokerAccess.options(port: 4222, tlsPort: 4222) + [
            ConnectorOption("token", .secret, "Where the token is, for a server that asks for one.").inPlace,
            ConnectorOption("credentials", .secret, "Where the text of a `.creds` file is, with a JWT and its seed.")
                .inPlace,
            ConnectorOption("domain", .text, "The domain of JetStream, if it has one."),
        ])

    @Sendable private static func notice(_ table: TableSchema) -> String? {
        let count: Int = max(1, BusSource.list(table.options["subject"]).count)
        guard table.options["tasks"].flatMap({ Int($0) }) ?? 1 > count else { return nil }
        return
            "only \(count) of the tasks can read, because one task reads a subject in order. List more in the option subject"
    }

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        try BusSource.check(options)
        if let start: String = options["start"], start != "earliest", start != "latest", OptionType.time(start) == nil {
            throw OptionProblem(
                "option \"start\" is \"\(start)\", but must be earliest, latest or a timestamp", option: "start")
        }
        for name in ["stream", "domain"]
        where options[name]?.utf8.contains(where: { $0 <= 0x20 || ".*>".utf8.contains($0) }) == true {
            throw OptionProblem("option \"\(name)\" cannot have a blank, a dot, * or >", option: name)
        }
        let subjects: [String] = BusSource.list(options["subject"] ?? ">")
        guard !subjects.isEmpty else { throw OptionProblem("option \"subject\" names no subject", option: "subject") }
        for (index, subject) in subjects.enumerated() {
            let parts: [Substring] = subject.split(separator: ".", omittingEmptySubsequences: false)
            guard !parts.contains(""), !parts.dropLast().contains(">"), !subject.contains(where: \.isWhitespace) else {
                throw OptionProblem(
                    "option \"subject\" has \"\(subject)\", which is not a valid NATS subject", option: "subject")
            }
            if let other: String = subjects[..<index].first(where: { overlap($0.split(separator: "."), parts) }) {
                throw OptionProblem(
                    "the subjects \"\(other)\" and \"\(subject)\" overlap, so messages would come twice",
                    option: "subject")
            }
        }
    }

    private static func overlap(_ first: [Substring], _ second: [Substring]) -> Bool {
        for (one, other) in zip(first, second) {
            if one == ">" || other == ">" { return true }
            if one != other, one != "*", other != "*" { return false }
        }
        return first.count == second.count
    }

    func access(_ options: OptionValues) throws(OptionError) -> BrokerAccess {
        try BrokerAccess(options, outbound, port: 4222, tlsPort: 4222)
    }

    func bus(_ table: TableSchema, _ access: BrokerAccess) -> any Bus { NATSBus(access) }

    func publisher(_ access: BrokerAccess, format: FormatDescription) throws(ConnectorError) -> any BusPublisher {
        try NATSPublisher(access)
    }
}

/// The ``Bus`` for NATS JetStream. Each subject is a *split*, the part of the input that one consumer reads.
struct NATSBus: Bus {
    let access: BrokerAccess
    let stream: String
    let start: String
    let prefetch: Int
    let continuesAfterGaps: Bool
    let hasLastingPositions: Bool = true

    init(_ access: BrokerAccess) {
        self.access = access
        (stream, start) = (access.options.text("stream") ?? "", access.options.text("start") ?? "")
        prefetch = access.options.text("prefetch").flatMap { Int($0) } ?? 1
        continuesAfterGaps = access.options.text("on_gap") == "continue"
    }

    static func consumerName(_ split: BusSplit) -> String {
        "dataprism-\(split.token)-\(String(Origin(name: split.name).id, radix: 36))"
    }

    func splits(tasks: Int, known: [String]) -> [String] { BusSource.list(access.options.text("subject")) }

    func consumer(of split: BusSplit, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError)
        -> any BusConsumer
    {
        try NATSConsumer(try NATSLink(access), self, split, into: messages)
    }

    func sample(_ count: Int, _ access: BrokerAccess, into messages: BusMessages) throws(ConnectorError) {
        let link: NATSLink = try NATSLink(access)
        let found: NATSStream = try NATSStream(stream, link)
        for subject in splits(tasks: 1, known: []) {
            var sequence: Int64? = max(0, found.first - 1)
            while messages.count < count, let last: Int64 = sequence {
                sequence = try found.fetch(subject, after: last, upTo: found.last, link, into: messages)
            }
        }
    }

    func remove(_ split: BusSplit, _ access: BrokerAccess) throws(ConnectorError) {
        _ = try NATSLink(access).ask(
            "CONSUMER.DELETE.\(stream).\(Self.consumerName(split))", absent: [NATSLink.noConsumer, NATSLink.noStream])
    }
}
