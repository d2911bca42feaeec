internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation

/// The connector `api`, whose sources poll an HTTP API or listen to its server-sent events. This type declares and
/// checks the options and tests a connection. ``APISource`` does the reading.
struct APIConnector: ConnectorKind {
    let outbound: OutboundAccess

    let description: ConnectorDescription = ConnectorDescription(
        name: "api",
        source: .init(
            help: "Polls an [HTTP API](apis.md), or listens to its server-sent events.",
            options: [
                ConnectorOption(
                    "url", .text, "The address. `{parameter}` stands for each of the parameters.",
                    example: "url = 'https://example.com/orders'"),
                ConnectorOption("parameters", .text, "Values separated by commas. Each is a split."),
                ConnectorOption("parameter_column", .text, "The column for a record's parameter."),
                .tasks(),
                ConnectorOption(
                    "mode", .oneOf(["records", "state", "events"]),
                    "`state` deletes the rows that the API no longer has. `events` reads server-sent events.",
                    standard: "records"),
                ConnectorOption(
                    "interval", .interval(orNone: false), "The time between two rounds.", standard: "1 minute"
                ).inPlace,
                ConnectorOption("schedule", .text, "Instead: the five fields of cron, in UTC.").inPlace,
                ConnectorOption("records", .text, "The path to the records in an answer, such as `data.items`."),
                ConnectorOption(
                    "id_field", .text, "The path to a record's id. Without it, equal records count as one."),
                ConnectorOption(
                    "paging", .oneOf(["none", "link", "cursor", "page", "offset"]), "How the next page is found.",
                    standard: "none"),
                ConnectorOption(
                    "page_parameter", .text, "The name of the page in the query. By default, the value of `paging`."),
                ConnectorOption("next_field", .text, "The path to the next page's cursor or link."),
                ConnectorOption("more_field", .text, "The path to a value that is `false` in the last page."),
                ConnectorOption(
                    "error_field", .text, "The path to an [error in an answer](apis.md#incomplete-rounds), or `none`."),
                ConnectorOption(
                    "page_size", .integer(1...Int64.max), "Without paging: how many records a full answer has."),
                ConnectorOption("cursor_field", .text, "The path to a record's time or growing id."),
                ConnectorOption(
                    "cursor_parameter", .text, "The name under which the query asks for records from there on."),
                ConnectorOption("cursor_start", .text, "Its value in the first round."),
                ConnectorOption(
                    "cursor_unit", .oneOf(["seconds", "milliseconds", "microseconds"]),
                    "The unit of a cursor that is a time as a number.",
                    standard: "seconds"),
                ConnectorOption(
                    "overlap", .text,
                    "How far each round goes back: an interval, or a number of ids. By default, 5 minutes or 300 ids."),
                ConnectorOption(
                    "rate_limit", .number(0.0001...1_000_000), "Requests per second, of all tasks together."
                ).inPlace,
                ConnectorOption(
                    "timeout", .interval(orNone: false), "How long an answer may take, or events may pause.",
                    standard: "1 minute"
                ).inPlace,
                ConnectorOption("max_bytes", .integer(1...1 << 30), "The largest answer.", standard: "67108864")
                    .inPlace,
            ], hasLoadPhase: true, columnOptions: ["parameter_column"],
            complete: complete, check: check,
            notice: { $0.options["mode"] == "events" ? "events without an id may be missed or come twice" : nil }),
        connection: [
            ConnectorOption("base_url", .address, "What stands before `url`. Secrets then go only to this server."),
            ConnectorOption("token", .secret, "Where the bearer token is.").inPlace,
            ConnectorOption("user", .text, "The user of a basic log-in.").inPlace,
            ConnectorOption("password", .secret, "Where the password is.").inPlace,
            ConnectorOption("oauth_url", .address, "Where OAuth tokens are given for client credentials.").inPlace,
            ConnectorOption("oauth_client_id", .text, "The client's id.").inPlace,
            ConnectorOption("oauth_client_secret", .secret, "Where the client's secret is.").inPlace,
            ConnectorOption("oauth_scope", .text, "The scopes to ask for.").inPlace,
            ConnectorOption(
                "headers", .secret, "Where more headers for each request are. Each is a line `Name: value`."
            ).inPlace,
        ])

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        func need(_ holds: Bool, _ name: String, _ what: String) throws(OptionProblem) {
            guard holds || options[name] == nil else { throw OptionProblem("option \"\(name)\" \(what)", option: name) }
        }
        let url: String = (options["base_url"] ?? "") + (options["url"] ?? "")
        // Without a base_url, whoever may use the connection could send its secrets anywhere.
        try need(options["base_url"] != nil, "connection", "must name a connection that has a base_url")
        let mode: String = options["mode"] ?? "records"
        try need(["http://", "https://"].contains(where: url.hasPrefix), "url", "must begin with http:// or https://")
        try need(
            URL(string: url.replacing("{parameter}", with: "a")).map { $0.user == nil } == true, "url",
            "must be an address without a password")
        try need(
            url.contains("{parameter}") == !BusSource.list(options["parameters"]).isEmpty, "url",
            "must contain {parameter} if the option \"parameters\" is set, and must not otherwise")
        try need(!BusSource.list(options["parameters"]).isEmpty, "parameters", "names no value")
        try need(
            options["schedule"].flatMap(Schedule.init) != nil, "schedule",
            "must have the five fields of cron, such as '*/5 * * * *'")
        try need(options["interval"] == nil, "schedule", "does not go with \"interval\"")
        try need(
            options["paging"] != "cursor" || options["next_field"] != nil, "paging", "needs \"next_field\" for a cursor"
        )
        try need(
            options["cursor_parameter"] != nil && mode == "records", "cursor_field",
            "needs \"cursor_parameter\" and mode = 'records'")
        for name in ["cursor_parameter", "cursor_start", "overlap", "cursor_unit", "page_size"] {
            try need(options["cursor_field"] != nil, name, "needs \"cursor_field\"")
        }
        try need(
            options["overlap"].flatMap { Int64($0) ?? OptionType.microseconds($0) } ?? -1 >= 0, "overlap",
            "must be an interval or a number")
        try need(
            options["oauth_client_id"] != nil && options["oauth_client_secret"] != nil, "oauth_url",
            "needs the client's id and secret")
        for name in ["records", "paging", "schedule", "interval", "id_field"] {
            try need(mode != "events", name, "cannot be used with mode = 'events'")
        }
    }

    @Sendable private static func check(_ table: TableSchema) throws(OptionProblem) {
        try BusPart.check(table)
        if table.formatName != "json",
            let name: String = ["records", "next_field", "more_field", "error_field"].first(where: {
                table.options[$0] != nil
            })
        {
            throw OptionProblem(
                "option \"\(name)\" is a path in JSON, but the format is \(table.formatName)", option: name)
        }
        // The log keeps no other fields of CSV.
        for name in ["id_field", "cursor_field"] where table.formatName == "csv" && !table.columns.isEmpty {
            guard let field: String = table.options[name], !table.columns.contains(where: { $0.name == field }) else {
                continue
            }
            throw OptionProblem(
                "in CSV, option \"\(name)\" must name a column, but there is no \"\(field)\"", option: name)
        }
        guard table.options["mode"] == "state", table.primaryKey.isEmpty, !table.columns.isEmpty else { return }
        throw OptionProblem("mode = 'state' needs a primary key, by which rows are deleted", option: "mode")
    }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        APISource(table: tables[0], outbound: outbound)
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        guard let table: TableSchema = probe.table else {
            findings.notes = ["an API is asked only for a source, which has its url"]
            return findings
        }
        let (pages, client): (APIPages, APIClient) = (
            APIPages(options: probe.options), APIClient(probe.options, outbound, nil)
        )
        let home: URL = try pages.home(pages.parameters.first ?? "")
        findings.given = BusPart.given(table)
        do throws(ConnectorError) {
            let (url, response) = try await client.open(home, home: home)
            guard probe.options.text("mode") != "events" else { return findings }
            let answer: APIClient.Answer = try await client.whole(url, response)
            if let files: AnswerFiles = AnswerFiles(table, probe.format) {
                try files.look(
                    at: answer, parameter: pages.parameters.first ?? "", samplesMax: probe.samplesMax, &findings)
            } else {
                findings.samples = Array(try pages.records(answer).prefix(probe.samplesMax))
            }
        } catch {
            guard error.isMissing else { throw error }
            findings.missing = [error.message]
        }
        return findings
    }
}
