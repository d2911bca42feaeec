package import Dataflow

/// Counts rows and forgets them. The workers do this themselves (``BlackholeOutput``).
package struct BlackholeConnector: ConnectorKind {
    static let name = "blackhole"

    package let description = ConnectorDescription(
        name: Self.name, connects: false, sink: .init(help: "Counts rows and forgets them.", hasFormat: false))

    package init() {}
}
