internal import Coordination
internal import Dataflow
package import SQL
internal import Session

/// Registers the statement ``Trace``, which finds the records that have made a row.
package struct TraceFeature: Feature {
    package let statements: [any CustomStatement.Type] = [Trace.self]

    package init() {}
}

typealias TraceServices = any RowService

extension Sessions {
    var services: TraceServices { allServices }
}
