internal import Dataflow

// A source stores MySQL's `enum`, `set`, `inet4` and `inet6` values as text. But MySQL does not order them as text:
// `enum('small','large')` sorts `small` first. This file recognises such columns and names their original type, so that
// Dataprism does not compare their values as plain text.

extension RemoteColumn {
    /// The column's original type (see ``ownType``), or nil if it needs none. It is computed and not stored, because a
    /// MySQL source keeps a table's stored description until the table is altered.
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
