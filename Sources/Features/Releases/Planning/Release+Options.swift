internal import Dataflow
internal import SQL

// A release (a deployed change of the pipeline's SQL) normally builds a new version of each changed relation. But some
// options touch no row, such as a table's `retention` or a sink's `interval`, and are changed "in place", on the
// running relation. This file makes the catalog operations that set those options when the release takes effect, and
// that set them back when it is rolled back.

extension Release {
    /// Returns the operations that set the options to their new values, or to their old ones. Other options stay as
    /// they are. In `given`, the relations must already have the names that they have after the switch or rollback.
    func optionOperations(toNew: Bool, in given: Catalog, _ connectors: [ConnectorDescription]) throws(SQLError)
        -> [CatalogOperation]
    {
        let changes: [(relation: Relation, values: [OptionValue])] = members.compactMap { member in
            guard let options: [OptionChange] = member.options,
                let name: String = (toNew ? member.new : member.old)?.name
            else { return nil }
            return given[named: name].map { ($0, options.values(new: toNew)) }
        }
        var catalog: Catalog = given
        var all: [CatalogOperation] = []
        for (place, (relation, values)) in changes.enumerated() {
            let others: [RelationID] = changes.dropFirst(place + 1).filter { $0.relation.schema != nil }.map(
                \.relation.id)
            let operations: [CatalogOperation]
            do throws(SQLError) {
                operations = try InPlaceOptions(of: relation, in: catalog, connectors).operations(
                    setting: values, before: others)
            } catch {
                var failure: SQLError = error
                failure.message = "\"\(relation.name)\" cannot be changed in this way: \(error.message)"
                throw failure
            }
            for operation in operations { catalog.apply(operation) }
            all += operations
        }
        return all
    }
}
