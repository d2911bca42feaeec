internal import Actors
internal import Dataflow

/// The connector for HTTP. Its tables get their records from clients, which push records to the node or insert rows.
/// Its sinks post changes to a server (``HTTPSink``).
struct HTTPConnector: ConnectorKind {
    private let poster: any Poster
    private let secrets: Secrets

    init(poster: any Poster, secrets: Secrets) { (self.poster, self.secrets) = (poster, secrets) }

    let description = ConnectorDescription(
        name: "http", connects: false,
        source: .init(
            help: "Clients push records (`POST /topics/{topic}/records`) or `INSERT` rows.", options: Webhook.options,
            isPushed: true, complete: Webhook.complete),
        sink: .init(
            help:
                "Posts changes to a server, at least once. A repeated request has the same `Idempotency-Key`.",
            options: [
                ConnectorOption(
                    "url", .address, "The address to post to.", example: "url = 'https://example.com/orders'"),
                ConnectorOption(
                    "headers", .secret, "Where more headers for each request are. Each is a line `Name: value`."
                ).inPlace,
                .interval("1 second"),
                ConnectorOption(
                    "batch_rows", .integer(1...100_000), "About how many rows one request may have.",
                    standard: "1000"
                ).inPlace,
                .onError, .sinkTasks,
            ],
            check: Self.check))

    @Sendable static func check(_ options: [String: String]) throws(OptionProblem) {
        let url = options["url"] ?? ""
        guard let scheme = ["http://", "https://"].first(where: { url.lowercased().hasPrefix($0) }) else {
            throw OptionProblem(
                "option \"url\" is \"\(url)\", but must begin with http:// or https://", option: "url")
        }
        let host = url.dropFirst(scheme.utf8.count).prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        guard !host.isEmpty, !url.utf8.contains(where: { $0 <= 0x20 || $0 >= 0x7F }) else {
            throw OptionProblem("option \"url\" is \"\(url)\", which is not an address", option: "url")
        }
        guard !host.contains("@") else {
            throw OptionProblem(
                "option \"url\" has a password",
                hint: "Statements are stored and shown, so they must not hold secrets.",
                option: "url")
        }
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try HTTPSink(sink, context, poster, secrets)
    }
}
