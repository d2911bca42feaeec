internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Log

// A user who may create sources and sinks could point one at the node's own files, and so read its TLS key or overwrite
// its log. `ProtectedLocations` refuses that. This file tells it which files, environment variables and topics to
// protect: those that the node's settings name, and those that SQL statements add while the node runs.

extension ProtectedLocations {
    /// Variables that name a file with the node's own log-in to another service.
    private static let fileVariables: [String] = [
        "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "DATAPRISM_KEY_FILE",
    ]

    convenience init(_ settings: NodeSettings, environment: [String: String] = ProcessInfo.processInfo.environment) {
        let home: String? = environment["HOME"]
        let configurations: String? = environment["XDG_CONFIG_HOME"] ?? home.map { $0 + "/.config" }
        var places: [String?] = [
            settings.data, settings.log.directory,
            settings.snapshots == NodeSettings.noSnapshots ? nil : settings.snapshots,
            settings.archive?.address, settings.configurationFile, settings.adminTokenFile, settings.httpsPaths?.key,
            settings.clusterFlags.secretFile, settings.clusterFlags.tlsKey, home.map { $0 + "/.aws" },
            configurations.map { $0 + "/dataprism/logins" },
        ]
        // These files are also listed singly, because a hard link to a file does not lie in the protected folder.
        places.append(settings.data + "/admin.token")
        places += ["log.sqlite", "log.sqlite-wal"].map { name in settings.log.directory.map { "\($0)/\(name)" } }
        places += Self.fileVariables.map { environment[$0] }
        var variables: Set<String> = []
        if case .kafka(let kafka, _, _) = settings.log {
            // Certificates are public, and connectors may share them.
            for (name, value) in kafka.properties where !name.contains(".ca.") && !name.contains(".certificate.") {
                if value.hasPrefix("env:") { variables.insert(String(value.dropFirst(4))) }
                if value.hasPrefix("file:") { places.append(String(value.dropFirst(5))) }
                if name.hasSuffix(".location") || name.hasSuffix(".keytab") { places.append(value) }
            }
        }
        self.init(places.compactMap(\.self), variables: variables, log: settings.log)
    }

    func follow(_ runtime: NodeRuntime, log: any StoredLog) {
        let known: Mutexed<(policy: Policy, paths: [String])?> = Mutexed(nil)
        follow(
            Catalog(
                secretFiles: { [weak runtime] in
                    guard let runtime, let policy: Policy = runtime.lastPolicy else { return [] }
                    return known.with { known in
                        if known?.policy !== policy {
                            known = (policy, Self.secretFiles(of: policy, runtime.connectors))
                        }
                        return known?.paths ?? []
                    }
                },
                hasTopic: { [weak runtime] (name) async throws(LogError) in
                    let isStored: Bool = runtime?.lastPolicy?.topics[name]?.plan.origin.isStored == true
                    if isStored || name.hasPrefix(NodeRuntime.reservedPrefix) { return true }
                    return try await log.tableTopics().contains { $0.name == name }
                }))
    }

    /// The files that connections, tables, sinks, recorded functions, identity providers and grants name as secrets.
    private static func secretFiles(of policy: Policy, _ connectors: ConnectorRegistry) -> [String] {
        let names: Set<String> = Set(
            connectors.descriptions.flatMap { ($0.source?.allOptions ?? []) + ($0.sink?.options ?? []) + $0.connection }
                .compactMap { if case .secret = $0.type { $0.key } else { nil } })
        var options: [[String: String]] = policy.catalog.connections.values.map(\.options)
        options += policy.catalog.ordered.compactMap { $0.recorded?.options ?? $0.schema?.options }
        for node in policy.catalog.nodes {
            if case .sink(let sink) = node.kind { options.append(sink.options) }
        }
        var references: [String] = options.flatMap { $0.filter { names.contains($0.key) }.values }
        references += policy.access.providers.flatMap { [$0.clientSecret].compactMap(\.self) + ($0.key?.secrets ?? []) }
        for role in policy.access.roleNames {
            references += policy.access[role: role]?.grants.filter { $0.right == .secrets }.compactMap(\.object) ?? []
        }
        return Set(references).filter { $0.hasPrefix("file:") }.map { String($0.dropFirst(5)) }
    }
}
