internal import Coordination
internal import Dataflow
package import SQL
internal import Session

/// Plugs the statement `TRACE` (``Trace``) into the SQL sessions, which learn of such statements only through a
/// `Feature`. With it, a user debugs a row of a view by finding the input records that have made the row. The file also
/// names the node's services that traces use.
package struct TraceFeature: Feature {
    package let statements: [any CustomStatement.Type] = [Trace.self]

    package init() {}
}

typealias TraceServices = any RowService

extension Sessions {
    var services: TraceServices { allServices }
}
