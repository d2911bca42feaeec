internal import Actors
internal import Dataflow
internal import Reading

/// A connector for a message broker (a *bus*): AMQP, MQTT or NATS. The sources, sinks and connection tests of these
/// connectors differ only in the client library, so this protocol's extension implements them once.
protocol BusConnector: ConsumingConnector {
    /// The sink's option with the routing key, topic or subject.
    static var routeOption: String { get }
    /// The byte between the levels of a routing key, topic or subject.
    static var levelMark: UInt8 { get }

    func access(_ options: OptionValues) throws(OptionError) -> BrokerAccess
    func bus(_ table: TableSchema, _ access: BrokerAccess) -> any Bus
    func publisher(_ access: BrokerAccess, format: FormatDescription) throws(ConnectorError) -> any BusPublisher
}

extension BusConnector {
    /// Describes the connector's sink: `options`, and the options and checks that all buses share.
    static func sink(_ help: String, options: [ConnectorOption], notice: String) -> ConnectorDescription.Sink {
        let name: String = routeOption
        let mark: UInt8 = levelMark
        return ConnectorDescription.Sink(
            help: help, options: options + [.interval("100 milliseconds"), .onError, .sinkTasks],
            check: BrokerAccess.check,
            checkColumns: { (options, columns, _) throws(OptionProblem) in
                _ = try RouteTemplate(options[name] ?? "", option: name, levelMark: mark, columns: columns)
            }, notice: { _ in notice })
    }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        BusSource(table: tables[0], bus: bus(tables[0].schema, try access(tables[0].context.options)))
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        let route: RouteTemplate
        do throws(OptionProblem) {
            route = try RouteTemplate(
                sink.options[Self.routeOption] ?? "", option: Self.routeOption, levelMark: Self.levelMark,
                columns: sink.columns)
        } catch {
            throw OptionError(table: sink.name, option: Self.routeOption, error.advice)
        }
        return BusSink(
            sink, RoutedFormat(inner: context.format, route: route, sink: sink), try access(context.options), self)
    }

    /// Tests the connection. For a table, it also fetches sample messages. Otherwise it checks that a sink's
    /// destination exists.
    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        let access: BrokerAccess
        do throws(OptionError) { access = try self.access(probe.options) } catch { throw ConnectorError("\(error)") }
        var findings: Findings = Findings()
        do throws(ConnectorError) {
            if let table: TableSchema = probe.table {
                let messages: BusMessages = BusMessages(table, probe.format)
                (messages.samples, findings.given) = ([], BusPart.given(table))
                try await access.connect { (access) throws(ConnectorError) in
                    try bus(table, access).sample(probe.samplesMax, access, into: messages)
                }
                findings.samples = Array((messages.samples ?? []).filter { !$0.isEmpty }.prefix(probe.samplesMax))
            } else {
                let route: String? = probe.options.text(Self.routeOption).flatMap { $0.contains("{") ? nil : $0 }
                try await access.connect { (access) throws(ConnectorError) in
                    try publisher(access, format: probe.format.description).look(at: route)
                }
            }
        } catch {
            guard error.isMissing else { throw error }
            findings.missing = [error.message]
        }
        return findings
    }
}
