package import Dataflow

/// The sink connector `blackhole`, which counts rows and discards them, so that a pipeline can run without an external
/// target. This type only declares the connector's name to SQL statements. It makes no target to write to, because the
/// threads that compute the views count the rows themselves (``BlackholeOutput``).
package struct BlackholeConnector: ConnectorKind {
    static let name = "blackhole"

    package let description = ConnectorDescription(
        name: Self.name, connects: false, sink: .init(help: "Counts rows and forgets them.", hasFormat: false))

    package init() {}
}
