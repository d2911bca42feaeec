internal import Cluster
internal import Dataflow

/// Keeps the stored record of a catalog change small when it creates a new version of a table or sink.
///
/// Such a version carries a list that grows over the years, and that is nearly the same as its predecessor's: a table's
/// amendments (corrections of its records), or the former inputs of a sink. Before the change is appended to the
/// control log, `leaveOutHistory` replaces the shared items with this reference to the predecessor's list. When a node
/// applies the change, `restoreHistory` puts the items back. The record therefore does not grow with the history, and
/// all versions share the items' memory.
package struct InheritedHistory: Hashable, Sendable, Codable {
    let from: RelationID
    /// The indices of the shared items in the list of the relation `from`, stored as offsets of partition 0.
    let places: OffsetSet

    /// Removes the items that `former` also has from `list`, which must be sorted by `key`. Fails if no item is shared.
    fileprivate init?<Item: Equatable, Key: Comparable>(
        outOf list: inout [Item], _ former: [Item], of id: RelationID, by key: (Item) -> Key
    ) {
        guard zip(list, list.dropFirst()).allSatisfy({ key($0) < key($1) }) else { return nil }
        var rest: ArraySlice<Item> = former[...]
        var found: [Int64] = []
        list = list.filter { item in
            rest = rest.drop { key($0) < key(item) }
            guard rest.first == item else { return true }
            found.append(Int64(rest.startIndex))
            return false
        }
        guard !found.isEmpty else { return nil }
        from = id
        places = OffsetSet(offsets: [0: found])
    }

    /// Returns `list` with the shared items put back, or nil if `former` lacks one of them.
    fileprivate func added<Item, Key: Comparable>(to list: [Item], _ former: [Item], by key: (Item) -> Key) -> [Item]? {
        let ranges: [Range<Int64>] = places.ranges[0] ?? []
        guard ranges.last?.upperBound ?? 0 <= Int64(former.count) else { return nil }
        return (ranges.joined().map { former[Int($0)] } + list).sorted { key($0) < key($1) }
    }
}

extension ControlRecord.Change {
    /// Removes from the new relations the history that every node can find in its own catalog.
    package mutating func leaveOutHistory(in state: ControlState) {
        var all: [RelationID: InheritedHistory] = [:]
        for case (let place, .create(var new)) in operations.enumerated() {
            if var list: [Amendment] = new.relation.schema?.amendments, let id: RelationID = new.succeeds {
                let former: [Amendment] = state.catalog[id]?.schema?.amendments ?? []
                all[new.relation.id] = InheritedHistory(outOf: &list, former, of: id, by: \.number)
                new.set(amendments: list)
            } else if var list: [SinkInput] = new.relation.history?.inputs,
                let id: RelationID = list.last?.nodes.last?.owner
            {
                let former: [SinkInput] = state.catalog[id]?.history?.inputs ?? []
                all[new.relation.id] = InheritedHistory(outOf: &list, former, of: id, by: \.sequence)
                new.relation.history?.inputs = list
            }
            operations[place] = .create(new)
        }
        guard !all.isEmpty else { return }
        inherited = all
    }

    /// Puts the omitted history back, from the catalog before the change. Returns false if that catalog does not have
    /// it.
    mutating func restoreHistory(from catalog: CatalogState) -> Bool {
        guard let all: [RelationID: InheritedHistory] = inherited.take() else { return true }
        for case (let place, .create(var new)) in operations.enumerated() {
            guard let history: InheritedHistory = all[new.relation.id] else { continue }
            let old: Relation? = catalog[history.from]
            if let own: [SinkInput] = new.relation.history?.inputs {
                guard let list: [SinkInput] = history.added(to: own, old?.history?.inputs ?? [], by: \.sequence) else {
                    return false
                }
                new.relation.history?.inputs = list
            } else {
                let own: [Amendment] = new.relation.schema?.amendments ?? []
                guard let list: [Amendment] = history.added(to: own, old?.schema?.amendments ?? [], by: \.number) else {
                    return false
                }
                new.set(amendments: list)
            }
            operations[place] = .create(new)
        }
        return true
    }
}
