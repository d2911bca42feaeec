internal import Dataflow

// Recognises the MySQL column types that Dataprism stores as text but must not compare as text: `enum`, `set`, `inet4`
// and `inet6`.

extension RemoteColumn {
    /// See ``ownType``. It is computed, because a capture of MySQL keeps a stored description until the table is
    /// altered.
    var mysqlOwnType: TypeModifier? {
        if declared.hasPrefix("enum(") {
            let texts: [String] =
                labels ?? BinlogValues.labels(in: declared).map { String(decoding: $0, as: UTF8.self) }
            return .upstream(UpstreamType(.mysqlEnum, name: "", labels: texts))
        }
        guard declared.hasPrefix("set(") || declared == "inet4" || declared == "inet6" else { return nil }
        return .upstream(UpstreamType(named: String(family)))
    }
}
