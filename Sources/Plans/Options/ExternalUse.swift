/// Whoever creates a source or a sink can make the node read its files, use a secret, or connect to a server. So each
/// of these needs a right. An `ExternalUse` is one such access, and ``ConnectorDescription/uses(_:)`` derives all of
/// them from a statement's options, so that access control can check the user's rights.
package enum ExternalUse: Hashable, Sendable {
    /// Files and folders.
    case files
    case secret(String)
    case address
    case connection(String)
}

extension ConnectorDescription {
    /// All that a table, a sink or a connection with these stored options uses. The options of its format count, too.
    package func uses(_ given: [String: String]) -> [ExternalUse] {
        let named: String? = given[Connection.option]
        var uses: [ExternalUse] = named.map { [.connection($0)] } ?? (connects ? [.address] : [])
        for option in (source?.allOptions ?? []) + (sink?.options ?? []) + connection {
            // The rights to what a connection names were already required of the connection's owner.
            if named != nil, connection.contains(where: { $0.name == option.name }) { continue }
            guard let value: String = option.key.flatMap({ given[$0] }) ?? option.standard else { continue }
            if option.name == SourceHistory.connectionOption {
                uses.append(.connection(value))
                continue
            }
            switch option.type {
            case .path where SourceHistory.namesBucket(option, value):
                if given[SourceHistory.connectionOption] == nil { uses.append(.address) }
            case .address: uses.append(.address)
            case .path: uses.append(.files)
            case .secret: uses.append(.secret(value))
            case .textOrFile: if value.hasPrefix("file:") { uses.append(.files) }
            // A plug-in may not say that an option is an address.
            case .text: if named != nil, value.contains("://") { uses.append(.address) }
            case .oneOf, .integer, .number, .boolean, .interval, .timestamp, .delimiter, .quote, .encoding: break
            }
        }
        return uses
    }
}
