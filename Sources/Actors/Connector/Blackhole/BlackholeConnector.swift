package import Dataflow

/// Counts rows and forgets them. The workers do this themselves (``BlackholeOutlet``).
package enum BlackholeConnector: ConnectorKind {
    package static let description = ConnectorDescription(
        name: "blackhole", sink: .init(help: "Counts rows and forgets them.", hasFormat: false))
}
