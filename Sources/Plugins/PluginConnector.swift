internal import Actors
internal import Connectors
internal import Dataflow
internal import Reading

/// A user's plug-in can add a way to read from or write to another system. This adapter makes that code look like a
/// built-in connector, so that SQL can name it in `WITH (connector = …)`. A plug-in's source and sink of the same name
/// form one connector. The adapter lists their options, creates the ``PluginSource`` or ``PluginSink``, and tries the
/// connection when a user asks for a check.
struct PluginConnector: ConnectorKind {
    let description: ConnectorDescription
    private let parts: [PluginTransport]
    private let secrets: Secrets

    /// The most splits (parts of a source, such as files) from which a check of the connector reads samples.
    private static let probedSplitsMax: Int = 16

    init(_ parts: [PluginTransport], secrets: Secrets) {
        (description, self.parts, self.secrets) = (Self.description(parts), parts, secrets)
    }

    /// Describes the connector and its options. `parts` must not be empty.
    static func description(_ parts: [PluginTransport]) -> ConnectorDescription {
        var description: ConnectorDescription = ConnectorDescription(name: parts[0].signature.name)
        for part in parts {
            let own: [ConnectorOption] = part.options.filter { !$0.isOfConnection }.map(\.option)
            for (option, isOfConnection) in part.options where isOfConnection {
                if !description.connection.contains(where: { $0.name == option.name }) {
                    description.connection.append(option)
                }
            }
            guard part.signature.kind == .sink else {
                description.source = .init(
                    help: part.signature.help, options: own + [.tasks()])
                continue
            }
            let rows: ConnectorOption = ConnectorOption(
                "batch_rows", .integer(1...1_000_000), "About how many changes the plug-in gets at once.",
                standard: "10000"
            ).inPlace
            description.sink = .init(
                help: part.signature.help, options: own + [rows, .interval("100 milliseconds"), .onError, .sinkTasks],
                notice: { _ in "after a failure, a batch may reach the plug-in twice, with the same id" })
        }
        return description
    }

    private func part(_ kind: PluginSignature.Kind) -> PluginTransport? { parts.first { $0.signature.kind == kind } }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        guard let transport: PluginTransport = part(.source) else {
            throw OptionError(table: tables[0].schema.name, option: "connector", "cannot be used for sources")
        }
        return PluginSource(table: tables[0], transport: transport, secrets: secrets)
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        guard let transport: PluginTransport = part(.sink) else {
            throw OptionError(table: sink.name, option: "connector", "cannot be used for sinks")
        }
        return try PluginSink(sink, context, transport, secrets)
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        do throws(ConnectorError) {
            switch (probe.subject, part(.source), part(.sink)) {
            case (.source, let transport?, _):
                let link: PluginLink = try PluginLink(transport, probe.options, secrets)
                let splits: [String] = try link.splits()
                findings.notes = [splits.count == 1 ? "there is one split" : "there are \(splits.count) splits"]
                for split in splits.prefix(Self.probedSplitsMax) where findings.samples.count < probe.samplesMax {
                    findings.samples += try link.read(split, after: nil).added
                        .prefix(probe.samplesMax - findings.samples.count)
                }
            case (.sink, _, let transport?): _ = try PluginLink(transport, probe.options, secrets)
            default: findings.notes = ["a plug-in connects only as a source or a sink, so check one of these"]
            }
        } catch {
            guard error.isMissing else { throw error }
            findings.missing = [error.message]
        }
        return findings
    }
}
